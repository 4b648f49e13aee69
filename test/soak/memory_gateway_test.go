package soak_test

import (
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestMemoryLimitCoversGateway lets NATS clients that never read demand several times the memory limit. The process
// must stay within the limit and recover afterwards.
func TestMemoryLimitCoversGateway(t *testing.T) {
	tier.Long(t)
	const connect = `CONNECT {"verbose":false}` + "\r\n"
	var inboxes strings.Builder
	for i := range 1_000 {
		fmt.Fprintf(&inboxes, "SUB _INBOX.%0240d %01000[1]d\r\n", i)
	}
	for name, input := range map[string]string{
		"incomplete messages": connect + "PUB a 4000000\r\n" + strings.Repeat("x", 3_999_999),
		"inboxes":             connect + inboxes.String(),
		"unread messages":     connect + "SUB a 1\r\n" + strings.Repeat(fmt.Sprintf("PUB a 1000\r\n%01000d\r\n", 0), 10_000),
		"unread errors":       connect + strings.Repeat(fmt.Sprintf("PUB $%02000d 0\r\n\r\n", 0), 10_000),
	} {
		t.Run(name, func(t *testing.T) {
			srv := testserver.Start(t, "--memory-limit", fmt.Sprintf("%dMiB", floodMemoryLimit>>20), "--listeners-nats-address", "127.0.0.1:0")
			var writers sync.WaitGroup
			sockets, data := make([]net.Conn, floodPublisherCount), []byte(input)
			for i := range sockets {
				socket, err := net.Dial("tcp", srv.GatewayAddr)
				if err != nil {
					t.Fatal(err)
				}
				sockets[i] = socket
				writers.Go(func() { _, _ = socket.Write(data) }) // The server may close the connection.
			}
			time.Sleep(*floodDuration)
			poll.True(t, "a close because of the limit", func() bool {
				return readIntMetric(t, srv, "natstomp_memory_closed_total") > 0 || strings.Contains(srv.Log(), "low on memory")
			})
			for _, socket := range sockets {
				_ = socket.Close()
			}
			writers.Wait()
			peak := srv.Memory(t, "VmHWM")
			if t.Logf("%d MiB at the peak", peak>>20); peak > maxFloodRSS {
				t.Errorf("want at most %d MiB", maxFloodRSS>>20)
			}
			nc := rig.ConnectNATS(t, srv.GatewayAddr)
			sub := nc.Sub("after", "")
			nc.Pub("after", "", "hello")
			nc.Expect(sub, "hello")
		})
	}
}
