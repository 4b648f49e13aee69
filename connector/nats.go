package connector

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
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
		route, err := resolve.DeclaredRoute(s.router, name)
		if err != nil {
			return err
		}
		declared = append(declared, route)
	}
	s.broker.OnLink(func(r broker.Role) {
		s.measure()
		s.bridge.Streams.LinkUp(r == broker.ControlRole)
		if r == broker.ControlRole {
			s.nodes.LinkUp()
		}
	})
	s.measure()
	err := s.joinOnce(ctx, declared)
	if err == nil || !s.broker.External() {
		return err
	}
	s.wg.Go(func() {
		s.keepTrying(life, "NATS cannot be used yet, trying on", err, func() error { return s.joinOnce(life, declared) })
		if life.Err() == nil {
			s.log.Info("NATS can be used", "server", s.broker.ServerName(), "durability", s.broker.Durability())
		}
	})
	return nil
}

// keepTrying tries something that has failed until it succeeds or ctx ends. Each reason is logged when it is new.
func (s *Server) keepTrying(ctx context.Context, message string, err error, try func() error) {
	said := ""
	for pause := againLeast; err != nil && ctx.Err() == nil; pause = min(2*pause, againMost) {
		if text := err.Error(); text != said {
			said = text
			s.log.Warn(message, "err", err)
		}
		select {
		case <-time.After(pause):
			err = try()
		case <-ctx.Done():
		}
	}
}

func (s *Server) joinOnce(ctx context.Context, declared []router.Route) error {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	if err := s.broker.Join(ctx); err != nil {
		return err
	}
	s.measure()
	if err := s.bridge.Join(ctx); err != nil {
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
	s.maxBody.Store(most)
}

// setLimits holds the frames of a connected client to the limits.
func (c *conn) setLimits() {
	l := &c.srv.cfg.Limits
	c.maxBody = int(c.srv.maxBody.Load())
	c.dec.SetLimits(frame.Limits{
		Headers: l.Headers, HeaderLine: int(l.HeaderLine), HeaderBytes: int(l.HeaderBytes), Body: c.maxBody,
	})
}

// explainLimit names the limit that was passed where that is not the one of the configuration with the decoder's name: for
// the lines of a CONNECT, and where NATS takes less.
func (c *conn) explainLimit(err error) error {
	var limit *frame.LimitError
	if !errors.As(err, &limit) {
		return err
	}
	switch {
	case limit.Name == "header_line" && !c.connected:
		handshake := *limit
		handshake.Name = "passcode"
		return &handshake
	case limit.Name == "body" && limit.Max < int(c.srv.cfg.Limits.Body):
		return clienterr.Newf("body too large, the NATS server takes no more than %d (max_payload, less room for headers)", limit.Max)
	}
	return err
}
