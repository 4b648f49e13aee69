package external_test

import (
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// topicLoad publishes to a topic on one node and subscribes to the topic on another node. The publisher waits for each
// message's RECEIPT before it sends the next message.
type topicLoad struct {
	stop atomic.Bool
	wg   sync.WaitGroup

	mu                  sync.Mutex
	errs                []error      // guarded by mu
	lastReceiptedNumber int          // guarded by mu
	receivedNumbers     map[int]bool // guarded by mu
}

func newTopicLoad(t *testing.T, publishNode, subscribeNode *testserver.Server) *topicLoad {
	t.Helper()
	l := &topicLoad{receivedNumbers: map[int]bool{}}
	sub, pub := rig.Connect(t, subscribeNode.TCPAddr), rig.Connect(t, publishNode.TCPAddr)
	sub.SendFrameWithReceipt(rig.Subscribe("s", "/topic/load"))
	l.wg.Go(func() { l.recordError(l.publish(pub.Conn)) })
	l.wg.Go(func() {
		for {
			f, err := sub.Read(2 * poll.Timeout)
			if err != nil || f.Command != "MESSAGE" {
				l.recordError(fmt.Errorf("topic subscriber: got %s (%w)", f, err))
				return
			}
			if string(f.Body) == "end" {
				return
			}
			n, err := strconv.Atoi(string(f.Body))
			if err != nil {
				l.recordError(err)
				return
			}
			l.mu.Lock()
			l.receivedNumbers[n] = true
			l.mu.Unlock()
		}
	})
	return l
}

func (l *topicLoad) recordError(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		l.errs = append(l.errs, err)
	}
}

// publish sends numbered messages until l.stop is set, and then sends an end marker.
func (l *topicLoad) publish(c *stompclient.Conn) error {
	for n := 1; ; n++ {
		body := strconv.Itoa(n)
		if l.stop.Load() {
			body = "end"
		}
		if err := c.Send(rig.Send("/topic/load", body, "receipt", body)); err != nil {
			return err
		}
		f, err := c.Read(poll.Timeout)
		if err != nil || f.Command != "RECEIPT" || f.Get("receipt-id") != body {
			return fmt.Errorf("topic publisher: got %s (%w), want the receipt of %s", f, err, body)
		}
		if body == "end" {
			return nil
		}
		l.mu.Lock()
		l.lastReceiptedNumber = n
		l.mu.Unlock()
	}
}

// finish stops the load, and fails the test if a client was disconnected.
func (l *topicLoad) finish(t *testing.T) {
	t.Helper()
	l.stop.Store(true)
	l.wg.Wait()
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := errors.Join(l.errs...); err != nil {
		t.Error(err)
	}
	t.Logf("%d topic messages receipted, %d seen through another node", l.lastReceiptedNumber, len(l.receivedNumbers))
}
