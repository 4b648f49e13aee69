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

// CompileExchanges compiles the exchanges in the configuration into an exchange.Set. It also adds an exchange for each
// key of hostAppExchanges. Those exchanges have no bindings, because a function of the host application routes their
// messages.
func CompileExchanges(r *router.Router, d config.Destinations, hostAppExchanges map[string]bool) (exchange.Set, error) {
	var specs []exchange.Spec
	for name := range hostAppExchanges {
		specs = append(specs, exchange.Spec{Name: name, IsDynamic: true})
	}
	for _, e := range d.Exchanges {
		spec := exchange.Spec{Name: e.Name, Type: e.Type, DistributionStrategy: e.Choose}
		for _, b := range e.Bindings {
			spec.Bindings = append(spec.Bindings, exchange.Binding(b))
		}
		specs = append(specs, spec)
	}
	return exchange.Compile(r, specs)
}
