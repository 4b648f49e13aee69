package testserver

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Memory returns a memory statistic of the process in bytes. statusField is a field of /proc/PID/status, such as VmRSS.
// It works only on Linux.
func (s *Server) Memory(tb testing.TB, statusField string) int64 {
	tb.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.PID()))
	if err != nil {
		tb.Fatal(err)
	}
	for line := range strings.Lines(string(status)) {
		value, found := strings.CutPrefix(line, statusField+":")
		if !found {
			continue
		}
		kib, err := strconv.ParseInt(strings.Fields(value)[0], 10, 64)
		if err != nil {
			tb.Fatal(err)
		}
		return kib << 10
	}
	tb.Fatalf("no %s in the status of the process", statusField)
	return 0
}

// OpenFileCount returns the number of files and sockets that the process has open. It works only on Linux.
func (s *Server) OpenFileCount(tb testing.TB) int {
	tb.Helper()
	entries, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", s.PID()))
	if err != nil {
		tb.Fatal(err)
	}
	return len(entries)
}

// clockTick is the unit of CPU times in /proc. It is the same on all Linux platforms that Go supports.
const clockTick = time.Second / 100

// CPUTime returns the user and system CPU time that the process has used. It returns 0 if /proc is not available.
func (s *Server) CPUTime() time.Duration {
	line, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", s.PID()))
	if err != nil {
		return 0
	}
	// Skip the first two fields of /proc/PID/stat, because the second is the executable's name in parentheses and may
	// contain spaces. fields[0] is then field 3. The user and system CPU times are fields 14 and 15.
	fields := bytes.Fields(line[bytes.LastIndexByte(line, ')')+1:])
	const userTimeIndex, systemTimeIndex = 14 - 3, 15 - 3
	if len(fields) <= systemTimeIndex {
		return 0
	}
	ticks := 0
	for _, field := range [][]byte{fields[userTimeIndex], fields[systemTimeIndex]} {
		n, err := strconv.Atoi(string(field))
		if err != nil {
			return 0
		}
		ticks += n
	}
	return time.Duration(ticks) * clockTick
}
