package migrate

import (
	"fmt"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/migrate/importer"
	"github.com/natstomp/natstomp/router"
)

const (
	defaultHost = "/"
	queuePrefix = "/queue/"
	// existingQueuePrefix makes RabbitMQ use a queue whatever its arguments are, and never create it.
	existingQueuePrefix = "/amq/queue/"
	unknownCount        = -1
)

// routeKey identifies a queue or topic of the old broker.
type routeKey struct{ host, source string }

// route is a queue or topic of the old broker, with the destination of its messages and the progress so far.
type route struct {
	routeKey
	target     string // An empty target stands for the destination of each message.
	isNamed    bool   // The route is an argument of the command.
	hasTarget  bool   // That argument has the form SOURCE=TARGET, and is never skipped.
	skipReason string // why the queue is not moved, or ""

	isDefinitionKnown   atomic.Bool // A file or the management API has described the queue.
	hasDeadLetterTarget atomic.Bool // The old broker is known to move the expired messages of the queue.

	waiting  int          // the number of messages at the latest survey, or unknownCount
	total    atomic.Int64 // moved plus waiting at that time, for the progress bar
	moved    atomic.Int64
	rejected int
	listed   int // the number of rejected messages that have been reported one by one
	err      error
}

// parseRoute parses an argument of the form SOURCE or SOURCE=TARGET.
func parseRoute(host, arg string) (*route, error) {
	source, target, hasTarget := strings.Cut(arg, "=")
	if source == "" || hasTarget && target == "" {
		return nil, fmt.Errorf("invalid argument %q: must be a queue, a topic or SOURCE=TARGET", arg)
	}
	r := newRoute(host, source)
	r.isNamed, r.hasTarget = true, hasTarget
	if hasTarget {
		r.target = withPrefix(target)
	}
	// A topic confirms a message even if it has no subscriber.
	if topic := r.virtualTopic(); r.isQueueToTopic() && (topic == "" || r.target != "/topic/"+topic) {
		return nil, fmt.Errorf("invalid argument %q: the target of a queue must be a queue, or the queue's virtual topic", arg)
	}
	return r, nil
}

func newRoute(host, name string) *route {
	r := &route{routeKey: routeKey{host, withPrefix(name)}, waiting: unknownCount}
	if r.isQueue() {
		r.target = r.source
	}
	return r
}

// withPrefix turns the name of a queue into a destination. A name that starts with a slash already is one.
func withPrefix(name string) string {
	if queue, ok := strings.CutPrefix(name, existingQueuePrefix); ok || !strings.HasPrefix(name, "/") {
		return queuePrefix + queue
	}
	return name
}

func (r *route) isQueue() bool { return strings.HasPrefix(r.source, queuePrefix) }

func (r *route) isQueueToTopic() bool {
	return r.isQueue() && !strings.HasPrefix(r.target, queuePrefix)
}

// dottedName returns the name that natstomp gives the route's queue.
func (r *route) dottedName() string {
	return strings.ReplaceAll(strings.TrimPrefix(r.source, queuePrefix), "/", ".")
}

// virtualTopic returns the name of the virtual topic that feeds the route's queue, or "" if there is none.
func (r *route) virtualTopic() string {
	return router.Route{Pattern: router.Queues, Channel: r.dottedName()}.VirtualTopicChannel()
}

// String returns the name under which the route appears in the output.
func (r *route) String() string {
	name := strings.TrimPrefix(r.source, queuePrefix)
	if r.host != defaultHost {
		name = "@" + r.host + "." + name
	}
	return cli.SanitizeForTerminal(name)
}

// subscription returns the destination to subscribe to on the given broker.
func (r *route) subscription(product string) string {
	if product == rabbitMQ && r.isQueue() {
		return existingQueuePrefix + strings.TrimPrefix(r.source, queuePrefix)
	}
	// Each broker would take the other's wildcard for an ordinary name, and deliver nothing.
	other, own := "#", ">"
	if product == rabbitMQ {
		other, own = own, other
	}
	if rest, ok := strings.CutSuffix(r.source, other); ok && !r.isQueue() {
		return rest + own
	}
	return r.source
}

// destination returns where a message goes that the given broker has delivered with the destination origin. It returns
// "" if a publisher could reach other destinations with that name.
func (r *route) destination(product, origin string) string {
	switch {
	case r.target != "":
		return r.target
	case product == rabbitMQ:
		// RabbitMQ percent-encodes the destination of a MESSAGE, but its clients only encode slashes.
		parts := strings.Split(origin, "/")
		for i, part := range parts {
			if decoded, err := url.PathUnescape(part); err == nil {
				parts[i] = importer.EscapeSlashes(decoded)
			}
		}
		origin = strings.Join(parts, "/")
	// On ActiveMQ, a JMS property named "destination" replaces the header.
	case !strings.ContainsAny(r.source, "*>#"):
		return r.source
	case !router.MatchesKey(toRoutingKey.Replace(r.source), toRoutingKey.Replace(origin)) ||
		!strings.HasPrefix(origin, "/topic/"):
		return ""
	}
	if strings.Contains(origin, ",") {
		return ""
	}
	return origin
}

// toRoutingKey turns a destination, including its prefix, into a routing key or a pattern for one.
var toRoutingKey = strings.NewReplacer("/", ".", ">", "#")
