package conformance_test

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/router/compat"
	"github.com/natstomp/natstomp/test/conformance"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// This file and compat_effects_test.go walk the table of package compat. They show that each row takes effect, is
// reported as a warning, or is refused with advice.

// situationsConfig configures the server for the destinations in situations.
const situationsConfig = `
rpc: {stomp_responders: true}
queues: {sessions: ["*.session"]}
destinations:
  bindings:
  - {destination: /queue/bound, subject: bound.queue, stream: BOUND_QUEUE, consumer: workers}
  - {destination: /topic-store/bound, stream: BOUND_STORE, consumer: workers}
`

// A situation is a frame to which exactly one compat.Scope applies.
type situation struct {
	name                 string
	command, destination string
	headers              string // further headers that select the scope, in the syntax of a script
}

var situations = map[compat.Scope]situation{
	compat.SubscribeTopic:         {"topic", "SUBSCRIBE", "/topic/${id}", ""},
	compat.SubscribeDurable:       {"durable", "SUBSCRIBE", "/topic/${id}", "durable-subscription-name:${id}"},
	compat.SubscribeReplay:        {"replay", "SUBSCRIBE", "/topic-store/${id}", ""},
	compat.SubscribeBoundConsumer: {"bound-consumer", "SUBSCRIBE", "/topic-store/bound", ""},
	compat.SubscribeQueue:         {"queue", "SUBSCRIBE", "/queue/table", ""},
	compat.SubscribeBoundQueue:    {"bound-queue", "SUBSCRIBE", "/queue/bound", ""},
	compat.SubscribeSessionQueue:  {"session-queue", "SUBSCRIBE", "/queue/${id}.session", ""},
	compat.SubscribeVirtualTopic:  {"virtual-topic", "SUBSCRIBE", "/queue/Consumer.a.VirtualTopic.table", ""},
	compat.SubscribeBrowser:       {"browser", "SUBSCRIBE", "/queue/table", "browser:true"},
	compat.SubscribeResponder:     {"responder", "SUBSCRIBE", "/query/${id}", ""},
	compat.SubscribeReply:         {"reply", "SUBSCRIBE", "/reply/r", ""},
	compat.SubscribeTemporary:     {"temporary", "SUBSCRIBE", "/temp-queue/t", ""},
	compat.SubscribeUser:          {"user", "SUBSCRIBE", "/user/inbox", ""},
	compat.SendTopic:              {"send-topic", "SEND", "/topic/${id}", ""},
	compat.SendTopicStore:         {"send-topic-store", "SEND", "/topic-store/${id}", ""},
	compat.SendQueue:              {"send-queue", "SEND", "/queue/table.send", ""},
	compat.SendBoundQueue:         {"send-bound-queue", "SEND", "/queue/bound", ""},
	compat.SendSessionQueue:       {"send-session-queue", "SEND", "/queue/${id}.session", ""},
	compat.SendRequest:            {"send-request", "SEND", "/query/${id}", "reply-to:/temp-queue/r"},
}

// headerRules returns all rows for the headers that clients send.
func headerRules() (rules []*compat.Rule) {
	for _, section := range compat.Headers {
		rules = append(rules, section.Rules...)
	}
	return rules
}

// tableWalker runs generated scripts on one server.
type tableWalker struct {
	server      *testserver.Server
	scriptCount int
}

func newTableWalker(t *testing.T) *tableWalker {
	t.Helper()
	server, err := testserver.NewPool[*testserver.Server](t).Get("", func(dir string) (*testserver.Server, error) {
		return launchServer(dir, &conformance.Script{ConfigFileText: situationsConfig})
	})
	if err != nil {
		t.Fatal(err)
	}
	w := &tableWalker{server: server}
	w.run(t, "js stream BOUND_QUEUE bound.queue", "js consumer BOUND_QUEUE workers",
		"js stream BOUND_STORE bound.store", "js consumer BOUND_STORE workers")
	return w
}

// run runs the steps as a script. Each script has its own ${id}.
func (w *tableWalker) run(t *testing.T, steps ...string) {
	t.Helper()
	w.scriptCount++
	text := "# Generated from the table.\nversions: 1.2\n" + strings.Join(steps, "\n")
	script, err := conformance.Parse("row"+strconv.Itoa(w.scriptCount), text)
	if err == nil {
		err = conformance.Run(conformance.Env{Server: w.server}, script, "1.2")
	}
	if err != nil {
		t.Errorf("%v\n%s", err, text)
	}
}

