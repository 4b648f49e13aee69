package soak_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// maxUnconfirmedSends is the number of unconfirmed SENDs that produceLoad allows.
const maxUnconfirmedSends = 100

// produceLoad sends to a queue at full speed until stop is set, and then waits for the remaining receipts. It counts
// the receipts in receiptCount.
func produceLoad(c *stompclient.Conn, queue string, stop *atomic.Bool, receiptCount *atomic.Int64) error {
	body := []byte(strings.Repeat("load ", 50))
	frame := rig.Send(queue, body, "receipt", "r").Encode("1.2")
	frameBatch := []byte(strings.Repeat(string(frame), maxUnconfirmedSends/2))
	if err := c.Write(frameBatch); err != nil {
		return err
	}
	pendingReceipts := maxUnconfirmedSends / 2
	for {
		isRunning := !stop.Load()
		if isRunning {
			if err := c.Write(frameBatch); err != nil {
				return err
			}
			pendingReceipts += maxUnconfirmedSends / 2
		}
		for range maxUnconfirmedSends / 2 {
			f, err := c.Read(poll.Timeout)
			if err != nil || f.Command != "RECEIPT" {
				return unexpectedReadError(f, err, "a RECEIPT of "+queue)
			}
			pendingReceipts--
			receiptCount.Add(1)
		}
		if !isRunning && pendingReceipts == 0 {
			return nil
		}
	}
}

// consumeLoad counts messages in receivedCount until the connection is closed. If the subscription requires acks, it
// acks every 50th message.
func consumeLoad(c *stompclient.Conn, receivedCount *atomic.Int64) error {
	for n := 1; ; n++ {
		f, err := c.Read(2 * poll.Timeout)
		if err != nil {
			return nil //nolint:nilerr // The test closed the connection. Missing messages show in the count.
		}
		if f.Command != "MESSAGE" {
			return unexpectedReadError(f, nil, "a MESSAGE")
		}
		receivedCount.Add(1)
		if id, found := f.Lookup("ack"); found && n%50 == 0 {
			if err := c.Send(stompclient.New("ACK", "id", id)); err != nil {
				return nil //nolint:nilerr // The test closed the connection.
			}
		}
	}
}

// waitForCount waits until got equals want. It polls more often than package poll, because BenchmarkWildcardCost
// includes the wait in its measurement.
func waitForCount(got, want *atomic.Int64) error {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(poll.Timeout); got.Load() != want.Load(); <-tick.C {
		if time.Now().After(deadline) {
			return fmt.Errorf("%d messages received, want %d", got.Load(), want.Load())
		}
	}
	return nil
}
