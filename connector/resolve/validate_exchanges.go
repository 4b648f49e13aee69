package resolve

import (
	"fmt"
	"maps"
	"slices"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// checkExchanges checks destinations.exchanges and the exchanges of the host application.
func (v *validator) checkExchanges(c ValidationInput) {
	errCountBefore := len(v.errs)
	for _, name := range slices.Sorted(maps.Keys(c.HostAppExchanges)) {
		path := fmt.Sprintf("Exchanges[%q]", name)
		v.checkExchangeName(path, name)
		if !c.HostAppExchanges[name] {
			v.addError(path, "", "is nil", "set a function or remove the entry")
		}
	}
	checkList(v, "destinations.exchanges", c.Destinations.Exchanges, func(e config.Exchange) string { return e.Name }, func(path string, e config.Exchange) {
		v.checkExchangeName(path+".name", e.Name)
		if _, isHostAppExchange := c.HostAppExchanges[e.Name]; isHostAppExchange {
			v.addQuotedError(path+".name", e.Name, "is already defined by the host application", "")
		}
		v.checkOneOf(path+".type", e.Type, "", "direct", "topic", "fanout", "distribution")
		if v.checkOneOf(path+".choose", e.Choose, "", "random", "round-robin") && e.Choose != "" && e.Type != "distribution" {
			v.addQuotedError(path+".choose", e.Choose, "applies only to exchanges of type distribution", "remove this setting")
		}
		if len(e.Bindings) == 0 && e.Type == "distribution" {
			v.addError(path+".bindings", "", "must not be empty", "a distribution exchange only forwards messages")
		}
		for i, b := range e.Bindings {
			v.checkExchangeBinding(fmt.Sprintf("%s.bindings[%d]", path, i), e, b)
		}
	})
	if len(v.errs) > errCountBefore {
		return
	}
	if _, err := exchange.Compile(v.router, c.Destinations.Exchanges, c.HostAppExchanges); err != nil {
		v.addError("destinations.exchanges", "", err.Error(), "")
	}
}

func (v *validator) checkExchangeName(path, name string) {
	route, err := v.parse("/exchange/"+name+"/x", router.Send)
	if parsedName, _, _ := router.ExchangeOf(route); err != nil || parsedName != name {
		v.addQuotedError(path, name, "is not a valid exchange name", "do not use slashes or a virtual host that destinations.hosts lacks; names that start with amq. are reserved, except amq.direct and amq.fanout")
	}
}

func (v *validator) checkExchangeBinding(path string, e config.Exchange, b config.ExchangeBinding) {
	use := router.Send
	if e.Type == "topic" {
		use = router.Subscribe
	}
	switch _, err := v.router.Parse("/exchange/x/"+b.Key, use); {
	case b.Key == "" && e.Type != "fanout":
		v.addError(path+".key", "", "is required", "only a fanout exchange can omit the key; write the empty key as '%00'")
	case b.Key != "" && err != nil:
		v.addQuotedError(path+".key", b.Key, "is not a valid routing key", "use dot-separated words; in a topic exchange, * matches one word and # matches any number")
	}
	if len(b.To) == 0 {
		v.addError(path+".to", "", "must not be empty", "list destinations such as /queue/orders")
	}
	checkList(v, path+".to", b.To, stringAsKey, func(targetPath, to string) {
		if route, _, err := v.router.ParseInHost(router.HostOf(e.Name), to); err != nil {
			v.addError(targetPath, "", err.Error(), "")
		} else if !exchange.CanFanOut(route.Pattern) {
			v.addQuotedError(targetPath, to, "cannot receive messages from an exchange", "use a topic, a stored topic, a queue or another exchange")
		}
	})
}
