package broker

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/bridge/internal/natsfields"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
)

// The acks of a durable subscription change its position, which nats-server keeps in a file. With an ackLog, that file
// is written only at a stop and after a crash. The data of a note is the content of the file. Only the last note of a
// subscription counts.

// savedPosition is the data of a note which says that the server has written the file itself.
var savedPosition = []byte{0}

// positionSet holds the open subscriptions whose positions go to the ackLog.
type positionSet struct {
	mu    sync.Mutex                 // lock it before ackLog.mu
	byKey map[noteKey]*notedPosition // the keys have no time
}

type notedPosition struct {
	natsfields.Position
	key     noteKey
	hasNote bool // the last note is not savedPosition
}

// find returns an open subscription, or nil.
func (s *positionSet) find(stream, consumer string) *notedPosition {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.byKey[noteKey{stream: stream, consumer: consumer}]
}

// takeOverPositions finds the new durable subscriptions. Until then, the server writes their files itself. It goes on
// doing so for encrypted ones.
func (b *Broker) takeOverPositions() {
	set := &b.ackLog.positions
	for _, p := range natsfields.Positions(b.srv, nodestore.SubscriptionPrefix) {
		if set.find(p.Stream, p.Consumer) != nil || p.IsEncrypted() {
			continue
		}
		if createdAt, _ := nodestore.ConsumerCreationTime(b.storeDir, p.Stream, p.Consumer); createdAt != 0 {
			set.mu.Lock()
			p.StopWriting()
			set.byKey[noteKey{stream: p.Stream, consumer: p.Consumer}] = &notedPosition{Position: p, key: noteKey{p.Stream, p.Consumer, createdAt}}
			set.mu.Unlock()
		}
	}
}

// notePositions notes the positions that have changed.
func (l *ackLog) notePositions() {
	l.positions.mu.Lock()
	defer l.positions.mu.Unlock()
	for key, p := range l.positions.byKey {
		switch change := p.TakeChange(); {
		case change.IsClosed:
			delete(l.positions.byKey, key)
		case change.Content != nil:
			l.replace(p.key, change.Content)
			p.hasNote = true
		case change.IsSaved && p.hasNote: // After a reset, the note would skip messages.
			l.replace(p.key, savedPosition)
			p.hasNote = false
		}
	}
}

// replace sets the data of a note.
func (l *ackLog) replace(key noteKey, data []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	entry := l.change(key)
	entry.Data = data
	entry.writtenBytes = 0
}

// isPositionNeeded reports whether a note has a position, and its subscription may still exist.
func (b *Broker) isPositionNeeded(key noteKey, data []byte) bool {
	if slices.Equal(data, savedPosition) {
		return false
	}
	if p := b.ackLog.positions.find(key.stream, key.consumer); p != nil {
		return p.key == key
	}
	createdAt, err := nodestore.ConsumerCreationTime(b.storeDir, key.stream, key.consumer)
	return err != nil || createdAt == key.createdAt
}

// markSaved tells the server that the noted positions are in their files.
func (s *positionSet) markSaved() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.byKey {
		if p.hasNote {
			p.MarkSaved()
		}
	}
}

// decodePositions returns the positions that notes, oldest first, have ahead of their files.
func decodePositions(notes []fsync.Note) []nodestore.Position {
	byKey := make(map[noteKey]nodestore.Position)
	for _, note := range notes {
		if key := parseNoteKey(note.Key); key.consumer == "" || slices.Equal(note.Data, savedPosition) {
			delete(byKey, key)
		} else {
			byKey[key] = nodestore.Position{Stream: key.stream, Consumer: key.consumer, CreatedAt: key.createdAt, Content: note.Data}
		}
	}
	return slices.Collect(maps.Values(byKey))
}

// SaveAcks waits until the acks that a consumer has confirmed survive a crash, which otherwise takes up to 100 ms. It
// has an effect only on a single node.
func (b *Broker) SaveAcks(ctx context.Context, stream, consumer string) error {
	if b.ackLog != nil && b.ackLog.positions.find(stream, consumer) != nil {
		return b.Sync()
	}
	store, exists := natsfields.AsStore(b.findOwnFileStore(stream))
	if !exists {
		return nil
	}
	return store.SavePosition(ctx, consumer)
}
