package session

import (
	"strconv"
	"time"

	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/loglimit"
	"github.com/natstomp/natstomp/connector/internal/traffic"
)

// connect is the handshake. The order is DESIGN section 6's: version, NATS, connection limit, authentication and that user's
// connection limit, session id, heart-beat, CONNECTED.
func (c *Conn) connect(f *frame.Frame) error {
	accept, _ := f.Lookup("accept-version")
	version, ok := frame.Negotiate(string(accept))
	if !ok {
		ours := "1.0,1.1,1.2"
		return clienterr.WithHeader(clienterr.Newf("no common STOMP version, the server speaks %s", ours), "version", ours)
	}
	if err := c.env.CheckAvailable(); err != nil {
		return err
	}
	if c.refused {
		return errConnectionLimit
	}
	if err := c.login(f); err != nil {
		return err
	}
	if err := c.owner.AcquireUserSlot(c, c.User().Name); err != nil {
		return err
	}
	login, _ := f.Lookup("login")
	wish, _ := f.Lookup("heart-beat")
	return c.open(version, frame.ParseHeartbeat(string(wish)), string(login))
}

// open sets the session up and answers CONNECTED.
func (c *Conn) open(version frame.Version, wish frame.Heartbeat, login string) error {
	limits := &c.env.Limits
	c.dec.SetVersion(version)
	c.setLimits()
	c.read.Deadline = time.Time{}
	var beat, want time.Duration // of the server, and of the client
	if version > frame.V10 {
		beat, want = interval(wish.In, limits.Heartbeat), interval(wish.Out, limits.Heartbeat)
	}
	c.read.IdleTimeout = 2 * want
	c.mu.Lock()
	if c.failed.Load() { // The login has ended before it was answered.
		c.mu.Unlock()
		return errFailed
	}
	c.connected = true
	c.session, c.identity = c.who.Session(), c.who.Name
	c.version = version
	if c.who.Source != auth.Claimed {
		login = c.who.Name // That of CONNECT may be anything.
	}
	c.shown = identity{session: c.session, login: clienterr.Printable(login), connectedAt: time.Now()}
	c.mu.Unlock()
	if c.via != traffic.Local {
		c.owner.Register(c, c.identity)
	}
	c.connectedNow()
	c.mu.Lock()
	if c.failed.Load() { // The program has ended it, or its time is over.
		c.mu.Unlock()
		return errFailed
	}
	c.beat = beat
	b := append(c.out.Buffer(512), "CONNECTED\nversion:"...)
	b = append(b, version.String()...)
	if version > frame.V10 {
		b = strconv.AppendInt(append(b, "\nheart-beat:"...), beat.Milliseconds(), 10)
		b = strconv.AppendInt(append(b, ','), want.Milliseconds(), 10)
	}
	b = append(b, "\nsession:"+c.session+"\nserver:natstomp/"+c.env.Version...)
	b = append(b, "\ndurability:"+c.env.Backend.Durability()...)
	b = append(b, "\nx-max-body:"+strconv.Itoa(c.maxBody)+"\n"...)
	c.out.Commit(frame.Connected, 1, append(appendMetadata(b, c.metadata), "\n\x00\n"...))
	c.mu.Unlock()
	c.kick()
	c.audit.Info(loglimit.ClientConnected, "session", c.session, "identity", clienterr.Printable(c.identity), "version", version.String(), "transport", c.via.String())
	return nil
}

// interval answers what the client said of one direction, in milliseconds. Where it wants no beats it gets none: some clients
// give up when beats do not come that they have not asked for. The answer is never less than what the client said, so it is
// also the interval that holds (STOMP 1.2, Heart-beating).
func interval(client int, least time.Duration) time.Duration {
	if client == 0 || least == 0 {
		return 0
	}
	return max(time.Duration(client)*time.Millisecond, least)
}
