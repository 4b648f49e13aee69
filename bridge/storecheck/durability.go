package storecheck

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/connector/safetext"
	"github.com/natstomp/natstomp/router"
)

// updateTimeout limits the requests that add replicas to one stream.
const updateTimeout = 5 * time.Second

// errQueueLocked means that a node has locked a queue in order to delete it.
var errQueueLocked = errors.New("the queue is being deleted")

// checkDurability adds replicas to each of natstomp's streams that has fewer than CONNECTED announces. It reports the
// streams that still store their messages less safely than announced.
func (c *Checker) checkDurability(ctx context.Context, streams []*jetstream.StreamInfo) error {
	if err := c.cfg.Broker.UpdateReplicas(ctx); err != nil {
		c.cfg.Logger.Debug("failed to find out whether NATS can hold more replicas", "err", err)
	}
	want, texts := c.cfg.Broker.Replicas(), map[string]string{}
	var timeoutErr error // After a timeout, the remaining streams wait for the next check.
	for _, info := range streams {
		name, replicas := info.Config.Name, info.Config.Replicas
		_, hasRole := bridge.RoleOfStream(&info.Config)
		switch {
		case hasInternalName(name) && info.Config.Storage == jetstream.MemoryStorage:
			// The stream holds no messages of clients.
		case info.Config.Storage == jetstream.MemoryStorage && c.cfg.Broker.Storage() == jetstream.FileStorage:
			texts[name] = fmt.Sprintf("stream %s is kept in memory, but clients are told the durability %s; "+
				"consume its messages, which would be lost, and then recreate the stream with file storage", name, c.cfg.Broker.Durability())
		case replicas >= want:
		case !hasRole && !hasInternalName(name) && !isSessionStream(&info.Config):
			texts[name] = fmt.Sprintf("stream %s has %d of %d replicas, and natstomp does not manage it; run: nats stream edit --replicas %[3]d %[4]s",
				name, replicas, want, safetext.QuoteArguments(name))
		default:
			err := timeoutErr
			if err == nil {
				err = c.addReplicas(ctx, info, want)
			}
			if errors.Is(err, context.DeadlineExceeded) {
				timeoutErr = err
			}
			if err != nil && !errors.Is(err, jetstream.ErrStreamNotFound) && !errors.Is(err, errQueueLocked) {
				texts[name] = fmt.Sprintf("stream %s has %d of %d replicas, and adding replicas failed (%v); "+
					"check that %[3]d %[5]s are running and have room, or lower nats.replicas", name, replicas, want, err, c.serverNoun())
			}
		}
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err()
	}
	c.warnings.Replace(warning.WeakDurability, texts)
	return nil
}

// addReplicas raises the replica count of one of natstomp's streams to want. The stream's consumers follow by
// themselves.
func (c *Checker) addReplicas(ctx context.Context, listed *jetstream.StreamInfo, want int) error {
	ctx, cancel := context.WithTimeout(ctx, updateTimeout)
	defer cancel()
	name := listed.Config.Name
	role, hasRole := bridge.RoleOfStream(&listed.Config)
	previous := want
	_, err := c.cfg.Bridge.StoredTopics.UpdateStream(ctx, name, func(info *jetstream.StreamInfo, cfg *jetstream.StreamConfig) error {
		previous, cfg.Replicas = cfg.Replicas, max(cfg.Replicas, want)
		if previous < want && hasRole && role.Pattern == router.Queues {
			return c.checkNotBeingDeleted(ctx, info)
		}
		return nil
	})
	if err == nil && previous < want {
		c.cfg.Logger.Info("added replicas to a stream", "stream", name, "from", previous, "to", want)
	}
	return err
}

// checkNotBeingDeleted returns errQueueLocked if a node is deleting the queue. That node replaces the queue's
// consumer with a temporary one, and then removes the queue's subject from the stream. An update at that time could put
// the subject back, and the stream would accept messages just before it is deleted.
func (c *Checker) checkNotBeingDeleted(ctx context.Context, info *jetstream.StreamInfo) error {
	var consumers struct {
		broker.APIResponse
		Names []string `json:"consumers"`
	}
	if err := c.cfg.Broker.CallAPI(ctx, "CONSUMER.NAMES."+info.Config.Name, nil, &consumers); err != nil {
		return err
	}
	if len(consumers.Names) > 0 && !slices.Contains(consumers.Names, stream.DurableName) {
		return errQueueLocked
	}
	return nil
}
