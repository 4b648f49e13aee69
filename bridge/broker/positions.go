package broker

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/bridge/internal/natsfields"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
)

// The acks of a durable subscription change its position, which nats-server keeps in a file. With an ackLog, that file
// is written only at a stop and after a crash. The key of the note is "<stream>/<consumer>". The data is the creation
// time of the consumer (8 bytes) and the content of the file. Only the last note of a key counts.

// savedPosition is the data of a note which says that the file is current, or that the subscription is gone.
var savedPosition = []byte{0}

func isPosition(key string) bool { return strings.Contains(key, "/") }

// positionSet holds the subscriptions whose positions go to the ackLog.
type positionSet struct {
	mu    sync.Mutex // lock it before ackLog.mu
	byKey map[string]*notedPosition
}

type notedPosition struct {
	natsfields.Position
	createdAt time.Time
	hasNote   bool // the last note is not savedPosition
}

// takeOverPositions finds the new durable subscriptions. Until then, the server writes their files itself. It goes on
// doing so for encrypted ones.
func (b *Broker) takeOverPositions() {
	set := &b.ackLog.positions
	set.mu.Lock()
	defer set.mu.Unlock()
	if set.byKey == nil {
		set.byKey = make(map[string]*notedPosition)
	}
	for _, p := range natsfields.Positions(b.srv, nodestore.SubscriptionPrefix) {
		key := p.Stream + "/" + p.Consumer
		if set.byKey[key] != nil || p.IsEncrypted() {
			continue
		}
		if createdAt, isKnown := nodestore.ConsumerCreationTime(b.storeDir, p.Stream, p.Consumer); isKnown {
			p.StopWriting()
			set.byKey[key] = &notedPosition{Position: p, createdAt: createdAt}
		}
	}
}

// notePositions notes the positions that have changed.
func (l *ackLog) notePositions() {
	l.positions.mu.Lock()
	defer l.positions.mu.Unlock()
	for key, p := range l.positions.byKey {
		change := p.TakeChange()
		switch {
		case change.Content != nil:
			l.replace(key, append(binary.LittleEndian.AppendUint64(nil, uint64(p.createdAt.UnixNano())), change.Content...))
			p.hasNote = true
		case change.IsSaved && p.hasNote: // After a reset or a restore, the note would skip messages.
			l.replace(key, savedPosition)
			p.hasNote = false
		}
		if change.IsClosed {
			delete(l.positions.byKey, key)
		}
	}
}

// replace sets the data of a note.
func (l *ackLog) replace(key string, data []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	entry := l.change(key)
	entry.Data = data
	entry.writtenBytes = 0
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
	byKey := make(map[string]nodestore.Position)
	for _, note := range notes {
		if stream, consumer, _ := strings.Cut(note.Key, "/"); isPosition(note.Key) && len(note.Data) > 8 {
			createdAt := time.Unix(0, int64(binary.LittleEndian.Uint64(note.Data)))
			byKey[note.Key] = nodestore.Position{Stream: stream, Consumer: consumer, CreatedAt: createdAt, Content: note.Data[8:]}
		} else {
			delete(byKey, note.Key)
		}
	}
	return slices.Collect(maps.Values(byKey))
}

// SaveAcks waits until the acks that a consumer has confirmed survive a crash, which otherwise takes up to 100 ms. It
// has an effect only on a single node.
func (b *Broker) SaveAcks(ctx context.Context, stream, consumer string) error {
	if l := b.ackLog; l != nil {
		l.positions.mu.Lock()
		isNoted := l.positions.byKey[stream+"/"+consumer] != nil
		l.positions.mu.Unlock()
		if isNoted {
			return b.Sync()
		}
	}
	store, exists := natsfields.AsStore(b.findOwnFileStore(stream))
	if !exists {
		return nil
	}
	return store.SavePosition(ctx, consumer)
}
