package connector

import (
	"slices"

	"github.com/cenkalti/backoff/v5"

	"context"
	"errors"
	"fmt"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/nodes"
	"github.com/natstomp/natstomp/bridge/redo"
	"github.com/natstomp/natstomp/bridge/user"
	"github.com/natstomp/natstomp/connector/internal/backend"
	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/router"
)

const (
	// joinTimeout bounds one attempt to find out what an external NATS offers.
	joinTimeout = 10 * time.Second
	// againLeast and againMost bound the pause between two attempts of keepTrying.
	againLeast = 100 * time.Millisecond
	againMost  = 2 * time.Second
	// giveUpAfter is how long a stop waits for a NATS that does not answer.
	giveUpAfter = 4 * time.Second
	// natsHeaders is the part of NATS's max_payload that is left for the headers of a message.
	natsHeaders = 16 << 10
)

func (s *Server) mode() string {
	if s.broker.External() {
		return "external"
	}
	return "embedded"
}

// join finds out what NATS offers and makes the declared queues. An external NATS may be down: then it goes on trying in
// the background while life lasts, and clients are told so meanwhile.
func (s *Server) join(ctx, life context.Context) error {
	var declared []router.Route
	for _, name := range s.cfg.Queues.Declare {
		route, err := resolve.DeclaredRoute(s.env.Router, name)
		if err != nil {
			return err
		}
		declared = append(declared, route)
	}
	s.broker.OnReconnect(func(r broker.Role) {
		s.measure()
		s.bridge.Streams.NotifyReconnect(r == broker.ControlRole)
		if r == broker.ControlRole {
			s.nodes.Announce()
		}
	})
	s.measure()
	err := s.joinOnce(ctx, declared)
	if err == nil || !s.broker.External() {
		return err
	}
	s.wg.Go(func() {
		s.keepTrying(life, "NATS cannot be used yet, trying on", func() error { return s.joinOnce(life, declared) })
		if life.Err() == nil {
			s.log.Info("NATS can be used", "server", s.broker.ServerName(), "durability", s.broker.Durability())
		}
	})
	return nil
}

func (s *Server) joinOnce(ctx context.Context, declared []router.Route) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	if err := s.broker.ProbeJetStream(ctx); err != nil {
		return err
	}
	s.measure()
	if err := s.bridge.InitExternal(ctx); err != nil {
		return err
	}
	if err := s.bridge.WarnOfOverlaps(ctx); err != nil {
		return err
	}
	for _, route := range declared {
		if err := s.bridge.EnsureQueue(route, false); err != nil {
			return fmt.Errorf("queues.declare: %w", err)
		}
	}
	s.joined.Store(true)
	return nil
}

// giveUpNATS ends all waiting for a NATS that is away, at a stop: at once where that is known. The caller stops the
// timer.
func (s *Server) giveUpNATS() *time.Timer {
	if !s.broker.External() {
		return time.NewTimer(0)
	}
	after := giveUpAfter
	if s.broker.Ready() != nil {
		after = 0
	}
	return time.AfterFunc(after, s.bridge.Streams.Abandon)
}

// measure holds bodies to what NATS takes.
func (s *Server) measure() {
	most := int64(s.cfg.Limits.Body)
	if payload := s.broker.Data.MaxPayload(); s.broker.External() && payload > 0 {
		most = min(most, max(payload-natsHeaders, payload/2))
	}
	s.env.MaxBody.Store(most)
}

// keepTrying calls try until it succeeds or ctx is done, with growing pauses. It logs an error with the given message
// whenever the error differs from the previous one.
func (s *Server) keepTrying(ctx context.Context, message string, try func() error) {
	lastLogged := ""
	_, _ = backoff.Retry(ctx, func() (struct{}, error) { return struct{}{}, try() }, // It fails only if ctx is done.
		backoff.WithBackOff(&backoff.ExponentialBackOff{InitialInterval: againLeast, Multiplier: 2, MaxInterval: againMost}),
		backoff.WithMaxElapsedTime(0),
		backoff.WithNotify(func(err error, _ time.Duration) {
			if text := err.Error(); text != lastLogged {
				lastLogged = text
				s.log.Warn(message, "err", err)
			}
		}))
}

// mayKeep returns what says whether a durable subscription may have NATS keep a subject (destinations.durable_topics).
func (s *Server) mayKeep() func(subject string) bool {
	topics := resolve.TopicSubjects(s.env.Router, s.cfg.Destinations.DurableTopics)
	return func(subject string) bool {
		if len(topics) == 0 {
			return !s.broker.External()
		}
		return slices.ContainsFunc(topics, func(topic string) bool { return router.Covers(topic, subject) })
	}
}

