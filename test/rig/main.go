package rig

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/natstomp/natstomp/test/testserver"
)

// Main runs the tests of a package and ends the process, for TestMain. When they are done it calls end, which may be
// nil, and removes the programs that were built. An error of it is a fault, and so is a goroutine that is left, except
// those that are ignored.
func Main(m *testing.M, end func() error, ignored ...goleak.Option) {
	// The race detector would let each process sleep for a second at its end.
	if err := os.Setenv("GORACE", strings.TrimSpace(os.Getenv("GORACE")+" atexit_sleep_ms=0")); err != nil {
		panic(err)
	}
	code := m.Run()
	var err error
	if end != nil {
		err = end()
	}
	testserver.Clean()
	if code == 0 {
		err = errors.Join(err, goleak.Find(ignored...))
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		code = 1
	}
	os.Exit(code)
}
