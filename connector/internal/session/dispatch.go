package session

import (
	"time"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/traffic"
)

// handle does what a frame asks for. An error ends the session.
func (c *Conn) handle(f *frame.Frame) error {
	connect := f.Command == frame.Connect || f.Command == frame.Stomp
	switch {
	case !c.connected && connect:
		return c.connect(f)
	case !c.connected:
		return clienterr.Newf("%s before CONNECT, the first frame must be CONNECT or STOMP", f.Command)
	case connect:
		return clienterr.Newf("second %s on one connection", f.Command)
	}
	if c.via != traffic.Local {
		if err := c.rate.count(c.env.Limits.FramesPerSecond); err != nil {
			return err
		}
	}
	if err := c.checkIDs(f); err != nil {
		return err
	}
	switch f.Command {
	case frame.Send:
		if c.env.Tracer != nil {
			return c.sendTraced(f)
		}
		return c.send(f)
	case frame.Subscribe:
		return c.subscribe(f)
	case frame.Unsubscribe:
		return c.unsubscribe(f)
	case frame.Ack, frame.Nack:
		return c.acknowledge(f)
	case frame.Begin:
		return c.begin(f)
	case frame.Commit:
		return c.commit(f)
	case frame.Abort:
		return c.rollback(f)
	case frame.Disconnect:
		return errDisconnect
	}
	return clienterr.Newf("%s is a server's frame", f.Command)
}

// checkIDs holds ids and receipts to limits.id, and to what the version can echo.
func (c *Conn) checkIDs(f *frame.Frame) error {
	most := c.env.Limits.ID
	for _, h := range f.Headers {
		switch string(h.Name) {
		case "id", "receipt", "transaction", "message-id", "subscription", "ack":
		default:
			continue
		}
		if most > 0 && len(h.Value) > most {
			return clienterr.Newf("header %s too long, limits.id is %d (got %d)", h.Name, most, len(h.Value))
		}
		if !frame.Representable(c.version, h.Name, h.Value) {
			return clienterr.Newf("header %s holds what STOMP %s cannot represent", h.Name, c.version)
		}
	}
	return nil
}

// frameRate counts frames per second.
type frameRate struct {
	second int64
	frames int
}

func (r *frameRate) count(limit int) error {
	if limit == 0 {
		return nil
	}
	if now := time.Now().Unix(); now != r.second {
		r.second, r.frames = now, 0
	}
	if r.frames++; r.frames > limit {
		return clienterr.Newf("too many frames, limits.frames_per_second is %d", limit)
	}
	return nil
}
