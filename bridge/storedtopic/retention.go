package storedtopic

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

// STORE and TOPICS are logs: they retain their messages for replays. JetStream deletes a log's oldest messages, whoever
// needs them. While a log has durable subscriptions, it is therefore *held*: it rejects messages at its size limit, has
// no default age limit, and the trimmer applies both limits instead (trim_log.go).

const (
	// defaultMaxAge is the age limit for which config.AutoAge stands.
	defaultMaxAge = 7 * 24 * time.Hour
	// heldAgeMetadataKey is the stream metadata key of the age limit that the trimmer applies to a held log.
	heldAgeMetadataKey = "natstomp_max_age"
	// releaseDelay is how long a log stays held without subscriptions. They can be missing for a moment, for example
	// during a restore.
	releaseDelay = time.Minute
)

// historyAge returns how long the settings retain the messages that no durable subscription needs, or 0 for ever.
func historyAge(store config.Store) time.Duration {
	if store.MaxAge == config.AutoAge {
		return defaultMaxAge
	}
	return store.MaxAge
}

// AgeLimits returns how long a topic in STORE or TOPICS retains its messages: those that no durable subscription needs,
// and those of a backlog. 0 means for ever. On external NATS, an existing stream keeps its limits, and AgeLimits may
// wait to read them.
func (m *Manager) AgeLimits(route router.Route) (history, backlog time.Duration, err error) {
	s := m.configuredTopicsStream
	if route.Pattern == router.Store {
		s = m.storeStream
	}
	info := s.lastInfo.Load()
	if info == nil && m.cfg.Broker.IsExternal() {
		err = m.cfg.Streams.Retry(func(ctx context.Context) (err error) {
			info, err = s.currentInfo(ctx)
			return err
		})
		if err != nil && !isNotFound(err) {
			return 0, 0, err
		}
	}
	if info == nil || !m.cfg.Broker.IsExternal() {
		return historyAge(m.cfg.Store), max(m.cfg.Store.MaxAge, 0), nil
	}
	held := jetstream.StreamConfig{MaxAge: info.Config.MaxAge, Metadata: map[string]string{}}
	s.hold(&held)
	return info.Config.MaxAge + heldAge(&info.Config), held.MaxAge, nil
}

func (s *topicStream) isLog() bool { return s.name != durableTopicsStreamName }

// isHeld reports whether JetStream leaves it to the trimmer to make room in a stream.
func isHeld(cfg *jetstream.StreamConfig) bool { return cfg.Discard == jetstream.DiscardNew }

func (s *topicStream) isKnownToBeHeld() bool {
	info := s.lastInfo.Load()
	return info != nil && isHeld(&info.Config)
}

// heldAge returns the age limit that the trimmer applies, or 0. A limit of the stream itself takes precedence.
func heldAge(cfg *jetstream.StreamConfig) time.Duration {
	if cfg.MaxAge > 0 {
		return 0
	}
	age, _ := time.ParseDuration(cfg.Metadata[heldAgeMetadataKey]) // A missing entry gives 0.
	return age
}

// Hold makes the configuration of a log held. It keeps the other limits, which an operator of external NATS may have
// edited. It ignores other streams.
func (m *Manager) Hold(cfg *jetstream.StreamConfig) {
	if s := m.ownStream(cfg.Name); s != nil && s.isLog() {
		s.hold(cfg)
	}
}

func (s *topicStream) hold(cfg *jetstream.StreamConfig) {
	cfg.Discard = jetstream.DiscardNew
	if cfg.MaxAge == defaultMaxAge && s.cfg.Store.MaxAge != defaultMaxAge {
		cfg.MaxAge = 0
		cfg.Metadata[heldAgeMetadataKey] = defaultMaxAge.String()
	}
}

// holdIfNeeded applies hold to a log that has durable subscriptions or is held already. It ignores other streams.
func (s *topicStream) holdIfNeeded(ctx context.Context, cfg *jetstream.StreamConfig) (err error) {
	if !s.isLog() || !IsOwnStream(cfg) {
		return nil
	}
	isNeeded := isHeld(cfg)
	if !isNeeded {
		isNeeded, err = s.hasDurables(ctx)
	}
	if isNeeded {
		s.hold(cfg)
	}
	return err
}

