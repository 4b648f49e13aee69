package migrate

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/migrate/importer"
	"github.com/natstomp/natstomp/connector/frame"
)

const (
	allQueues = queuePrefix + ">"
	// surveyTimeout limits the time for counting messages before they are moved. ActiveMQ has to send every message.
	surveyTimeout = 10 * time.Second
	// maxQueueListBytes limits the response of RabbitMQ's management API.
	maxQueueListBytes = 64 << 20
)

// subscriptionQueues matches the queues that hold the messages of a subscription to a topic, or of a temporary
// destination, on RabbitMQ.
var subscriptionQueues = regexp.MustCompile(`^/queue/(` + importer.SubscriptionPrefix + `-|mqtt-subscription-|amq\.gen-)`)

// survey adds the source's queues to m.routes if --all is set. It also counts the waiting messages where it can.
func (m *migration) survey(ctx context.Context) error {
	if !m.dryRun {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, surveyTimeout)
		defer cancel()
	}
	needsList := m.listsQueues()
	var found []*route
	var err error
	switch {
	case m.sourceProduct == rabbitMQ:
		found, err = m.listRabbitMQ(ctx)
	case needsList:
		found, err = m.browse(ctx, []string{allQueues})
	case m.follow && !m.dryRun:
		return nil // Only the progress bars would use the counts.
	default:
		var queues []string
		for _, r := range m.routes {
			if r.isQueue() {
				queues = append(queues, r.source)
			}
		}
		found, err = m.browse(ctx, queues)
	}
	if err == nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
		m.progress.noticef("stopped counting after %v; there may be more queues and messages", surveyTimeout)
	}
	for _, r := range m.routes {
		if r.waiting = unknownCount; err == nil && ctx.Err() == nil && r.isQueue() {
			r.waiting = 0
		}
	}
	if err != nil && needsList {
		return fmt.Errorf("listing the queues: %w; name them, or use --definitions", err)
	}
	for _, q := range found {
		switch r := m.routesByKey[q.routeKey]; {
		case r != nil:
			m.add(q)
			r.waiting = q.waiting
			r.total.Store(r.moved.Load() + int64(max(q.waiting, 0)))
			if r.isNamed && !r.hasTarget {
				r.skipReason = q.skipReason
			}
		case needsList:
			q.total.Store(int64(max(q.waiting, 0)))
			m.addListed(q)
		}
	}
	return nil
}

// addListed adds a queue that --all has found, unless it is known or belongs to a host that is not selected.
func (m *migration) addListed(r *route) {
	switch twin := m.routesByKey[routeKey{r.host, queuePrefix + r.dottedName()}]; {
	case subscriptionQueues.MatchString(r.source) || r.virtualTopic() != "":
		r.skipReason = "it belongs to a subscription"
	case !r.isQueue():
		r.skipReason = `this is the value of a JMS property "destination"; name the queue of those messages`
	case strings.ContainsAny(r.source, ",*>") || twin != nil && twin.source != r.source:
		r.skipReason = "natstomp would take the name for other queues; use SOURCE=TARGET"
	}
	if m.from.VirtualHost == "" || m.from.VirtualHost == r.host {
		m.add(r)
	}
}

// addDefinedQueues adds the queues of the file in --definitions. Without --all, it only describes the named ones.
func (m *migration) addDefinedQueues() error {
	queues, err := importer.Queues(m.definitions)
	for _, q := range queues {
		if r := m.listedRoute(q); m.all || m.routesByKey[r.routeKey] != nil {
			m.addListed(r)
		}
	}
	return err
}

