package validate

import (
	"fmt"
	"maps"
	"slices"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// exchanges checks destinations.exchanges, and those of the host program.
func (v *validation) exchanges(c Input) {
	before := len(v.faults)
	for _, name := range slices.Sorted(maps.Keys(c.HostExchanges)) {
		at := fmt.Sprintf("Exchanges[%q]", name)
		v.exchangeName(at, name)
		if !c.HostExchanges[name] {
			v.fault(at, "", "is nil", "give it a function, or leave it out")
		}
	}
	each(v, "destinations.exchanges", c.Destinations.Exchanges, func(e config.Exchange) string { return e.Name }, func(at string, e config.Exchange) {
		v.exchangeName(at+".name", e.Name)
		if _, twice := c.HostExchanges[e.Name]; twice {
			v.faultQuoted(at+".name", e.Name, "is an exchange of the program already", "")
		}
		v.oneOf(at+".type", e.Type, "", "direct", "topic", "fanout", "distribution")
		if v.oneOf(at+".choose", e.Choose, "", "random", "round-robin") && e.Choose != "" && e.Type != "distribution" {
			v.faultQuoted(at+".choose", e.Choose, "has no use", "only a distribution chooses")
		}
		if len(e.Bindings) == 0 {
			v.fault(at+".bindings", "", "is empty", "without bindings nothing has to be configured")
		}
		for i, b := range e.Bindings {
			v.exchangeBinding(fmt.Sprintf("%s.bindings[%d]", at, i), e, b)
		}
	})
	if len(v.faults) > before {
		return
	}
	if _, err := resolve.Exchanges(v.router, c.Destinations, c.HostExchanges); err != nil {
		v.fault("destinations.exchanges", "", err.Error(), "")
	}
}

func (v *validation) exchangeName(at, name string) {
	route, err := v.router.Parse("/exchange/"+name+"/x", router.Send)
	if got, _, _ := router.ExchangeOf(route); err != nil || got != name {
		v.faultQuoted(at, name, "is no name of an exchange", "use one without slash; amq.topic is /topic, and of the others of amq. there is only amq.direct")
	}
}

func (v *validation) exchangeBinding(at string, e config.Exchange, b config.ExchangeBinding) {
	use := router.Send
	if e.Type == "topic" {
		use = router.Subscribe
	}
	switch _, err := v.router.Parse("/exchange/x/"+b.Key, use); {
	case b.Key == "" && e.Type != "fanout":
		v.fault(at+".key", "", "is missing", "only a fanout takes every key")
	case b.Key != "" && err != nil:
		v.faultQuoted(at+".key", b.Key, "is no routing key", "write tokens with dots; in a topic exchange * is one, and # any number")
	}
	if len(b.To) == 0 {
		v.fault(at+".to", "", "is empty", "name destinations such as /queue/orders")
	}
	each(v, at+".to", b.To, itself, func(at, to string) {
		if route, err := v.router.Parse(to, router.Send); err != nil {
			v.fault(at, "", err.Error(), "")
		} else if !exchange.CanFanOut(route.Pattern) {
			v.faultQuoted(at, to, "cannot get messages of an exchange", "name topics, stored topics, queues and other exchanges")
		}
	})
}
