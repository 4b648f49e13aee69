package session

import (
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/internal/gateway"
)

// A SEND to several queues is a transaction, and the next SEND can be stored only after its redo record is on disk. The
// reader does not wait for that. It appends the SEND to a backlog, and so it does with the SENDs that follow while the
// backlog is in use. Another goroutine stores the backlog in groups, each of which shares one transaction. A group is
// what has arrived during the previous one, so no SEND waits for later input.
//
// Each SEND in the backlog has a receipt slot, which limits the backlog and keeps the RECEIPTs in order. Any other
// frame calls waitForBacklog before it takes effect.

// maxGroupBytes limits the total size of the stored copies in a group of several SENDs.
const maxGroupBytes = 4 << 20

// sendBacklog holds the SENDs of a connection that wait for their group.
type sendBacklog struct {
	wg sync.WaitGroup // the goroutine that runs storeBacklog

	mu        sync.Mutex
	sends     []*pendingSend // guarded by mu
	isRunning bool           // guarded by mu
	hasFailed bool           // guarded by mu; a SEND has failed with an error that will close the connection
}

// isInUse reports whether the next SEND must join the backlog to keep its place. b may be nil.
func (b *sendBacklog) isInUse() bool {
	if b == nil {
		return false
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.isRunning || b.hasFailed
}

// addToBacklog appends s, which must not refer to the decoder's buffer. Only the reader calls it.
func (c *Conn) addToBacklog(s *pendingSend) {
	if c.backlog == nil {
		c.backlog = new(sendBacklog)
	}
	b := c.backlog
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sends = append(b.sends, s)
	if !b.isRunning {
		b.isRunning = true
		b.wg.Go(func() { c.storeBacklog(b) })
	}
}

// waitForBacklog blocks until the client's next operation can no longer overtake its SENDs. It returns errAlreadyFailed
// if the connection is going to close, and the operation must then have no effect. Only the reader calls it.
func (c *Conn) waitForBacklog() error {
	if c.backlog == nil {
		return nil
	}
	c.backlog.wg.Wait()
	if c.backlog.isInUse() || c.closing.Load() {
		return errAlreadyFailed
	}
	return nil
}

// storeBacklog stores one group after the other, until the backlog is empty.
func (c *Conn) storeBacklog(b *sendBacklog) {
	defer func() {
		if p := recover(); p != nil { // The backlog stays in use, so no later frame takes effect.
			c.log.Error("panic while storing messages", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			c.Abort()
		}
	}()
	var sends []*pendingSend
	for {
		b.mu.Lock()
		sends = append(sends, b.sends...)
		b.sends, b.isRunning = nil, len(sends) > 0
		hasFailed := b.hasFailed
		b.mu.Unlock()
		if len(sends) == 0 {
			return
		}
		count, sharing := nextGroup(sends, c.env.Limits.TransactionFrames)
		if !c.storeGroup(sends[:count], sharing, hasFailed || c.closing.Load()) {
			b.mu.Lock()
			b.hasFailed = true
			b.mu.Unlock()
		}
		sends = slices.Delete(sends, 0, count)
	}
}

// channelUse says how a group stores its messages for one destination.
type channelUse uint8

const (
	notUsed          channelUse = iota
	sharedWithoutIDs            // in the group's transaction
	sharedWithIDs               // likewise, with deduplication IDs, which limit the recovery from a power cut
	storedAfterwards            // by SENDs that are not part of the transaction
)

// nextGroup returns the length of the group at the start of sends, and those of its SENDs that share a transaction. The
// others are stored after the transaction, so the group ends before a SEND that would overtake one of them in its
// queue. A SEND to one queue shares the transaction only if that sends to the queue anyway.
func nextGroup(sends []*pendingSend, maxCopies int) (count int, sharing []*pendingSend) {
	uses := make(map[string]channelUse) // by channel; has an entry for each destination of a SEND to several
	copyCount, size := 0, 0
	for i, s := range sends {
		copyCount += len(s.stored)
		size += len(s.stored) * s.sizeBytes
		if i > 0 && (copyCount > maxCopies || size > maxGroupBytes) {
			sends = sends[:i]
			break
		}
		for j := 0; len(s.stored) > 1 && j < len(s.stored); j++ {
			uses[s.stored[j].Route.Channel] = notUsed
		}
	}
	for i, s := range sends {
		if len(s.stored) == 0 {
			continue
		}
		if _, isNeeded := uses[s.stored[0].Route.Channel]; !isNeeded {
			continue
		}
		use := s.channelUse()
		if use != storedAfterwards && slices.ContainsFunc(s.stored, func(m bridge.Send) bool {
			return uses[m.Route.Channel] != notUsed && uses[m.Route.Channel] != use
		}) {
			return i, sharing
		}
		for j := range s.stored {
			uses[s.stored[j].Route.Channel] = use
		}
		if use != storedAfterwards {
			sharing = append(sharing, s)
		}
	}
	return len(sends), sharing
}

// channelUse says how a group can store s. A shared transaction reports neither a sequence nor a duplicate, which a
// SEND to a single stream gets by itself.
func (s *pendingSend) channelUse() channelUse {
	tx := transaction.Transaction{Sends: s.stored}
	switch {
	case slices.ContainsFunc(s.stored, func(m bridge.Send) bool { return m.Route.Binding != nil || m.Sequence != nil }):
		return storedAfterwards
	case !tx.HasMessageIDs():
		return sharedWithoutIDs
	case tx.NeedsRecord():
		return sharedWithIDs
	}
	return storedAfterwards
}

// storeGroup stores the SENDs of a group and publishes their other copies. It returns false if the connection is going
// to close. From then on, or if isClosing is true, it drops the SENDs that it has not begun to store.
func (c *Conn) storeGroup(group, sharing []*pendingSend, isClosing bool) bool {
	if len(sharing) > 1 && !isClosing {
		c.commitTogether(sharing)
	}
	for _, s := range group {
		switch {
		case s.isStoreResultKnown():
		case isClosing:
			s.setStoreResult(errAlreadyFailed)
		default:
			c.storeCopies(s)
		}
		isClosing = isClosing || s.isStoreResultKnown() && c.closesConnection(s.storeErr)
	}
	for _, s := range group {
		isClosing = c.closesConnection(c.publishCopies(s)) || isClosing
	}
	return !isClosing
}

// commitTogether stores several SENDs in one transaction. If that is rejected, for example because one queue is full,
// it has had no effect and the SENDs get no result. The caller then stores them one by one.
func (c *Conn) commitTogether(sends []*pendingSend) {
	tx := transaction.Transaction{MustUseRecord: true}
	for _, s := range sends {
		tx.Sends = append(tx.Sends, s.stored...)
	}
	c.env.Backend.Gate().Wait()
	c.env.Backend.Commit(tx, func(err error) {
		if err == nil || errors.Is(err, transaction.ErrCommitInDoubt) || stream.IsUnavailable(err) {
			for _, s := range sends {
				s.setStoreResult(err)
			}
		}
	})
}

// closesConnection reports whether the receipt slot of a SEND closes the connection if it completes with err.
func (c *Conn) closesConnection(err error) bool {
	return err != nil && !errors.Is(err, stream.ErrDuplicate) && (c.nats == nil || !gateway.ConcernsOnePublish(err))
}
