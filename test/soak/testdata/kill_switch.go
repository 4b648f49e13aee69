// TestCrashBetweenCommitSteps adds this file to package broker with "go build -overlay". It intercepts the writes to
// the in-process NATS connections, so that the test can kill the process between any two publishes.

package broker

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"
)

// killSwitchFile, in the working directory, arms the kill switch. It holds a count, a connection name and a subject
// prefix, separated by spaces. "*" matches any connection or subject. The switch lets the given number of matching
// publishes pass. It blocks every connection that then sends another one, and kills the process after killDelay.
const killSwitchFile = "kill-switch"

// killDelay gives the server time to store the publishes that have passed, and consumers time to ack them.
const killDelay = 30 * time.Millisecond

var killSwitch struct {
	sync.Mutex
	connNames               map[*readAheadConn]string
	isArmed                 bool
	remainingCount          int
	connName, subjectPrefix string
}

// Write implements net.Conn. It relies on nats.go to write only whole protocol operations.
func (c *readAheadConn) Write(p []byte) (int, error) {
	allowed := c.countAllowedBytes(p)
	if allowed == len(p) {
		return c.Conn.Write(p)
	}
	_, _ = c.Conn.Write(p[:allowed])
	time.Sleep(killDelay)
	_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
	select {}
}

// countAllowedBytes returns the number of bytes at the start of p that may reach the server.
func (c *readAheadConn) countAllowedBytes(p []byte) int {
	s := &killSwitch
	s.Lock()
	defer s.Unlock()
	if s.connNames == nil {
		s.connNames = map[*readAheadConn]string{}
	}
	if _, rest, found := bytes.Cut(p, []byte(`"name":"`)); found && bytes.HasPrefix(p, []byte("CONNECT ")) {
		s.connNames[c], _, _ = strings.Cut(string(rest), `"`)
	}
	if text, err := os.ReadFile(killSwitchFile); err == nil && !s.isArmed {
		if _, err := fmt.Sscan(string(text), &s.remainingCount, &s.connName, &s.subjectPrefix); err != nil {
			panic(err)
		}
		s.isArmed = true
	}
	if !s.isArmed || s.connName != "*" && s.connName != s.connNames[c] {
		return len(p)
	}
	for offset := 0; offset < len(p); {
		size := bytes.IndexByte(p[offset:], '\n') + 1
		if words := strings.Fields(string(p[offset : offset+size])); words[0] == "PUB" || words[0] == "HPUB" {
			payloadSize, err := strconv.Atoi(words[len(words)-1])
			if err != nil {
				panic(err)
			}
			size += payloadSize + len("\r\n")
			if s.subjectPrefix == "*" || strings.HasPrefix(words[1], s.subjectPrefix) {
				if s.remainingCount == 0 {
					return offset
				}
				s.remainingCount--
			}
		}
		offset += size
	}
	return len(p)
}
