package session

import (
	"testing"
	"testing/synctest"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/router"
)

// deferringBackend completes a SEND that allows a deferred sync only when HurrySyncs is called.
type deferringBackend struct {
	stubBackend
	deferred   []func(error)
	hurryCount int
}

func (b *deferringBackend) SendQueue(s bridge.Send, done func(error)) {
	if s.OnStored == nil {
		done(nil)
		return
	}
	s.OnStored()
	b.deferred = append(b.deferred, done)
}

func (b *deferringBackend) HurrySyncs() {
	b.hurryCount++
	for _, done := range b.deferred {
		go done(nil)
	}
	b.deferred = nil
}

// TestWaitingStartsDeferredSyncs checks that a connection starts the syncs of its SENDs without a receipt when it needs
// their results, and not before. If it did not, it would block here for good.
func TestWaitingStartsDeferredSyncs(t *testing.T) {
	t.Parallel()
	send := bridge.Send{Route: router.Route{Pattern: router.Queues}, Body: []byte("x")}
	for name, next := range map[string]func(*Conn){
		"a SEND with a receipt": func(c *Conn) { c.store(send, "1") },
		"another receipt":       func(c *Conn) { c.sendReceipt("1") },
		"a SUBSCRIBE": func(c *Conn) {
			c.reserveReceipt("", 0, nil)
			c.waitForEarlierFrames()
		},
		"a full publish window": func(c *Conn) {
			c.env.Limits.PublishWindow = 2
			c.store(send, "")
		},
		"too many pending bytes": func(c *Conn) {
			c.env.Limits.PendingBytes = 1
			c.store(send, "")
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, _ := newTestConn(t)
				b := &deferringBackend{}
				c.env.Backend, c.env.storeTimers[router.Queues] = b, c.env.Metrics.Timer(router.Queues.String())
				c.store(send, "")
				c.store(send, "")
				if len(b.deferred) != 2 {
					t.Fatalf("%d of 2 syncs are put off", len(b.deferred))
				}
				if next(c); b.hurryCount != 1 {
					t.Errorf("HurrySyncs was called %d times, want 1", b.hurryCount)
				}
			})
		})
	}
}
