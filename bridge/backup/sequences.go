package backup

import (
	"cmp"
	"slices"
)

// sequenceRange holds the stream sequences from First to Last, including both. It is empty if First is greater.
type sequenceRange struct {
	First uint64 `json:"first"`
	Last  uint64 `json:"last"`
}

// sequenceSet is a list of ranges in ascending order. They do not overlap and are not empty.
type sequenceSet []sequenceRange

// add adds a sequence that is higher than all others.
func (s *sequenceSet) add(sequence uint64) {
	if i := len(*s) - 1; i >= 0 && (*s)[i].Last+1 == sequence {
		(*s)[i].Last = sequence
	} else {
		*s = append(*s, sequenceRange{sequence, sequence})
	}
}

// from returns the ranges that end at or after sequence.
func (s sequenceSet) from(sequence uint64) sequenceSet {
	i, _ := slices.BinarySearchFunc(s, sequence, func(r sequenceRange, sequence uint64) int {
		return cmp.Compare(r.Last, sequence)
	})
	return s[i:]
}

// count returns how many sequences of the set are between first and last, including both.
func (s sequenceSet) count(first, last uint64) (count uint64) {
	for _, r := range s.from(first) {
		if r.First > last || first > last {
			break
		}
		count += min(r.Last, last) - max(r.First, first) + 1
	}
	return count
}

// remove takes the sequences in gaps out of the set, and returns those that it had. The gaps may overlap, and are
// sorted in place.
func (s *sequenceSet) remove(gaps []sequenceRange) (removed []sequenceRange) {
	gaps = slices.DeleteFunc(gaps, func(gap sequenceRange) bool { return s.count(gap.First, gap.Last) == 0 })
	if len(gaps) == 0 {
		return nil
	}
	sortRanges(gaps)
	kept := make(sequenceSet, 0, len(*s))
	for _, r := range *s {
		for r.First <= r.Last {
			gaps = skipRanges(gaps, r.First)
			if len(gaps) == 0 || gaps[0].First > r.Last {
				kept = append(kept, r)
				break
			}
			overlap := sequenceRange{max(r.First, gaps[0].First), min(r.Last, gaps[0].Last)}
			if r.First < overlap.First {
				kept = append(kept, sequenceRange{r.First, overlap.First - 1})
			}
			removed = append(removed, overlap)
			r.First = overlap.Last + 1
		}
	}
	*s = kept
	return removed
}

func sortRanges(ranges []sequenceRange) {
	slices.SortFunc(ranges, func(a, b sequenceRange) int { return cmp.Compare(a.First, b.First) })
}

// skipRanges drops the sorted ranges up to the first one that does not end before sequence. If any of the ranges has
// the sequence, the first of the result has it.
func skipRanges(ranges []sequenceRange, sequence uint64) []sequenceRange {
	for len(ranges) > 0 && ranges[0].Last < sequence {
		ranges = ranges[1:]
	}
	return ranges
}
