package session

import (
	"math"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/router"
)

// parseQueueOptions parses the queue options of a SUBSCRIBE.
func (c *Conn) parseQueueOptions(f *frame.Frame, route router.Route,
	setting config.QueueSetting,
) (options bridge.QueueOptions, err error) {
	if route.Binding != nil {
		return options, nil
	}
	if options.IdleExpiry, err = c.parseQueueExpiry(f, route.Channel); err != nil {
		return options, err
	}
	options.Priority, err = headers.ConsumerPriority(f, &setting, c.warnAboutHeader(f))
	return options, err
}

// parseQueueExpiry returns how long the queue may be without consumers before it is deleted, according to x-expires,
// auto-delete and the configuration. It returns 0 if no expiry was requested.
func (c *Conn) parseQueueExpiry(f *frame.Frame, channel string) (time.Duration, error) {
	idleExpiry, hasExpires, err := headers.Milliseconds(f, "x-expires", time.Millisecond, math.MaxInt64)
	if err != nil {
		return 0, err
	}
	autoDelete, err := headers.Bool(f, "auto-delete")
	if err != nil {
		return 0, err
	}
	if c.env.DeclaredQueues[channel] {
		switch {
		case autoDelete:
			return 0, clienterr.Newf("header auto-delete on SUBSCRIBE is not supported; queues listed in queues.declare are never deleted automatically")
		case hasExpires:
			return 0, clienterr.Newf("header x-expires on SUBSCRIBE is not supported; queues listed in queues.declare are never deleted automatically")
		}
		return 0, nil
	}
	if autoDelete || resolve.IsAutoDelete(&c.env.Queues, channel) {
		if !hasExpires || idleExpiry > resolve.AutoDeleteDelay {
			idleExpiry = resolve.AutoDeleteDelay
		}
	}
	return idleExpiry, nil
}
