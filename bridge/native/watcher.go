// Package native warns when durable subscriptions can break the requests of native NATS clients.
//
// A durable subscription makes a stream store the subjects of its topic, and JetStream responds with a PubAck to every
// stored message that has a reply subject. A native requester takes that PubAck for the reply. natstomp cannot prevent
// this. To the server, a request and a publish that waits for its PubAck are the same kind of message, and a stream
// either confirms all such messages or none. Without PubAcks, neither a STOMP sender nor a native publisher could learn
// that its message was stored.
//
// This package is not a supported API and may change in any release.
package native

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/router"
)

const (
	// checkInterval is how often a Watcher looks for new subscriptions of native clients.
	checkInterval = 10 * time.Second
	// maxNamedSubjects limits the number of subjects in the text of one warning.
	maxNamedSubjects = 5

	consequence = "native NATS requests on these subjects get a storage confirmation instead of the reply; " +
		"if a service uses them, exclude its topics with destinations.durable_topics and delete their durable subscriptions"
)

// Watcher keeps the warnings of the kind warning.NativeRequests up to date. Its methods are safe for concurrent use.
type Watcher struct {
	broker   *broker.Broker
	warnings *warning.Set
	subjects atomic.Pointer[[]string]
	changed  chan struct{} // capacity 1
}

// NewWatcher returns a Watcher. It does nothing until Run is called.
func NewWatcher(b *broker.Broker, warnings *warning.Set) *Watcher {
	w := &Watcher{broker: b, warnings: warnings, changed: make(chan struct{}, 1)}
	w.subjects.Store(new([]string))
	return w
}

// SetStoredSubjects sets the subjects that are stored for durable subscriptions. They may contain wildcards. The call
// does not block, and the caller must not modify the slice afterwards.
func (w *Watcher) SetStoredSubjects(subjects []string) {
	w.subjects.Store(&subjects)
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

// Run updates the warnings every 10 seconds, and whenever the stored subjects change. It returns when ctx is done.
func (w *Watcher) Run(ctx context.Context) {
	ticker := time.NewTicker(checkInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-w.changed:
		case <-ctx.Done():
			return
		}
		w.warnings.Replace(warning.NativeRequests, w.findWarnings())
	}
}

// findWarnings returns a warning for each stored subject that a native client subscribes to, as a service must. If the
// subscriptions of native clients are unknown, it returns one warning for all stored subjects.
func (w *Watcher) findWarnings() (textByKey map[string]string) {
	// Skip the internal subjects of the stream.
	stored := slices.DeleteFunc(slices.Clone(*w.subjects.Load()), func(subject string) bool { return strings.HasPrefix(subject, "_natstomp.") })
	if len(stored) == 0 {
		return nil
	}
	subscribed, isKnown := w.broker.NativeSubscriptions()
	if !isKnown {
		names := strings.Join(stored[:min(len(stored), maxNamedSubjects)], ", ")
		if len(stored) > maxNamedSubjects {
			names += fmt.Sprintf(" and %d more", len(stored)-maxNamedSubjects)
		}
		return map[string]string{">": "durable subscriptions make NATS store the subjects " + names + "; " + consequence}
	}
	textByKey = make(map[string]string)
	for _, subject := range stored {
		if slices.ContainsFunc(subscribed, func(s string) bool { return router.Overlap(s, subject) }) {
			textByKey[subject] = "a durable subscription makes NATS store the subjects " + subject + ", to which a native client subscribes; " + consequence
		}
	}
	return textByKey
}
