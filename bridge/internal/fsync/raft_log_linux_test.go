package fsync

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
)

// logTest is a LogSyncer in an empty directory.
type logTest struct {
	*LogSyncer
	t *testing.T
}

func newLogTest(t *testing.T) logTest {
	t.Helper()
	s, err := NewLogSyncer(t.TempDir(), &Failure{})
	if errors.Is(err, errors.ErrUnsupported) {
		t.Skip("the file system does not report when a file was created")
	}
	must(t, err)
	t.Cleanup(func() { _ = s.Stop() }) // Some tests make it fail.
	return logTest{s, t}
}

// testLog writes records as the server does.
type testLog struct {
	*Log
	t        *testing.T
	blockDir string
	block    string // the path of the newest block
	lastSeq  uint64
}

// newLog returns a log with one entry, which is synced in its own file.
func (lt logTest) newLog(name string) *testLog {
	groupDir := filepath.Join(lt.dir, name)
	l := &testLog{Log: lt.NewLog(groupDir), t: lt.t, blockDir: filepath.Join(groupDir, blockDirName)}
	l.block = filepath.Join(l.blockDir, "1.blk")
	must(lt.t, os.MkdirAll(l.blockDir, 0o750))
	must(lt.t, l.add(100, 'f'))
	return l
}

