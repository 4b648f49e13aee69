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

// queueOptions reads what a SUBSCRIBE asks of its queue. Exclusive and prioritised are settings of the queue: a client can
// only agree with them.
func (c *Conn) queueOptions(f *frame.Frame, route router.Route, set config.QueueSetting) (o bridge.QueueOptions, err error) {
	if route.Bound != nil {
		return o, headers.CheckSupported(f, headers.SubscribeBoundQueue)
	}
	if o.Expires, err = c.expires(f, route.Channel); err != nil {
		return o, err
	}
	exclusive, err := headers.Bool(f, "activemq.exclusive")
	if err != nil {
		return o, err
	}
	if exclusive && !set.Exclusive {
		return o, clienterr.Newf("header activemq.exclusive on SUBSCRIBE is not supported; set exclusive for the queue in queues.settings")
	}
	o.Priority, err = headers.ConsumerPriority(f, set.Prioritized)
	return o, err
}

// expires is after what time without consumer a SUBSCRIBE wants its queue deleted; 0: nothing is asked for.
func (c *Conn) expires(f *frame.Frame, channel string) (time.Duration, error) {
	expires, asked, err := headers.Milliseconds(f, "x-expires", time.Millisecond, math.MaxInt64)
	if err != nil {
		return 0, err
	}
	auto, err := headers.Bool(f, "auto-delete")
	if err != nil {
		return 0, err
	}
	if c.env.DeclaredQueues[channel] {
		switch {
		case auto:
			return 0, clienterr.Newf("header auto-delete on SUBSCRIBE is not supported; queues.declare keeps this queue")
		case asked:
			return 0, clienterr.Newf("header x-expires on SUBSCRIBE is not supported; queues.declare keeps this queue")
		}
		return 0, nil
	}
	if auto || resolve.IsAutoDelete(&c.env.Queues, channel) {
		if !asked || expires > resolve.AutoDeleteDelay {
			expires = resolve.AutoDeleteDelay
		}
	}
	return expires, nil
}
