package connector

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/traffic"
)

const (
	// keepAlive finds peers that vanished: idle and interval of TCP's probes, 3 of them (DESIGN section 3).
	keepAlive = 15 * time.Second
	// refusedRoom is how many connections above the limit are held to be told so; more are closed at once.
	refusedRoom = 256
	// acceptPause is the pause after a failed accept, such as for want of descriptors.
	acceptPause = 50 * time.Millisecond
)

// accept serves the clients of one listener until it is closed.
func (s *Server) accept(l net.Listener) {
	for {
		nc, err := l.Accept()
		switch {
		case errors.Is(err, net.ErrClosed):
			return
		case err != nil:
			s.logLimiter.Logger(s.log, netip.Addr{}).Error("accept failed", "err", err)
			time.Sleep(acceptPause)
			continue
		}
		s.admit(nc, handshake{})
	}
}

// admit starts the session of a new socket. The slot below limits.connections is taken here; who gets none is told so
// at the handshake. nil: the socket is closed instead.
func (s *Server) admit(nc net.Conn, h handshake) *conn {
	raw := nc
	for over, ok := raw.(interface{ NetConn() net.Conn }); ok; over, ok = raw.(interface{ NetConn() net.Conn }) {
		raw = over.NetConn()
	}
	if tcp, ok := raw.(*net.TCPConn); ok {
		_ = tcp.SetKeepAliveConfig(net.KeepAliveConfig{ // A socket that is gone shows at the first read.
			Enable: true, Idle: keepAlive, Interval: keepAlive, Count: 3,
		})
	}
	s.mu.Lock()
	c, why := s.enter(nc, h)
	s.mu.Unlock()
	if c == nil {
		s.turnedAway[why].Add(1)
		_ = nc.Close() // Nobody was promised anything.
		return nil
	}
	s.wg.Go(func() {
		defer s.forget(c)
		c.serve()
	})
	return c
}

// enter makes the session of a new socket and gives it a slot, or tells why there is none for it. s.mu is held.
func (s *Server) enter(nc net.Conn, h handshake) (*conn, rejection) {
	local := traffic.TransportOf(nc) == traffic.Local // Needs no slot.
	limit := s.cfg.Limits.Connections
	refused := !local && limit > 0 && s.taken >= limit
	switch {
	case s.stopping.Load(), !local && s.draining.Load():
		return nil, rejectedStopping
	case refused && len(s.conns)-s.taken-s.locals >= refusedRoom:
		return nil, rejectedFlood
	}
	c := newConn(s, nc, h, refused)
	s.conns[c] = struct{}{}
	s.accepted[c.via]++
	switch {
	case local:
		s.locals++
	case refused:
		s.turnedAway[rejectedLimit].Add(1)
	default:
		s.taken++
	}
	return c, 0
}

func (s *Server) forget(c *conn) {
	s.freeSlot(c)
	s.mu.Lock()
	delete(s.conns, c)
	s.past.Add(&c.traffic, c.via)
	if c.via == traffic.Local {
		s.locals--
	}
	s.mu.Unlock()
	s.metrics.Ended(time.Since(c.began))
	close(c.ended)
}

// seat gives a session that has an identity one of that user's connections.
func (s *Server) seat(c *conn) error {
	limit := s.cfg.Limits.ConnectionsPerUser
	c.mu.Lock()
	user := c.who.Name
	c.mu.Unlock()
	if limit == 0 || user == "" || c.via == traffic.Local {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.users[user] >= limit {
		return clienterr.New("connection_limit", fmt.Sprintf("connection limit reached for this user, limits.connections_per_user is %d", limit))
	}
	s.users[user]++
	c.user = user
	return nil
}

// unseat takes back what seat gave, once.
func (s *Server) unseat(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.user == "" {
		return
	}
	if s.users[c.user]--; s.users[c.user] == 0 {
		delete(s.users, c.user)
	}
}

// freeSlot gives back the slot of a session that only waits for its peer to close.
func (s *Server) freeSlot(c *conn) {
	s.mu.Lock()
	if !c.refused && c.via != traffic.Local {
		s.taken--
		c.refused = true // It has none any more.
	}
	s.mu.Unlock()
}
