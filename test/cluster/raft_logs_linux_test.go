package cluster_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// A record in a block file of nats-server has its length (4 bytes), a sequence (8), a time (8), the length of its
// subject (2), its content, and a checksum (8). In a Raft log, the sequence is the index of an entry. The content
// starts with the leader (8), the term (8), the commit index (8), and the term (8) and index (8) of the previous entry.
const (
	recordHeaderBytes  = 22
	recordTrailerBytes = 8
	termOffset         = recordHeaderBytes + 8
	previousTermOffset = recordHeaderBytes + 24
	minEntryBytes      = recordHeaderBytes + 40 + recordTrailerBytes
	// deletionFlags in a sequence mark a record that stands for a deleted one.
	deletionFlags = 3 << 62
)

// raftEntry is a whole record of a Raft log.
type raftEntry []byte

func (e raftEntry) term() uint64         { return binary.LittleEndian.Uint64(e[termOffset:]) }
func (e raftEntry) previousTerm() uint64 { return binary.LittleEndian.Uint64(e[previousTermOffset:]) }

// commands returns what the entry tells the stream or the consumer. It omits what differs between the nodes: the time
// and the checksum of the record, and the last byte, in which a leader sends its current term to a follower.
func (e raftEntry) commands() []byte { return e[previousTermOffset : len(e)-recordTrailerBytes-1] }

// raftLog is the content of the files of one Raft group on one node.
type raftLog struct {
	blocks        map[string][]byte // by file name
	snapshotIndex uint64
	entries       map[uint64]raftEntry // by index; only those after the snapshot
	lastIndex     uint64
	// recordsEnd has, for each block, the offset after its last whole record.
	recordsEnd map[string]int
	// repeatedIndexes are those that more than one record has.
	repeatedIndexes []uint64
}

// raftLogs has the logs of one node by the name of their group.
type raftLogs map[string]*raftLog

// readRaftLogs reads the logs in the data directory of a node that is not changing them.
func readRaftLogs(t *testing.T, dataDir string) raftLogs {
	t.Helper()
	logs := raftLogs{}
	for _, groupDir := range glob(t, dataDir, "jetstream/$SYS/_js_/*") {
		log := &raftLog{blocks: map[string][]byte{}, entries: map[uint64]raftEntry{}, recordsEnd: map[string]int{}}
		for _, path := range glob(t, groupDir, "snapshots/snap.*") {
			var term, index uint64
			_, err := fmt.Sscanf(filepath.Base(path), "snap.%d.%d", &term, &index)
			must(t, err)
			if filepath.Ext(path) != ".tmp" {
				log.snapshotIndex = max(log.snapshotIndex, index)
			}
		}
		for _, path := range glob(t, groupDir, "msgs/*.blk") {
			block, err := os.ReadFile(path)
			must(t, err)
			log.addBlock(filepath.Base(path), block)
		}
		logs[filepath.Base(groupDir)] = log
	}
	if len(logs) == 0 {
		t.Fatalf("%s has no Raft logs", dataDir)
	}
	return logs
}

func glob(t *testing.T, dir, pattern string) []string {
	t.Helper()
	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	must(t, err)
	return paths
}

func (l *raftLog) addBlock(name string, block []byte) {
	rest := block
	for len(rest) >= recordHeaderBytes {
		length := int(binary.LittleEndian.Uint32(rest))
		if length < recordHeaderBytes+recordTrailerBytes || length > len(rest) {
			break
		}
		index := binary.LittleEndian.Uint64(rest[4:])
		if index&deletionFlags == 0 && index > l.snapshotIndex && length >= minEntryBytes {
			if l.entries[index] != nil {
				l.repeatedIndexes = append(l.repeatedIndexes, index)
			}
			l.entries[index] = rest[:length]
			l.lastIndex = max(l.lastIndex, index)
		}
		rest = rest[length:]
	}
	l.blocks[name] = block
	l.recordsEnd[name] = len(block) - len(rest)
}

// checkSurvival returns an error unless l is what a power cut may leave of the log before. Raft waits for each change
// of a log, so the cut may undo only the last one. The last entry may therefore be missing or incomplete, or the
// entries of an unfinished truncation may be back. It removes an incomplete entry from l.
func (l *raftLog) checkSurvival(before *raftLog) error {
	last := before.entries[before.lastIndex]
	if found := l.entries[before.lastIndex]; !bytes.Equal(found, last) && isPartialWrite(found, last) {
		delete(l.entries, before.lastIndex)
	}
	if len(l.repeatedIndexes) > 0 {
		return fmt.Errorf("the entries %v are stored twice", l.repeatedIndexes)
	}
	for _, index := range slices.Sorted(maps.Keys(before.entries)) {
		want, got := before.entries[index], l.entries[index]
		switch {
		case index <= l.snapshotIndex || got == nil && index == before.lastIndex:
		case got == nil:
			return fmt.Errorf("entry %d is lost, of a log that ended at %d", index, before.lastIndex)
		case !bytes.Equal(got, want):
			return fmt.Errorf("entry %d has changed: got %d bytes of term %d, want %d bytes of term %d",
				index, len(got), got.term(), len(want), want.term())
		}
	}
	for index, entry := range l.entries {
		previous := l.entries[index-1]
		if index > l.snapshotIndex+1 && (previous == nil || previous.term() != entry.previousTerm()) {
			return fmt.Errorf("entry %d of term %d does not follow the previous one", index, entry.term())
		}
	}
	for name, block := range l.blocks {
		end, old := l.recordsEnd[name], before.blocks[name]
		if !isPartialWrite(block[end:], old[min(end, len(old)):]) {
			return fmt.Errorf("%s ends with %d bytes that were not there before", name, len(block)-end)
		}
	}
	return nil
}

// isPartialWrite reports whether each byte of found is either zero or the same as in written.
func isPartialWrite(found, written []byte) bool {
	for i, c := range found {
		if c != 0 && (i >= len(written) || c != written[i]) {
			return false
		}
	}
	return true
}

// checkSurvival compares each log of a node with its state before a power cut.
func (logs raftLogs) checkSurvival(before raftLogs) (err error) {
	for _, group := range slices.Sorted(maps.Keys(before)) {
		log := logs[group]
		if log == nil { // A new group may lose its directory, but then must not have confirmed any entry.
			log = &raftLog{}
		}
		if logErr := log.checkSurvival(before[group]); logErr != nil {
			err = errors.Join(err, fmt.Errorf("%s: %w", group, logErr))
		}
	}
	return err
}

// checkAgreement returns an error if two nodes have different entries with the same index and term.
func (logs raftLogs) checkAgreement(other raftLogs) error {
	for group, log := range logs {
		if other[group] == nil {
			continue
		}
		for index, entry := range log.entries {
			twin := other[group].entries[index]
			if twin != nil && twin.term() == entry.term() && !bytes.Equal(twin.commands(), entry.commands()) {
				return fmt.Errorf("%s: entry %d of term %d differs", group, index, entry.term())
			}
		}
	}
	return nil
}

// countTruncated returns the number of logs that have replaced one of their earlier entries.
func (logs raftLogs) countTruncated(earlier raftLogs) (count int) {
	for group, log := range logs {
		if earlier[group] == nil {
			continue
		}
		for index, old := range earlier[group].entries {
			if entry := log.entries[index]; entry != nil && entry.term() != old.term() {
				count++
				break
			}
		}
	}
	return count
}
