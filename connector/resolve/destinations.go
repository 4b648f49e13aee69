package resolve

import (
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// RouterConfig converts the destinations section to the configuration of a router.
func RouterConfig(d config.Destinations) router.Config {
	c := router.Config{BareNames: d.BareNames, DefaultPattern: d.DefaultPattern, Subjects: router.Subjects(d.Subjects)}
	for _, b := range d.Bindings {
		c.Bindings = append(c.Bindings, router.Binding(b))
	}
	return c
}

// TopicSubjects returns the NATS subjects that cover the given topics. For a topic that ends in a wildcard, such as
// "a.>", it also returns the subject of the parent, "a". Invalid topics are skipped.
func TopicSubjects(r *router.Router, topics []string) (subjects []string) {
	for _, topic := range topics {
		route, err := r.Parse(topic, router.Subscribe)
		if err != nil {
			continue // Validation has already reported this topic.
		}
		subjects = append(subjects, route.Subject)
		if parent, ok := r.ParentRoute(route); ok {
			subjects = append(subjects, parent.Subject)
		}
	}
	return subjects
}

// Exchanges compiles the configured exchanges, and adds a dynamic exchange for each key of hostExchanges.
func Exchanges(r *router.Router, d config.Destinations, hostExchanges map[string]bool) (exchange.Set, error) {
	var specs []exchange.Spec
	for name := range hostExchanges {
		specs = append(specs, exchange.Spec{Name: name, Dynamic: true})
	}
	for _, e := range d.Exchanges {
		spec := exchange.Spec{Name: e.Name, Type: e.Type, Choose: e.Choose}
		for _, b := range e.Bindings {
			spec.Bindings = append(spec.Bindings, exchange.Binding(b))
		}
		specs = append(specs, spec)
	}
	return exchange.Compile(r, specs)
}
