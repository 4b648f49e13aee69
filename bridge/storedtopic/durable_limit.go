package storedtopic

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/bridge/stream"
)

// durableCreation is a durable subscription that this node is creating.
type durableCreation struct{ stream, consumer, owner string }

// durableCreations holds this node's creations in flight. They count towards their owners' shares before NATS lists
// them. Creations in flight on other nodes do not count.
type durableCreations struct {
	mu       sync.Mutex
	inFlight []*durableCreation // guarded by mu
}

// add adds c, and returns the consumer names of the earlier creations for the same stream and owner. A creation that is
// retried keeps its place. It would otherwise count the later creations, which fail because they have counted it.
func (d *durableCreations) add(c *durableCreation) (earlier []string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, other := range d.inFlight {
		if other == c {
			return earlier
		}
		if other.stream == c.stream && other.owner == c.owner {
			earlier = append(earlier, other.consumer)
		}
	}
	d.inFlight = append(d.inFlight, c)
	return earlier
}

func (d *durableCreations) remove(c *durableCreation) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.inFlight = slices.DeleteFunc(d.inFlight, func(other *durableCreation) bool { return other == c })
}

// checkDurableLimits returns share.ErrDurables or ErrDurableLimit if there is no room for c. It adds c to
// m.durableCreations, from which the caller must remove it after its last attempt.
func (m *Manager) checkDurableLimits(ctx context.Context, c *durableCreation) error {
	limit, limitErr := m.cfg.MaxDurables, ErrDurableLimit
	if fitCount := m.cfg.maxCheckpoints(); stream.IsLower(int64(fitCount), int64(limit)) {
		limit, limitErr = fitCount, ErrCheckpointLimit
	}
	if limit == 0 {
		return nil
	}
	earlier := m.durableCreations.add(c)
	names, err := m.cfg.Broker.ConsumerNames(ctx, c.stream)
	if err != nil {
		return err
	}
	names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasPrefix(name, ConsumerPrefix) })
	// Reading the owners is slow, and is needed only if all subscriptions together would fill the share.
	if maxOwned := share.Limit(c.owner, limit, m.cfg.UserShare); maxOwned > 0 && len(names)+len(earlier) >= maxOwned {
		owned := earlier
		err := m.cfg.Broker.ForEachConsumer(ctx, c.stream, func(info *jetstream.ConsumerInfo) {
			if share.Owner(info.Config.Metadata) == c.owner {
				owned = append(owned, info.Name)
			}
		})
		if err != nil {
			return err
		}
		owned = slices.DeleteFunc(owned, func(name string) bool { return name == c.consumer })
		if slices.Sort(owned); len(slices.Compact(owned)) >= maxOwned {
			return share.ErrDurables
		}
	}
	if len(names) >= limit {
		return fmt.Errorf("%w (the limit is %d)", limitErr, limit)
	}
	return nil
}