// checkOutcome sends a frame, and checks that it is accepted, warned about or refused as rule says. subject is the
// header that the warning or the ERROR must name, or the name of a destination's row.
func (w *tableWalker) checkOutcome(t *testing.T, rule *compat.Rule, s situation, subject string) {
	t.Helper()
	if s.command == "SUBSCRIBE" {
		s.headers += " id:1"
	}
	steps := []string{"a connect login:${id}", fmt.Sprintf("a> %s %q %s receipt:r", s.command, "destination:"+s.destination, s.headers)}
	if rule.Handling == compat.Refused {
		if slices.Contains(compat.Destinations, rule) {
			subject = "destination"
		}
		w.run(t, append(steps, fmt.Sprintf("a< ERROR receipt-id:r %q %q", "message:~"+subject, "message:~"+rule.PlainText()))...)
		return
	}
	steps = append(steps, "a<skip MESSAGE", "a< RECEIPT receipt-id:r", "a drop")
	if rule.Handling == compat.Implied {
		w.run(t, steps...)
		if strings.Contains(w.server.Log(), jsonText(rule.Text)) {
			t.Error("the header caused a warning")
		}
		return
	}
	w.run(t, append(steps, fmt.Sprintf("warning %q %q", subject, s.destination))...)
	w.server.WaitForLog(t, jsonText(rule.Text))
}

// jsonText returns text as it appears in a JSON string of the server's log.
func jsonText(text string) string { return strings.ReplaceAll(text, `"`, `\"`) }

// TestHeaderRows sends each spelling of each header. It covers every situation in which the table lists the header as
// not needed, forwarded, warned about or refused.
func TestHeaderRows(t *testing.T) {
	t.Parallel()
	w := newTableWalker(t)
	for _, rule := range headerRules() {
		if rule.AliasOf != "" || rule.Handling == compat.Supported || rule.Condition != "" {
			continue // Aliases are tried with the rows of their header. See compat_effects_test.go for the others.
		}
		isReached := false
		for scope, s := range situations {
			if rule.Scope&scope == 0 || compat.Find(scope, []byte(rule.Name), []byte(rule.Example)) != rule {
				continue // An earlier row may decide in some of the row's situations.
			}
			isReached = true
			if rule.Name == "durable" && scope&(compat.SubscribeTopic|compat.SubscribeReplay) != 0 {
				s.headers += " auto-delete:true" // Otherwise the header would select another situation.
			}
			for _, name := range compat.Spellings(rule.Name) {
				t.Run(name+"/"+s.name, func(t *testing.T) {
					s := s
					header := strconv.Quote(name + ":" + rule.Example)
					if s.headers += " " + header; rule.Handling == compat.Forwarded {
						w.checkForwarded(t, s, header)
					} else {
						w.checkOutcome(t, rule, s, name)
					}
				})
			}
		}
		if !isReached {
			t.Errorf("no frame reaches the row %s:%s (%s)", rule.Name, rule.Example, rule.Text)
		}
	}
}

func (w *tableWalker) checkForwarded(t *testing.T, s situation, header string) {
	t.Helper()
	if s.destination == "/queue/bound" {
		return // The other rows leave messages in this queue. It stores headers as an ordinary queue does.
	}
	s.destination = strings.Replace(s.destination, "table.send", "table.forwarded", 1)
	w.run(t, "a connect", "a> SUBSCRIBE id:1 receipt:r destination:"+s.destination, "a< RECEIPT receipt-id:r",
		"b connect", "b> SEND destination:"+s.destination+" "+s.headers+" | ${id}", "a< MESSAGE "+header+" | ${id}", "b drop",
		"warning none "+s.destination)
}

// TestOtherHeaders checks that a header without a row for the situation is not ignored silently.
func TestOtherHeaders(t *testing.T) {
	w := newTableWalker(t)
	for scope, s := range situations {
		if scope&compat.Subscribe != 0 {
			s.headers += " x-made-up:1"
			w.checkOutcome(t, compat.OtherHeader, s, "x-made-up")
		}
	}
	s := situations[compat.SendRequest]
	s.headers += " expiration:1000"
	w.checkOutcome(t, compat.OtherHeader, s, "expiration")
}