func (l *testLog) add(length int, filler byte) error {
	l.lastSeq++
	record := bytes.Repeat([]byte{filler}, length)
	binary.LittleEndian.PutUint64(record[4:], l.lastSeq)
	f, err := os.OpenFile(l.block, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(record)
	return errors.Join(err, f.Close(), l.SyncAppend(l.lastSeq, int64(length)))
}

// copyStore returns a copy of the store, as a crash would leave it.
func (lt logTest) copyStore() (dir string) {
	lt.writeMu.Lock()
	defer lt.writeMu.Unlock()
	lt.checkpoint.finish()
	dir = lt.t.TempDir()
	must(lt.t, os.CopyFS(dir, os.DirFS(lt.dir)))
	return dir
}

// fillActive makes the next round start in the other file. It returns the path and the content of the full one.
func (lt logTest) fillActive() (path string, content []byte) {
	lt.writeMu.Lock()
	defer lt.writeMu.Unlock()
	must(lt.t, lt.active.saveOffset())
	content = readFile(lt.t, lt.active.path)
	lt.active.offset = JournalBytes
	lt.active.savedOffset = JournalBytes
	return lt.active.path, content
}

// inCopy returns the place of a file in a result of copyStore.
func (lt logTest) inCopy(dir, path string) string { return filepath.Join(dir, path[len(lt.dir):]) }

// expectReplay cuts the copy of l's newest block to keptBytes, and checks that a replay restores it exactly.
func (lt logTest) expectReplay(dir string, l *testLog, keptBytes int64) {
	lt.t.Helper()
	must(lt.t, os.Truncate(lt.inCopy(dir, l.block), keptBytes))
	must(lt.t, replayQuietly(dir))
	if got, want := readFile(lt.t, lt.inCopy(dir, l.block)), readFile(lt.t, l.block); !bytes.Equal(got, want) {
		lt.t.Errorf("the replay has left %d bytes in %s, which differ from the log's %d", len(got), l.block, len(want))
	}
	if left, _ := os.ReadDir(filepath.Dir(filepath.Join(dir, journalPath))); len(left) > 0 {
		lt.t.Errorf("the replay has left %v", left)
	}
}

func TestConcurrentLogsAreReplayed(t *testing.T) {
	t.Parallel()
	lt := newLogTest(t)
	var wg sync.WaitGroup
	logs := make([]*testLog, 8)
	for i := range logs {
		logs[i] = lt.newLog(fmt.Sprint("log-", i))
		wg.Go(func() {
			for n := range 20 {
				if err := logs[i].add(100+n*300, byte('a'+i)); err != nil {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	dir := lt.copyStore()
	for _, l := range logs {
		must(t, os.Truncate(lt.inCopy(dir, l.block), 100))
	}
	must(t, replayQuietly(dir))
	for _, l := range logs {
		if !bytes.Equal(readFile(t, lt.inCopy(dir, l.block)), readFile(t, l.block)) {
			t.Errorf("%s is incomplete", l.block)
		}
	}
}

// TestReplayAfterTruncatedLog removes the end of a log. The replay must not bring it back, even if it is in the other
// file because the power has failed during a checkpoint.
func TestReplayAfterTruncatedLog(t *testing.T) {
	t.Parallel()
	for switchCount := range 4 {
		t.Run(fmt.Sprint(switchCount, " switches"), func(t *testing.T) {
			t.Parallel()
			lt := newLogTest(t)
			l := lt.newLog("log")
			other := lt.newLog("other")
			for range switchCount - 1 {
				lt.fillActive()
				must(t, other.add(100, 'x'))
			}
			must(t, errors.Join(l.add(200, 'a'), l.add(200, 'a'), other.add(100, 'x')))
			var fullPath string
			var full []byte
			if switchCount > 0 {
				fullPath, full = lt.fillActive()
			}
			must(t, errors.Join(os.Truncate(l.block, 100), l.SyncChanges()))
			l.lastSeq = 1
			must(t, l.add(50, 'b'))
			dir := lt.copyStore()
			if full != nil {
				must(t, os.WriteFile(lt.inCopy(dir, fullPath), full, 0o600))
			}
			lt.expectReplay(dir, l, 100)
		})
	}
}

// TestReplayOfBothFiles has a tail whose anchor is only in the file of an unfinished checkpoint.
func TestReplayOfBothFiles(t *testing.T) {
	t.Parallel()
	lt := newLogTest(t)
	for _, name := range []string{"first to second", "second to first"} {
		l := lt.newLog(name)
		must(t, l.add(200, 'a'))
		fullPath, full := lt.fillActive()
		must(t, l.add(200, 'b'))
		dir := lt.copyStore()
		must(t, os.WriteFile(lt.inCopy(dir, fullPath), full, 0o600))
		lt.expectReplay(dir, l, 100)
	}
}

func TestLogContinuesAfterOtherChanges(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(l *testLog) error{
		"large entry": func(l *testLog) error { return l.add(maxTailBytes+1, 'l') },
		"new block": func(l *testLog) error {
			l.block = filepath.Join(l.blockDir, "2.blk")
			return l.add(100, 'n')
		},
		"rewritten block, not reported yet": func(l *testLog) error {
			return errors.Join(WriteFile(l.block, readFile(l.t, l.block)[100:]), l.add(100, 'r'))
		},
		"emptied log": func(l *testLog) error {
			return errors.Join(os.Remove(l.block), l.SyncChanges(), l.add(100, 'e'))
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			lt := newLogTest(t)
			l := lt.newLog("log")
			must(t, errors.Join(l.add(200, 'a'), change(l)))
			syncedBytes := len(readFile(t, l.block))
			must(t, l.add(200, 'b'))
			lt.expectReplay(lt.copyStore(), l, int64(syncedBytes))
		})
	}
}

func TestFailedJournalStaysForReplay(t *testing.T) {
	t.Parallel()
	lt := newLogTest(t)
	l := lt.newLog("log")
	must(t, l.add(200, 'a'))
	confirmed := readFile(t, l.block)
	must(t, lt.active.file.Close())
	for range 2 {
		if err := l.add(200, 'b'); !errors.Is(err, ErrSyncFailed) {
			t.Errorf("got %v, want %v", err, ErrSyncFailed)
		}
	}
	if err := lt.Stop(); !errors.Is(err, ErrSyncFailed) {
		t.Errorf("Stop: got %v, want %v", err, ErrSyncFailed)
	}
	must(t, errors.Join(os.Truncate(l.block, 100), replayQuietly(lt.dir)))
	if !bytes.Equal(readFile(t, l.block), confirmed) {
		t.Error("the replay has not restored the confirmed entry")
	}
}

func TestStopRemovesJournalOfLogs(t *testing.T) {
	t.Parallel()
	lt := newLogTest(t)
	l := lt.newLog("log")
	must(t, errors.Join(l.add(200, 'a'), lt.Stop()))
	if left, _ := os.ReadDir(filepath.Dir(filepath.Join(lt.dir, journalPath))); len(left) > 0 {
		t.Errorf("Stop has left %v", left)
	}
	if err := l.add(200, 'b'); !errors.Is(err, ErrStopped) {
		t.Errorf("got %v for a late entry, want %v", err, ErrStopped)
	}
}
