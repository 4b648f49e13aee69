package resolve

import (
	"slices"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

// TopicSubjects returns the NATS subjects for the given topics. A topic such as "a.>" also includes its parent "a",
// which the NATS wildcard does not match, so both subjects are returned. Invalid topics are skipped.
func TopicSubjects(r *router.Router, topics []string) (subjects []string) {
	for _, topic := range topics {
		route, err := r.Parse(topic, router.Subscribe)
		if err != nil {
			continue // Validation has already reported this topic.
		}
		subjects = append(subjects, route.Subject)
		if parentRoute, ok := r.ParentRoute(route); ok {
			subjects = append(subjects, parentRoute.Subject)
		}
	}
	return subjects
}

// Destinations returns the destinations section as it applies with the setting headers.dialect. In RabbitMQ's dialect,
// the bindings of a fanout exchange have no keys. Destinations does not modify the lists of d.
func Destinations(d config.Destinations, dialect string) config.Destinations {
	d.Exchanges = slices.Clone(d.Exchanges)
	for i := range d.Exchanges {
		if e := &d.Exchanges[i]; e.Type == "fanout" && dialect == "rabbitmq" {
			e.Bindings = slices.Clone(e.Bindings)
			for j := range e.Bindings {
				e.Bindings[j].Key = ""
			}
		}
	}
	return d
}
