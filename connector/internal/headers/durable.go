package headers

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
)

// The range of x-expires on a durable subscription. A smaller value counts as minDurableExpiry, so that an attached
// subscriber has time to show NATS that the subscription is in use.
const (
	minDurableExpiry = time.Second
	maxDurableExpiry = 100 * 365 * 24 * time.Hour
)

// maxDurableNameBytes limits the names of a durable subscription and its owner together, whatever limits.id is.
// JetStream lists 256 subscriptions in one response, which must not exceed 64 MiB. A byte can take six in JSON.
const maxDurableNameBytes = 16 << 10

// Client describes the connection that names a subscription.
type Client struct {
	Host router.Host
	// UserName is the client's identity. ClientID is the client-id header of its CONNECT, which is not verified.
	UserName, ClientID string
	// IsUnverified is true if authentication is off, so that the client has chosen its UserName too.
	IsUnverified bool
	Version      frame.Version
	// MaxNameBytes limits the name of a subscription and the ClientID. 0 means no limit.
	MaxNameBytes int
}

// hasValue reports whether f has the header with the given value, in any case.
func hasValue(f *frame.Frame, name, value string) bool {
	v, _ := f.Lookup(name)
	return bytes.EqualFold(v, []byte(value))
}

// hasDurableFlag reports whether f has durable:true or its old spelling persistent:true.
func hasDurableFlag(f *frame.Frame) bool {
	return hasValue(f, "durable", "true") || hasValue(f, "persistent", "true")
}

// hasQueueName reports whether f has x-queue-name. As in RabbitMQ, an empty value is no name.
func hasQueueName(f *frame.Frame) bool { return !hasValue(f, "x-queue-name", "") }

// asksForDurableQueue reports whether the RabbitMQ headers of a SUBSCRIBE create a durable subscription, or whether
// those of an UNSUBSCRIBE delete one.
//
// RabbitMQ deletes the queue of a topic subscription with its last consumer, unless the SUBSCRIBE has
// auto-delete:false. In natstomp, durable:true alone keeps the subscription, unless the SUBSCRIBE also has
// auto-delete:true or exclusive:true.
func asksForDurableQueue(f *frame.Frame) bool {
	switch {
	case f.Command == frame.Unsubscribe:
		return hasDurableFlag(f)
	case hasValue(f, "auto-delete", "false"):
		return hasDurableFlag(f) || hasQueueName(f)
	}
	return hasValue(f, "durable", "true") && !hasValue(f, "auto-delete", "true") && !hasValue(f, "exclusive", "true")
}

// ApplyConsumerQueueName returns the consumer queue of a virtual topic if the SUBSCRIBE f binds that queue to its topic
// with x-queue-name. Otherwise it returns destination. Such a client goes on to read the queue by its name, so a
// separate durable subscription would collect messages until the store is full.
func ApplyConsumerQueueName(f *frame.Frame, r *router.Router, destination []byte) []byte {
	if _, _, isNamed := lookup(f, "durable-subscription-name"); isNamed || !hasQueueName(f) || !asksForDurableQueue(f) {
		return destination
	}
	queue := "/queue/" + f.Get("x-queue-name")
	route, err := r.Parse(queue, router.Subscribe)
	topic := route.VirtualTopicChannel()
	if err != nil || route.Wildcard || topic == "" || string(destination) != "/topic/"+topic {
		return destination
	}
	return []byte(queue)
}

// DurableID returns the id of the durable subscription that a SUBSCRIBE or UNSUBSCRIBE names, or nil if it names none.
// It returns an error if the name or the client's id is empty, too long or not UTF-8. See docs/reference/topics.md for
// the rules.
func DurableID(f *frame.Frame, client Client) (*storedtopic.DurableID, error) {
	if _, err := Bool(f, "durable"); err != nil {
		return nil, err
	}
	id := storedtopic.DurableID{Identity: client.UserName, Host: client.Host}
	_, header, isNamed := lookup(f, "durable-subscription-name")
	switch {
	case isNamed:
		// A client-id that equals the identity adds nothing to the name.
		if client.ClientID != client.UserName {
			id.ClientID = client.ClientID
		}
	case !asksForDurableQueue(f):
		// RabbitMQ requires an id with persistent:true. ActiveMQ ignores that header, but requires an id since 1.1.
		if hasValue(f, "persistent", "true") && hasValue(f, "id", "") && client.Version > frame.V10 {
			return nil, clienterr.Newf("header persistent on %s requires an id header", f.Command)
		}
		return nil, nil
	case hasQueueName(f):
		id.Naming, header = storedtopic.NamedByQueueName, "x-queue-name"
	case hasValue(f, "id", ""):
		return nil, clienterr.Newf("header durable on %s requires an id header with the name of the durable subscription", f.Command)
	default:
		id.Naming, header = storedtopic.NamedByID, "id"
	}
	name, _ := f.Lookup(header)
	id.Name = string(name)
	switch limit := client.MaxNameBytes; {
	case id.Name == "":
		return nil, clienterr.Newf("header %s is empty; it must contain the name of the durable subscription", header)
	case limit > 0 && len(id.Name) > limit:
		return nil, clienterr.Newf("header %s too long, limits.id is %d (got %d)", header, limit, len(id.Name))
	case limit > 0 && len(id.ClientID) > limit:
		return nil, clienterr.Newf("header client-id of CONNECT too long for a durable subscription, limits.id is %d (got %d)",
			limit, len(id.ClientID))
	case len(id.Name)+len(id.ClientID)+len(id.Identity) > maxDurableNameBytes:
		return nil, clienterr.Newf("header %s, the client-id and the user name must have at most %d bytes together", header, maxDurableNameBytes)
	case !utf8.ValidString(id.Name):
		return nil, clienterr.Newf("header %s must be valid UTF-8 because it is the name of the durable subscription", header)
	case !utf8.ValidString(id.Identity) || !utf8.ValidString(id.ClientID):
		return nil, clienterr.Newf(
			"header client-id or login of CONNECT must be valid UTF-8 because it identifies the owner of the durable subscription")
	}
	// Without authentication, the dialect decides whether the client-id is the identity. The subscription must be found
	// again after a change of dialect.
	if client.IsUnverified && id.ClientID != "" {
		id.Identity, id.ClientID = id.ClientID, ""
	}
	return &id, nil
}

