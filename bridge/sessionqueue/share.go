package sessionqueue

import (
	"cmp"
	"encoding/json"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/router"
)

const (
	// queueOverheadBytes is charged to a sender's share for each queue that the sender uses. This bounds the number of
	// names that a sender can make up. Each name costs memory and time in every sweep.
	queueOverheadBytes = 4 << 10
	// MaxNameBytes limits the name of a queue as JetStream lists it, in JSON. One response lists up to 100,000 names.
	// If the response exceeded max_pending, 64 MiB by default, NATS would close the connection, and no queue could be
	// emptied.
	MaxNameBytes = 256
	// inFlightTime is how long after its admission a message may still be missing from a listing.
	inFlightTime = 2 * sweepInterval
	// When a sender reaches its limit, the node lists the queues again. It first pauses for the duration of the
	// previous listing multiplied by this factor. Senders therefore cannot keep NATS busy with listings.
	measurementPauseFactor = 10
	// drainTimeout limits how long a check waits for the messages in flight, which a busy stream always has.
	drainTimeout = 100 * time.Millisecond
)

// shareLedger estimates how much of the stream each sender fills through this node. JetStream reports only the number
// of messages in each queue, so the ledger assumes that each is as large as the sender's largest message to that queue.
type shareLedger struct {
	measuring         sync.Mutex         // held during a listing
	extraMeasurements singleflight.Group // merges the listings that senders wait for

	mu           sync.Mutex
	usages       map[usageKey]*usage
	bytesByOwner map[string]int
	startedAt    time.Time     // when the latest listing began
	lastDuration time.Duration // how long the last completed listing took
}

type usageKey struct{ owner, subject string }

// usage is what one sender has sent to one queue. The sizes are in bytes.
type usage struct {
	total, largest int
	// totalBeforeListing is the value of total when the current listing was requested.
	totalBeforeListing int
	lastSentAt         time.Time
}

// Admit counts a message of the given stored size towards the share of owner (see package share). Call it once before
// the message is published. If the message does not fit, Admit returns ErrShare, or ErrFull when the owner's share is
// the whole stream. Near the limit, Admit waits for NATS. It also checks the name of the queue against MaxNameBytes.
func (n *Node) Admit(owner string, route router.Route, size int) error {
	quotedName, _ := json.Marshal(nameOf(route.Subject)) // Encoding a string cannot fail.
	if len(quotedName)-len(`""`) > MaxNameBytes {
		return ErrNameTooLong
	}
	ownShare := share.Limit(owner, n.cfg.MaxBytes, n.cfg.UserShare)
	key, limit := usageKey{owner, route.Subject}, cmp.Or(ownShare, n.cfg.MaxBytes)
	if n.shares.tryAdd(key, size, limit) {
		return nil
	}
	// The estimate includes the messages that have been consumed since the last listing.
	_, err, _ := n.shares.extraMeasurements.Do("", func() (any, error) {
		n.cfg.Streams.Sleep(n.shares.measurementPause())
		n.stream.PublishWindow.Drain(drainTimeout)
		_, err := n.listQueues()
		return nil, err
	})
	switch {
	case err != nil:
		return err
	case n.shares.tryAdd(key, size, limit):
		return nil
	case ownShare == 0:
		return ErrFull
	}
	return ErrShare
}

func (l *shareLedger) tryAdd(key usageKey, size, limit int) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	u, charge := l.usages[key], size
	if u == nil {
		u, charge = &usage{}, size+queueOverheadBytes
	}
	if l.bytesByOwner[key.owner]+charge > limit {
		return false
	}
	u.total, u.largest, u.lastSentAt = u.total+size, max(u.largest, size), time.Now()
	l.usages[key] = u
	l.bytesByOwner[key.owner] += charge
	return true
}

func (l *shareLedger) measurementPause() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return min(measurementPauseFactor*l.lastDuration, sweepInterval)
}

// beginMeasurement is called before the queues are listed. It must be followed by endMeasurement.
func (l *shareLedger) beginMeasurement() {
	l.measuring.Lock()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.startedAt = time.Now()
	for _, u := range l.usages {
		u.totalBeforeListing = u.total
	}
}

// endMeasurement replaces the estimates with those that follow from list, which is nil if the listing failed.
func (l *shareLedger) endMeasurement(list *listing) {
	defer l.measuring.Unlock()
	if list == nil {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastDuration = time.Since(l.startedAt)
	clear(l.bytesByOwner)
	for key, u := range l.usages {
		length := list.State.Subjects[key.subject]
		if length == 0 && l.startedAt.Sub(u.lastSentAt) > inFlightTime {
			delete(l.usages, key)
			continue
		}
		l.bytesByOwner[key.owner] += queueOverheadBytes + min(u.totalBeforeListing, length*u.largest) + u.total - u.totalBeforeListing
	}
}