func (m *migration) listedRoute(q importer.Queue) *route {
	r := newRoute(q.Host, queuePrefix+q.Name)
	r.hasDeadLetterTarget.Store(q.HasDeadLetterTarget)
	r.isDefinitionKnown.Store(true)
	switch {
	case m.sourceProduct != rabbitMQ:
		return r
	case q.Type == "stream":
		r.skipReason = "it is a stream"
	case q.IsTemporary:
		r.skipReason = "RabbitMQ deletes it when its consumers leave; to move it anyway, use SOURCE=TARGET"
	case strings.Contains(q.Name, "%2F"):
		r.skipReason, q.Name = "STOMP cannot address this name", strings.ReplaceAll(q.Name, "%", "%25")
	}
	r.source = queuePrefix + importer.EscapeSlashes(q.Name)
	r.target = r.source
	return r
}

// browse counts the messages of the queues with a queue browser. If ctx expires, it returns the counts so far.
func (m *migration) browse(ctx context.Context, destinations []string) ([]*route, error) {
	host := m.defaultSourceHost()
	c, err := dial(ctx, m.sourceOf(host), 0)
	if err != nil {
		return nil, err
	}
	defer c.close()
	if c.product != activeMQ && c.product != natstomp || c.Version == frame.V10 {
		return nil, errors.New("the broker has no queue browser") // It would consume the messages.
	}
	counts := map[string]int{}
	for _, destination := range destinations {
		c.send(frame.Subscribe, "id", destination, "destination", destination, "browser", "true")
		err := c.receiveUntil(ctx, func(f *frame.Frame) bool {
			switch {
			case f.Get("browser") == "end":
				return true
			case destination == allQueues:
				counts[f.Get("destination")]++
			default:
				counts[destination]++
			}
			return false
		})
		if ctx.Err() != nil {
			break
		} else if err != nil {
			return nil, err
		}
		c.send(frame.Unsubscribe, "id", destination)
	}
	var found []*route
	for _, queue := range slices.Sorted(maps.Keys(counts)) {
		found = append(found, &route{routeKey: routeKey{host, queue}, target: queue, waiting: counts[queue]})
	}
	return found, nil
}

// listRabbitMQ returns the queues that RabbitMQ's management API shows to the source's user.
func (m *migration) listRabbitMQ(ctx context.Context) ([]*route, error) {
	if m.managementURL == "" {
		return nil, errors.New("--management-url is not set")
	}
	address := strings.TrimSuffix(m.managementURL, "/") + "/api/queues?columns=vhost,name,type,exclusive,auto_delete,messages," +
		"arguments,effective_policy_definition"
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, errors.New("--management-url is not a valid URL") // err quotes the URL, which may have a password.
	}
	request.SetBasicAuth(m.source.Login, m.source.Passcode)
	tlsConfig := m.source.TLSConfig.Clone()
	tlsConfig.ServerName = ""
	response, err := (&http.Client{Transport: &http.Transport{TLSClientConfig: tlsConfig, DisableKeepAlives: true}}).Do(request)
	if err != nil {
		return nil, err
	}
	defer func() { _ = response.Body.Close() }()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s responded with %s", request.URL.Host, response.Status)
	}
	var queues []struct {
		Vhost, Name, Type string
		Exclusive         bool
		AutoDelete        bool `json:"auto_delete"`
		Messages          *int // absent for a few seconds after the queue was created
		Arguments         json.RawMessage
		Policy            json.RawMessage `json:"effective_policy_definition"`
	}
	if err := json.NewDecoder(io.LimitReader(response.Body, maxQueueListBytes)).Decode(&queues); err != nil {
		return nil, fmt.Errorf("reading the response of %s: %w", request.URL.Host, err)
	}
	var found []*route
	for _, q := range queues {
		r := m.listedRoute(importer.Queue{
			Host: q.Vhost, Name: q.Name, Type: q.Type, IsTemporary: q.Exclusive || q.AutoDelete,
			HasDeadLetterTarget: strings.Contains(string(q.Arguments)+string(q.Policy), `dead-letter-exchange":`),
		})
		if q.Messages != nil {
			r.waiting = *q.Messages
		} else if !r.hasDeadLetterTarget.Load() {
			r.isDefinitionKnown.Store(false) // The policy is absent too.
		}
		found = append(found, r)
	}
	return found, nil
}
