package rig

import (
	"fmt"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"testing"
)

const minPort, portCount = 20_000, 12_000

// FreePorts tries ports in ascending order, starting at the random portOffset. portsTried counts the ports tried so
// far, so that no call returns a port that an earlier call has returned. Such a port could look free while the server
// that uses it is restarting.
var (
	portOffset = rand.IntN(portCount) //nolint:gosec // no secret
	portsTried atomic.Int64
)

// FreePorts returns n loopback ports that were free a moment ago. The ports are below the kernel's ephemeral range. The
// kernel therefore never assigns them to another socket while the test's server is not yet running or is restarting.
func FreePorts(tb testing.TB, n int) []int {
	tb.Helper()
	ports := make([]int, 0, n)
	for tries := 0; len(ports) < n; tries++ {
		port := minPort + (portOffset+int(portsTried.Add(1)))%portCount
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
		if err != nil {
			if tries > 100 {
				tb.Fatal(err)
			}
			continue
		}
		// The error is ignored. If Close fails, the caller gets an "address in use" error when it listens on the port.
		_ = l.Close()
		ports = append(ports, port)
	}
	return ports
}
