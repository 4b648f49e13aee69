package backup

import (
	"context"
	"slices"
)

// SearchGaps returns those of the saved sequences that a gapSearch still finds in a stream.
func (n *Node) SearchGaps(ctx context.Context, streamName, subject string, saved []uint64, storedCount uint64) ([]uint64, error) {
	s := gapSearch{Node: n, streamName: streamName, subject: subject}
	for _, sequence := range saved {
		s.saved.add(sequence)
	}
	err := s.search(ctx, sequenceRange{saved[0], saved[len(saved)-1]}, storedCount, 0)
	s.saved.remove(s.gaps)
	return slices.DeleteFunc(slices.Clone(saved), func(sequence uint64) bool { return s.saved.count(sequence, sequence) == 0 }), err
}