// announce has NATS's own tools show this node.
func (s *Server) announce() {
	about := map[string]string{"stomp": "1.0,1.1,1.2", "durability": s.broker.Durability()}
	for _, l := range s.Status().Listeners {
		about[l.Name] = l.Address
	}
	if err := s.nodes.Register(s.cfg.Version, about); err != nil {
		s.log.Warn("nats micro does not show this node", "err", err)
	}
}

func (s *Server) startBridge(ctx, life context.Context) error {
	b, err := broker.Start(ctx, s.cfg.NATS, broker.Options{
		Logger:     s.log,
		MaxPayload: int(s.cfg.Limits.Body) + headerRoom,
	})
	if err != nil {
		return err
	}
	s.broker = b
	marks, err := b.LoadWatermarks()
	if err != nil {
		return errors.Join(err, b.Stop(leastStop, marks))
	}
	s.bridge = bridge.New(bridge.Config{
		Broker:         b,
		Router:         s.env.Router,
		Logger:         s.log,
		Audit:          s.audit,
		PublishTimeout: s.cfg.NATS.PublishTimeout,
		RequestTimeout: s.cfg.RPC.Timeout,
		Queues: bridge.QueueConfig{
			MaxQueues:     s.cfg.Limits.Queues,
			Settings:      resolve.BridgeQueueSettings(&s.cfg.Queues, s.env.DeclaredQueues, s.cfg.NATS.External()),
			DedupWindow:   s.cfg.Queues.DedupWindow,
			Watermarks:    marks.Delivered,
			CleanShutdown: marks.Clean,
		},
		Store: bridge.StoreConfig{
			MaxAge:       s.cfg.Store.MaxAge,
			MaxBytes:     int64(s.cfg.Store.MaxBytes),
			Subjects:     s.cfg.Destinations.Subjects.Store + ">",
			Topics:       resolve.TopicSubjects(s.env.Router, s.cfg.Destinations.StoredTopics),
			AllowDurable: s.mayKeep(),
			MaxDurables:  s.cfg.Limits.Durables,
		},
	})
	s.redo = redo.New(redo.Config{Broker: b, Bridge: s.bridge, Router: s.env.Router, Logger: s.log, CleanStart: marks.Clean, Timeout: s.cfg.NATS.PublishTimeout})
	s.env.Backend = backend.New(s.bridge, s.redo, b)
	s.nodes = nodes.New(b.Control, s.log, s.operator.NodeHandlers())
	err = s.operator.Attach(b, s.bridge, s.redo, s.nodes)
	if err == nil {
		err = s.bridge.Start(ctx)
	}
	s.relay = user.New(user.Config{
		Conn: b.Data, Router: s.env.Router, Logger: s.log, ExposeReply: s.bridge.RPC.ExposeReply,
		Deliver: func(m *user.Message) { s.sessions.DeliverToUser(m) },
	})
	if err == nil {
		err = errors.Join(s.nodes.Start(), s.relay.Start())
	}
	if err == nil {
		err = s.redo.Start(ctx)
	}
	if err == nil {
		err = s.join(ctx, life)
	}
	if err != nil {
		return errors.Join(err, s.stopBridge(ctx))
	}
	return nil
}

// stopBridge stops NATS and saves the marks, which are worth their time even when ctx has ended. NATS has all the time that
// is left: what it cannot save makes the stop unclean.
func (s *Server) stopBridge(ctx context.Context) error {
	brief, cancel := context.WithTimeout(context.WithoutCancel(ctx), leastStop)
	defer cancel()
	s.nodes.Stop()
	s.redo.Stop()
	marks, limit := s.bridge.Stop(brief), leastStop
	if end, ok := ctx.Deadline(); ok {
		limit = max(limit, time.Until(end)-spareStop)
	}
	return s.broker.Stop(limit, broker.DeliveryWatermarks{Clean: true, Delivered: marks})
}

const (
	// leastStop is what a stop of NATS may take however much time is left.
	leastStop = 5 * time.Second
	// spareStop is what it leaves of that time for the end of the process.
	spareStop = 500 * time.Millisecond
)

// headerRoom is what a message may have beside its body: NATS headers and the protocol's own.
const headerRoom = 1 << 20
