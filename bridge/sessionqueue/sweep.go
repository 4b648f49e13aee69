package sessionqueue

import (
	"bytes"
	"context"
	"maps"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

const (
	// abandonDelay is how long a queue keeps its messages without a subscriber. It is emptied in the next sweep.
	abandonDelay = 30 * time.Second
	// sweepInterval is the time between two sweeps, and between two usage notices.
	sweepInterval = 5 * time.Second
	// A node that has had no response from NATS for maxContactGap may have missed usage notices, or the other nodes may
	// have been unable to send them. abandonDelay then starts again for all queues.
	maxContactGap = 3 * sweepInterval
	// maxParallelPurges limits the abandoned queues that are emptied at once.
	maxParallelPurges = 4
	// usageSubject carries usage notices. A notice is a space-separated list of the queues that have a subscriber or
	// have just lost their subscriber. A notice can be only slightly larger than usageNoticeBytes.
	usageSubject     = "_natstomp.session_queue.used"
	usageNoticeBytes = 16 << 10
)

// listing describes the stream at one time. Its JSON form is the response to STREAM.INFO.
type listing struct {
	broker.APIResponse
	Created time.Time `json:"created"`
	// Total is the number of subjects on all pages.
	Total int `json:"total"`
	State struct {
		LastSeq uint64 `json:"last_seq"`
		// Subjects holds the length of each queue that is not empty.
		Subjects map[string]int `json:"subjects"`
	} `json:"state"`
}

// listPage lists the queues that match filter, from the given offset on. A stream that does not exist has none.
func (n *Node) listPage(ctx context.Context, filter string, offset int) (page listing, err error) {
	err = n.cfg.Broker.CallAPI(ctx, "STREAM.INFO."+StreamName, map[string]any{"subjects_filter": filter, "offset": offset}, &page)
	if stream.HasErrorCode(err, int(jetstream.JSErrCodeStreamNotFound)) {
		err = nil
	}
	return page, err
}

// listQueues lists all queues that hold messages.
func (n *Node) listQueues() (all listing, err error) {
	for offset := 0; ; {
		var page listing
		err := n.cfg.Streams.Retry(func(ctx context.Context) (err error) {
			page, err = n.listPage(ctx, router.SessionSubjectPrefix+">", offset)
			return err
		})
		if err != nil {
			return all, err
		}
		n.recordContact()
		if offset == 0 {
			all = page
		} else {
			maps.Copy(all.State.Subjects, page.State.Subjects)
		}
		if offset += len(page.State.Subjects); offset >= page.Total || len(page.State.Subjects) == 0 {
			return all, nil
		}
	}
}

// recordContact records that NATS has responded. A node that refuses clients records an outage instead, because the
// subscribers may have no node to return to. After a restart, NATS can respond long before the node is ready.
func (n *Node) recordContact() {
	isReady := n.cfg.IsReady == nil || n.cfg.IsReady()
	n.mu.Lock()
	defer n.mu.Unlock()
	if !isReady {
		n.lastContactAt = time.Time{}
		return
	}
	now := time.Now()
	if now.Sub(n.lastContactAt) > maxContactGap {
		n.inContactSince = now
	}
	n.lastContactAt = now
}

func (n *Node) runSweeps() {
	for range stream.Ticks(n.cfg.Streams.Lifetime(), sweepInterval) {
		if err := n.sweep(); err != nil {
			n.cfg.Logger.Debug("failed to check the session queues; will retry", "err", err)
		}
	}
}

// sweep compares the node's queues with the stream, and empties the abandoned ones. Work that cannot start within
// sweepInterval is left to the next sweep.
func (n *Node) sweep() error {
	startedAt := time.Now()
	list, err := n.listQueues()
	if err != nil {
		return err
	}
	n.updateRooms(&list, startedAt)
	var purges errgroup.Group
	purges.SetLimit(maxParallelPurges)
	deadline := time.Now().Add(sweepInterval)
	for _, q := range n.updateQueues(&list, startedAt) {
		if time.Now().After(deadline) {
			break
		}
		purges.Go(func() error { return n.emptyIfAbandoned(q, list.State.LastSeq) })
	}
	return purges.Wait()
}

// updateQueues applies a listing that was requested at listedAt, and returns the abandoned queues.
func (n *Node) updateQueues(list *listing, listedAt time.Time) (abandoned []*queue) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.recordCreationTime(list.Created)
	for subject := range list.State.Subjects {
		n.getOrAddQueue(subject)
	}
	for name, q := range n.queues {
		length := list.State.Subjects[q.subject]
		if len(q.acked) > 0 {
			n.schedule(&q.removal)
		}
		switch {
		case q.subscriber != nil:
			q.reconcile(length, list.State.LastSeq)
			n.resumeDelivery(q)
		case length > 0 && n.isAbandoned(q):
			abandoned = append(abandoned, q)
		case length == 0 && q.lastUsedAt.Before(listedAt) && !q.removal.isActive:
			delete(n.queues, name)
		}
	}
	return abandoned
}