// MayReplaceDurable reports whether a SUBSCRIBE replaces a durable subscription of the same name that has another
// destination or selector. That is ActiveMQ's rule. It requires a client-id, because without one, the subscription
// could belong to another application of the same user.
func MayReplaceDurable(f *frame.Frame, client Client) bool {
	_, header, _ := lookup(f, "durable-subscription-name")
	return client.ClientID != "" && strings.HasPrefix(header, "activemq.")
}

// DurableExpiry returns how long the durable subscription id may be unused according to x-expires, or 0 if f does not
// have that header. It also warns if x-queue-name has no effect.
func DurableExpiry(f *frame.Frame, id *storedtopic.DurableID, warn WarnFunc) (time.Duration, error) {
	if id.Naming != storedtopic.NamedByQueueName && hasQueueName(f) {
		warn(compat.QueueNameOverridden, []byte("x-queue-name"))
	}
	d, ok, err := Milliseconds(f, "x-expires", time.Millisecond, maxDurableExpiry)
	if !ok {
		return 0, err
	}
	return max(d, minDurableExpiry), nil
}

// NamedQueueNaming is the naming of the durable subscriptions that NamedQueueID returns.
const NamedQueueNaming storedtopic.DurableNaming = "auto-delete"

// NamedQueueID returns the durable subscription that stands for the named RabbitMQ queue of a non-durable subscription
// to a topic, or nil if f names no queue. It returns the errors of GroupName.
func NamedQueueID(f *frame.Frame, client Client, route *router.Route) (*storedtopic.DurableID, error) {
	group, header := privateGroupName(f, client.UserName, route)
	if _, err := GroupName(f, client.UserName, route); err != nil || group == "" {
		return nil, err
	}
	if header != "x-queue-name" {
		header = "id"
	}
	// Unlike a group, a durable subscription has one subject. The text before the hash is only for operators.
	hash := sha256.Sum256([]byte(group + route.Subject))
	name := fmt.Sprintf("%s (%x)", printable(f.Get(header)), hash[:8])
	identity := strings.ToValidUTF8(client.UserName, "?")
	return &storedtopic.DurableID{Identity: identity, Host: client.Host, Name: name, Naming: NamedQueueNaming}, nil
}

// GroupName returns the NATS queue group of a non-durable subscription to a topic, or "" if it is in no group. Each
// message goes to only one member of a group. GroupName returns an error if the group could lose messages because this
// member filters them out.
//
// The group of x-group is open to all users. A subscription that has a named queue in RabbitMQ gets a group that is
// private to userName.
func GroupName(f *frame.Frame, userName string, route *router.Route) (string, error) {
	name, err := publicGroupName(f)
	if err != nil {
		return "", err
	}
	const reason = "the group would lose the messages that this subscriber filters out"
	privateName, header := privateGroupName(f, userName, route)
	selector, _ := f.Lookup("selector")
	switch {
	case name == "":
		name = privateName
	case privateName != "":
		return "", clienterr.Newf("headers x-group and %s cannot be used together on SUBSCRIBE; each selects a group", header)
	case len(bytes.TrimSpace(selector)) > 0:
		return "", clienterr.Newf("headers x-group and selector cannot be used together on SUBSCRIBE; " + reason)
	case route.Filter != "":
		return "", clienterr.Newf("header x-group requires that # appears only at the end of the routing key; " + reason)
	default:
		header = "x-group"
	}
	if isNoLocal, _ := Bool(f, "no-local"); isNoLocal && name != "" {
		return "", clienterr.Newf("headers %s and no-local cannot be used together on SUBSCRIBE; "+reason, header)
	}
	return name, nil
}

// privateGroupName returns the group that stands for a RabbitMQ queue, and the header that asks for it. Both are empty
// if RabbitMQ would give the subscription a queue of its own.
func privateGroupName(f *frame.Frame, userName string, route *router.Route) (name, header string) {
	var queue string
	switch {
	case hasValue(f, "exclusive", "true"):
	case hasQueueName(f):
		v, _ := f.Lookup("x-queue-name")
		header, queue = "x-queue-name", string(v)
	case hasDurableFlag(f) && hasValue(f, "auto-delete", "true") && !hasValue(f, "id", ""):
		id, _ := f.Lookup("id")
		header, queue = "auto-delete", fmt.Sprintf("%q%q", route.Channel, id)
	}
	if header == "" {
		return "", ""
	}
	// Members with different filters are in different groups, so that none drops a message that another one wants. The
	// name is longer than maxGroupNameLength, so x-group cannot select it.
	selector, _ := f.Lookup("selector")
	return fmt.Sprintf("user.%x", sha256.Sum256(fmt.Appendf(nil, "%q%q%q%q%q", userName, header, queue, route.Filter, selector))), header
}
