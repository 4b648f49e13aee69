package testserver

import (
	"math/rand/v2"
	"net"
	"strconv"
	"testing"
)

// The ports of FreePorts are below the range from which the kernel assigns ports to other sockets.
const minPort, portCount = 20_000, 12_000

// FreePorts returns count loopback TCP ports on which a process can listen later, also after a restart. Until the test
// ends, each port is reserved against other callers, in any process, by a UDP socket with the same number.
func FreePorts(tb testing.TB, count int) (ports []int) {
	tb.Helper()
	for attempt := 0; len(ports) < count; attempt++ {
		if attempt == portCount {
			tb.Fatal("no free ports")
		}
		port := minPort + rand.IntN(portCount) //nolint:gosec // The port is not a secret.
		reservation, err := net.ListenPacket("udp", loopbackAddress(port))
		if err != nil {
			continue
		}
		tb.Cleanup(func() { _ = reservation.Close() })
		if l, err := net.Listen("tcp", loopbackAddress(port)); err == nil && l.Close() == nil {
			ports = append(ports, port)
		}
	}
	return ports
}

// FreeAddresses is like [FreePorts], but returns addresses.
func FreeAddresses(tb testing.TB, count int) (addresses []string) {
	tb.Helper()
	for _, port := range FreePorts(tb, count) {
		addresses = append(addresses, loopbackAddress(port))
	}
	return addresses
}

func loopbackAddress(port int) string { return "127.0.0.1:" + strconv.Itoa(port) }