// reconcile prepares the reads that bring p up to date with its queue. length is the queue's length at the time when
// the stream's last sequence was lastSeq.
func (p *position) reconcile(length int, lastSeq uint64) {
	if length > len(p.unacked)+len(p.acked) {
		// A copy may have been lost, and there may be no later one to reveal that.
		p.newest = max(p.newest, lastSeq)
	}
	if requeuedCount, _ := p.findRequeued(lastSeq + 1); requeuedCount > length {
		// Some requeued messages have expired or were dropped. Find out now which, so that they cannot pile up.
		for i := range p.requeued {
			p.requeued[i].dueAt = time.Time{}
		}
		clear(p.retryAtBySeq)
	}
}

// isAbandoned reports whether no node has had a subscriber of q for abandonDelay. The caller holds n.mu.
func (n *Node) isAbandoned(q *queue) bool {
	return q.subscriber == nil && time.Since(q.lastUsedAt) >= abandonDelay &&
		time.Since(n.inContactSince) >= abandonDelay && time.Since(n.lastContactAt) <= maxContactGap
}

// emptyIfAbandoned removes the messages up to lastSeq from q, unless it has been used meanwhile. The limit protects the
// messages of a subscriber that arrives during the purge.
func (n *Node) emptyIfAbandoned(q *queue, lastSeq uint64) error {
	n.mu.Lock()
	isAbandoned := n.isAbandoned(q)
	n.mu.Unlock()
	if !isAbandoned {
		return nil
	}
	count, err := n.purge(q.subject, lastSeq+1)
	if err != nil {
		return err
	}
	n.abandonedCount.Add(count)
	n.mu.Lock()
	defer n.mu.Unlock()
	q.lastUsedAt = time.Now() // Later messages get the full delay.
	return nil
}

// runUsageNotices tells the other nodes periodically which queues they must not empty. It leaves out the idle queues,
// which have no messages to protect.
func (n *Node) runUsageNotices() {
	for range stream.Ticks(n.cfg.Streams.Lifetime(), sweepInterval) {
		var names []string
		n.mu.Lock()
		for name, q := range n.queues {
			if q.subscriber != nil && (q.hasNewMessages || len(q.unacked) > 0 || q.cursor < q.newest) {
				names, q.hasNewMessages = append(names, name), false
			}
		}
		n.mu.Unlock()
		var notice []byte
		for i, name := range names {
			notice = append(append(notice, name...), ' ')
			if len(notice) >= usageNoticeBytes || i == len(names)-1 {
				n.sendUsageNotice(notice)
				notice = notice[:0]
			}
		}
	}
}

func (n *Node) sendUsageNotice(names []byte) {
	// This fails only if NATS is unavailable. The notice is then repeated long before abandonDelay has passed.
	_ = n.cfg.Broker.ControlConn.Publish(usageSubject, names)
}

func (n *Node) handleUsageNotice(m *nats.Msg) {
	// If the sender crashes, its subscribers may have stayed until its next notice was due.
	usedUntil := time.Now().Add(sweepInterval)
	n.mu.Lock()
	defer n.mu.Unlock()
	for name := range bytes.SplitSeq(m.Data, []byte(" ")) {
		if q := n.queues[string(name)]; q != nil {
			q.lastUsedAt = usedUntil
		}
	}
}
