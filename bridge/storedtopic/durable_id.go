package storedtopic

import (
	"fmt"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// DurableNaming says how a client names a durable subscription. Each value has its own set of names.
type DurableNaming string

const (
	// NamedBySubscriptionName is the naming of ActiveMQ and Artemis: a client id and a subscription name.
	NamedBySubscriptionName DurableNaming = ""
	// NamedByID is the default naming of RabbitMQ: the destination and the id header.
	NamedByID DurableNaming = "id"
	// NamedByQueueName is the naming of RabbitMQ for a client that sends x-queue-name.
	NamedByQueueName DurableNaming = "x-queue-name"
)

// DurableID identifies a durable subscription. With NamedByID, the subscription's route is also part of its name.
type DurableID struct {
	// Identity is the user who can attach to the subscription.
	Identity string
	// Host is the virtual host in which the name applies.
	Host router.Host
	// ClientID separates the subscriptions of one user's applications. It may be empty.
	ClientID string
	// Name is the name that the client chose.
	Name   string
	Naming DurableNaming
	// IsVirtualTopicQueue is true if the subscription implements a consumer queue of an ActiveMQ-style virtual topic.
	// Such a subscription has no Identity, and Name is the queue's channel.
	IsVirtualTopicQueue bool

	// The remaining fields do not distinguish subscriptions. Only SubscribeDurable uses them.

	// Owner is the user whose share a new subscription counts towards (see package share), or empty.
	Owner string
	// Expires is how long a new subscription may have no subscriber before NATS deletes it. 0 means no limit.
	Expires time.Duration
}

// consumerPrefix returns the part of the consumer's name that does not depend on the route. The hashed text starts
// differently in each case, so a client cannot choose a name that collides with another subscription.
func (id DurableID) consumerPrefix() string {
	if id.IsVirtualTopicQueue {
		return VirtualQueueConsumer(id.Name)
	}
	return ConsumerPrefix + stream.NameHash(fmt.Sprintf("%s%q%q%q%q", id.Host, id.Naming, id.Identity, id.ClientID, id.Name))
}

// consumerName returns the name of the JetStream consumer of a subscription to route.
func (id DurableID) consumerName(route router.Route) string {
	if id.Naming != NamedByID {
		return id.consumerPrefix()
	}
	return id.consumerPrefix() + "_" + stream.NameHash(fmt.Sprintf("%q%q%q", route.Prefix(), route.Channel, route.Filter))
}

// hasDestination reports whether the consumer of a durable subscription was created for route.
func hasDestination(cfg jetstream.ConsumerConfig, route router.Route) bool {
	return stream.Filters(cfg)[0] == subjectFilter(route) && cfg.Metadata[routingPatternKey] == route.Filter
}

// hasChangedSubject reports whether the consumer was created for the channel of route, when that had another subject.
func hasChangedSubject(cfg jetstream.ConsumerConfig, route router.Route) bool {
	return cfg.Metadata[channelKey] == route.Channel && stream.Filters(cfg)[0] != subjectFilter(route)
}