// releaseIfUnneeded undoes hold unless the log has durable subscriptions.
func (s *topicStream) releaseIfUnneeded(ctx context.Context, cfg *jetstream.StreamConfig) error {
	if hasDurables, err := s.hasDurables(ctx); err != nil || hasDurables {
		return err
	}
	cfg.Discard = jetstream.DiscardOld
	cfg.MaxAge += heldAge(cfg)
	delete(cfg.Metadata, heldAgeMetadataKey)
	return nil
}

func (s *topicStream) hasDurables(ctx context.Context) (bool, error) {
	names, err := s.cfg.Broker.ConsumerNames(ctx, s.name)
	return slices.ContainsFunc(names, isDurableConsumer), err
}

func isDurableConsumer(name string) bool { return strings.HasPrefix(name, ConsumerPrefix) }

// ensureHeld holds a log after it has got a durable subscription. It always takes the stream's lock, so that a release
// cannot overtake it. It does not retry.
func (s *topicStream) ensureHeld(ctx context.Context) error {
	info, err := s.cfg.Streams.StreamInfo(ctx, s.name)
	if err != nil {
		return err
	}
	if !isHeld(&info.Config) && freeBytes(info) < reserveBytes(info) && !s.trimmer.isPaused.Load() {
		// The full log would reject native publishers at once. If this fails, the next round makes the room.
		_ = s.trimmer.makeRoom(ctx, time.Now(), waiting, 0)
	}
	if err := s.reconfigure(ctx, s.holdIfNeeded); err != nil || isHeld(&info.Config) {
		return err
	}
	return s.cfg.Broker.ControlConn.Publish(topicsChangedSubject, nil)
}

// ReloadLogs reads the logs that a restore has created, so that they are trimmed even if only native clients use them.
func (m *Manager) ReloadLogs(ctx context.Context) (err error) {
	if m.cfg.Broker.IsShared() {
		return nil // watchRetention finds them.
	}
	for _, s := range []*topicStream{m.storeStream, m.configuredTopicsStream} {
		if _, infoErr := s.currentInfo(ctx); !isNotFound(infoErr) {
			err = errors.Join(err, infoErr)
		}
	}
	return err
}

// watchRetention polls a log until the node stops. It releases the log after its last durable subscription has gone,
// and holds it if the node that created the first one has failed to do so.
func (s *topicStream) watchRetention() {
	neededAt := time.Now()
	for range stream.Ticks(s.cfg.Streams.Lifetime(), s.cfg.CheckInterval) {
		if s.lastInfo.Load() == nil && !s.cfg.Broker.IsShared() {
			continue // The stream is not in use.
		}
		ctx, cancel := s.cfg.Streams.WithTimeout(stream.APITimeout)
		isUnneeded, err := s.checkRetention(ctx, time.Since(neededAt) > releaseDelay)
		cancel()
		if !isUnneeded {
			neededAt = time.Now()
		}
		if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) {
			s.cfg.Logger.Debug("failed to check the retention of stored topics", "stream", s.name, "err", err)
		}
	}
}

// checkRetention reads the stream's state, and holds or releases a log. It reports whether the log was held without
// need.
func (s *topicStream) checkRetention(ctx context.Context, mayRelease bool) (isUnneeded bool, _ error) {
	info, err := s.currentInfo(ctx)
	if err != nil || !s.isLog() || !IsOwnStream(&info.Config) || info.State.Consumers == 0 && !isHeld(&info.Config) {
		return false, err
	}
	switch hasDurables, err := s.hasDurables(ctx); {
	case err != nil:
		return false, err
	case hasDurables:
		return false, s.reconfigureIfChanged(ctx, info, s.holdIfNeeded)
	case mayRelease && isHeld(&info.Config):
		return true, s.reconfigure(ctx, s.releaseIfUnneeded)
	}
	return isHeld(&info.Config), nil
}