// TestOffValues checks that each header's OffValue is accepted without a warning, regardless of letter case.
func TestOffValues(t *testing.T) {
	w := newTableWalker(t)
	for _, rule := range headerRules() {
		for scope, s := range situations {
			if rule.OffValue == "" || rule.Scope&scope == 0 || !strings.Contains(s.destination, "${id}") {
				continue
			}
			if s.command == "SUBSCRIBE" {
				s.headers += " id:1"
			}
			w.run(t, "a connect login:${id}",
				fmt.Sprintf("a> %s destination:%s %s %s:%s receipt:r", s.command, s.destination, s.headers, rule.Name, strings.ToUpper(rule.OffValue)),
				"a<skip MESSAGE", "a< RECEIPT receipt-id:r", "a drop", "warning none "+s.destination)
		}
	}
}

// deliveryPairs overrides the SEND or SUBSCRIBE destination with which a supported destination form is tested. An empty
// field defaults to the row's example.
var deliveryPairs = map[string]struct{ send, subscribe string }{
	"<name>":                      {subscribe: "/queue/orders"},
	"<destination>,<destination>": {subscribe: "/topic/orders"},
	"/topic/<name>,/topic/<name>": {send: "/topic/sport"},
	"<name>::<name>":              {subscribe: "/queue/orders"},
	"/exchange/<name>/<key>":      {subscribe: "/exchange/logs/*.error"},
	"/exchange/<name>":            {subscribe: "/exchange/news/"},
	"/exchange/amq.topic/<key>":   {subscribe: "/topic/news"},
	"/exchange/amq.fanout":        {send: "/exchange/amq.fanout/any"},
	"/exchange/amq.headers":       {send: "/exchange/amq.headers/any"},
	"/exchange/amq.match":         {send: "/exchange/amq.match/any"},

	"/queue/<name>,/queue/<name>": {send: "/queue/returns"},
	"/queue/<pattern>":            {send: "/queue/orders.eu"},

	"/queue/Consumer.<name>.VirtualTopic.<topic>":   {send: "/topic/VirtualTopic.orders"},
	"/queue/Consumer.<name>.VirtualTopic.<pattern>": {send: "/topic/VirtualTopic.orders"},
}

// TestDestinationRows tries the example of each destination form.
func TestDestinationRows(t *testing.T) {
	w := newTableWalker(t)
	for _, rule := range compat.Destinations {
		t.Run(rule.Name, func(t *testing.T) {
			switch {
			case rule.Condition != "":
			case rule.StandardPrefix == "/reply/": // These need a real address; see TestRabbitMQReplyAddresses.
			case rule.Handling == compat.Supported:
				pair := deliveryPairs[rule.Name]
				if rule.Prefix != "" {
					pair.subscribe = strings.Replace(rule.Example, rule.Prefix, rule.StandardPrefix, 1)
				}
				w.checkDelivery(t, cmp.Or(pair.send, rule.Example), cmp.Or(pair.subscribe, rule.Example))
			default:
				if rule.Scope&compat.Send != 0 {
					w.checkOutcome(t, rule, situation{command: "SEND", destination: rule.Example}, rule.Name)
				}
				if rule.Scope&compat.Subscribe != 0 {
					w.checkOutcome(t, rule, situation{command: "SUBSCRIBE", destination: rule.Example, headers: "ack:client"}, rule.Name)
				}
			}
		})
	}
}

// checkDelivery checks that a message for one destination arrives at a subscription to another. It renames the
// examples' common name "orders", so that the rows do not share a queue.
func (w *tableWalker) checkDelivery(t *testing.T, send, subscribe string) {
	t.Helper()
	rename := strings.NewReplacer("orders", "${id}").Replace
	w.run(t, "a connect", "a> SUBSCRIBE id:1 receipt:r destination:"+rename(subscribe), "a< RECEIPT receipt-id:r",
		"a> SEND destination:"+rename(send)+" | ${id}", "a< MESSAGE | ${id}")
}
