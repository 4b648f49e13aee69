package cluster_test

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// fullDurableStore lets a forgotten subscription fill the store of durable subscriptions, kills a node, and then runs
// the command that "natstomp status" suggests. The other faults run with the default limit.
func (s *scenario) fullDurableStore(node int) {
	command := func(args ...string) (string, error) {
		return s.nodes[node].Command(append(args, "--admin-url", "http://"+s.nodes[node].AdminAddr)...)
	}
	s.restartWithConfig(node, "store: {max_bytes: 32MiB}")
	s.waitUntil(func() error {
		return s.confirm(node, rig.Subscribe("forgotten", "/topic/forgotten", "durable", "true"))
	})
	// Smaller messages take the rest of the room, so that the load's messages are rejected too.
	for i, size := range []int{512 << 10, 32 << 10, 2 << 10, 0} {
		s.waitUntil(func() error { return s.sendUntilFull(s.after(node, i), size) })
	}
	s.killAndStart(node)
	fullAt := time.Now()
	s.waitUntil(func() error {
		return s.checkProgress("receipts", s.newestReceipted, fullAt, s.flow("unstored"), s.flow("store"), s.flow("batches"))
	})
	s.waitForDeliveries("batches", "reject")
	advicePattern := regexp.MustCompile(`(?s)subscription\s+"forgotten".*?natstomp\s+subscriptions\s+purge\s+(\w+)`)
	var advice []string
	s.waitUntil(func() error {
		out, err := command("status")
		if advice = advicePattern.FindStringSubmatch(out); advice == nil {
			return errors.Join(err, fmt.Errorf("the status does not name the subscription:\n%s", out))
		}
		return nil
	})
	for _, action := range []string{"purge", "delete"} {
		s.waitUntil(func() error {
			_, err := command("subscriptions", action, advice[1], "--yes")
			return err
		})
		s.waitUntil(func() error { return s.confirm(node, rig.Send("/topic/forgotten", make([]byte, 2<<20))) })
		s.waitForReceipts()
	}
	s.restartWithConfig(node, "")
}

func (s *scenario) restartWithConfig(node int, config string) {
	rig.ReplaceFile(s.t, s.configFile, config)
	must(s.t, s.nodes[node].Stop())
	s.restart(s.t, node)
}

// sendUntilFull returns nil if the store rejects one of the next 80 messages. At 512 KiB each, they exceed its limit.
func (s *scenario) sendUntilFull(node, size int) error {
	for range 80 {
		if err := s.confirm(node, rig.Send("/topic/forgotten", make([]byte, size))); err != nil {
			if strings.Contains(err.Error(), "store.max_bytes") {
				return nil
			}
			return err
		}
	}
	return errors.New("the store accepts messages")
}

// confirm sends a frame on a new connection, and waits for its receipt.
func (s *scenario) confirm(node int, f stompclient.Frame) error {
	conn, err := rig.Open(s.nodes[node].TCPAddr, "host", "hr") // This host has no subscriber of /topic/>.
	if err != nil {
		return err
	}
	defer conn.Close()
	return conn.Confirm(f, maxStall)
}
