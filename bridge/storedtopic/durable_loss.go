package storedtopic

import (
	"cmp"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/warning"
)

// This file reports the messages and subscriptions that JetStream deletes by itself, which it does not announce.

// behindWarningDuration is how long a warning.SubscriptionBehind stays. It returns if its cause persists.
const behindWarningDuration = 15 * time.Minute

// watchLosses compares the subscriptions with their streams and with their previous state, until the node stops.
func (m *Manager) watchLosses() {
	previous := make(map[string]map[string]Durable) // by stream and consumer
	for range stream.Ticks(m.cfg.Streams.Lifetime(), 2*m.cfg.CheckInterval) {
		start := time.Now()
		for _, w := range m.cfg.Warnings.List() {
			if w.Kind == warning.SubscriptionBehind && time.Since(w.Since) > behindWarningDuration {
				m.cfg.Warnings.Clear(w.Kind, w.Key)
			}
		}
		for _, name := range m.streamNames {
			previous[name] = m.reportLosses(name, previous[name])
		}
		m.reportStranded(previous)
		m.cfg.Streams.Sleep(min(100*time.Since(start), time.Minute)) // Ask a busy server less often.
	}
}

// reportLosses checks the subscriptions of a stream, and returns them for the next call. It skips a stream that is not
// fully available.
func (m *Manager) reportLosses(streamName string, previous map[string]Durable) map[string]Durable {
	ctx, cancel := m.cfg.Streams.WithTimeout(stream.APITimeout)
	defer cancel()
	var listing DurableListing
	info, err := m.cfg.Streams.StreamInfo(ctx, streamName)
	if err != nil || info.State.Consumers > 0 && m.listStream(ctx, streamName, &listing) != nil || listing.OfflineCount > 0 {
		return previous
	}
	current := make(map[string]Durable)
	for _, s := range listing.Subscriptions {
		current[s.Consumer] = s
		m.warnIfBehind(&s, info)
		if old := previous[s.Consumer]; old.CreatedAt.Equal(s.CreatedAt) && s.deliveredAndPending() < old.deliveredAndPending() {
			m.cfg.Logger.Info("messages of a durable subscription expired", "subscription", s.ID(), "name", s.Name, "messages", old.deliveredAndPending()-s.deliveredAndPending())
		}
	}
	for name, s := range previous {
		if _, exists := current[name]; !exists && s.Expires > 0 {
			m.cfg.Logger.Info("durable subscription with x-expires is gone", "subscription", s.ID(), "name", s.Name, "messages", s.Backlog)
		}
	}
	return current
}

// deliveredAndPending returns a sum that falls only when an undelivered message is deleted.
func (s *Durable) deliveredAndPending() uint64 { return s.info.Delivered.Consumer + s.info.NumPending }

// warnIfBehind raises a warning if the retention of a stored topic has reached the position of s. The deleted messages
// may have belonged to other topics, which can no longer be determined.
func (m *Manager) warnIfBehind(s *Durable, info *jetstream.StreamInfo) {
	position := DurableAckFloor(cmp.Or(stream.AckFloor(s.info), s.info.Delivered.Stream), s.info.Config.Metadata)
	isCaughtUp := s.info.NumWaiting > 0 && s.info.NumPending == 0
	maxMessages := info.Config.MaxMsgsPerSubject
	canOvertake := !isHeld(&info.Config) || info.Config.MaxAge > 0
	isBehind := canOvertake && position+1 < info.State.FirstSeq || maxMessages > 0 && s.info.NumPending >= uint64(maxMessages)
	if isBehind && !isCaughtUp && s.Stream != durableTopicsStreamName {
		m.cfg.Warnings.Raise(warning.SubscriptionBehind, s.ID(), s.describe()+
			" has fallen behind the retention of its stored topic, and may have missed messages; see `natstomp subscriptions show "+s.ID()+"`")
	}
}
