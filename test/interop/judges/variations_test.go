package judges_test

import (
	"fmt"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/router/compat"
	"github.com/natstomp/natstomp/test/interop/judges"
)

// This file defines the parts of the random sequences that do not come from the compatibility table.

// chooseVariations adds each variation to some of the sequences.
func (g *generator) chooseVariations() {
	g.usesEscapes = g.oneIn(3)
	if g.oneIn(3) {
		g.ackMistake = pick(g, []string{wrongSubscription, wrongSubscription, malformedID, lateAck})
	}
	if g.ackMistake == lateAck {
		g.moves = append(g.moves, g.settleLate, g.settleLate, pick(g, []func(*client){g.unsubscribe, g.disconnect}))
	}
	if g.oneIn(4) {
		g.useSlashes()
	}
	if g.broker == judges.RabbitMQ && g.oneIn(2) {
		g.useExchange()
	}
}

// valueParts lists the parts of a header that test escaping. The client escapes those of the first line as its version
// requires. It sends those of the second line as they are, like a library that does not escape. The text after a line
// feed keeps the frame readable if a broker writes it unescaped.
var valueParts = []string{
	":", `\`, "\nnext:", "\r",
	"${backslash}c", "${backslash}${backslash}", "${backslash}nnext:", "${backslash}r", "${backslash}t", "${backslash}",
}

// escapedHeader returns a header with one of valueParts in its value or, less often, in its name.
func (g *generator) escapedHeader(c *client) string {
	withoutEscape := map[string]string{"1.0": "\r\n", "1.1": "\r"}[c.version]
	part := pick(g, filter(valueParts, func(part string) bool { return !strings.ContainsAny(part, withoutEscape) }))
	if g.oneIn(5) {
		return "text" + strings.ReplaceAll(part, ":", "%3A") + "y:x"
	}
	return "text:x" + part + pick(g, []string{"y", "y", ""})
}

// useSlashes adds queues or topics whose names mix dots and slashes. They also serve as reply addresses.
func (g *generator) useSlashes() {
	p := pick(g, filter(commonPlaces[g.broker], func(p place) bool {
		return p.subscribeScope&(compat.SubscribeQueue|compat.SubscribeTopic|compat.SubscribeDurable) != 0
	}))
	separators, wildcards := []string{".", "/"}, []string{"*", ">"}
	if g.broker == judges.RabbitMQ {
		separators, wildcards = []string{".", pick(g, []string{"/", "%2F", "%2F", "%2F"})}, []string{"*", "#"} // It rejects a plain slash.
	}
	root := p.sendTo[0] + "-app"
	parent := root + pick(g, separators) + "b"
	names := []string{parent + ".c", parent + separators[1] + pick(g, []string{"c", "d", "d.e"})}
	p.sendTo, p.subscribeTo = names, names
	if g.broker == judges.ActiveMQ || !p.isQueue() {
		p.subscribeTo = append(p.subscribeTo, parent+"."+pick(g, wildcards), pick(g, []string{root, parent})+pick(g, separators)+pick(g, wildcards))
	}
	g.places, g.replyTo = append(g.places, p, p), names
}

// These are the mistakes in an ACK or a NACK. Each also starts the frame's receipt, so knownKinds can match it.
const (
	wrongSubscription = "wrong-subscription"
	malformedID       = "malformed-id"
	lateAck           = "late"
)

// settleWrongly sends an ACK or a NACK with the sequence's mistake. It reports whether the other broker has accepted
// the frame for m. The rest of the sequence shows whether the frame had the same effect on both brokers.
func (g *generator) settleWrongly(c *client, command string, m response) (isSettled bool) {
	words := ackWords(c, command, m)
	switch g.ackMistake {
	case wrongSubscription:
		others := filter(c.subscriptions, func(s subscription) bool { return s.id != m.headers["subscription"] })
		words = append(words[:2], "subscription:"+pick(g, append(others, subscription{id: "unknown"})).id)
	case malformedID:
		name, id, _ := strings.Cut(words[1], ":")
		words[1] = name + ":" + pick(g, []string{"", "0", "x" + id, id + "x", "'" + id + "'"})
	}
	return !g.do(g.frame(c, 0, append(words, "receipt:"+g.ackMistake+"<n>")...))
}

// settleLate sends an ACK or a NACK for a message of a subscription or a connection that has ended.
func (g *generator) settleLate(c *client) {
	if messages := filter(c.abandoned, func(m response) bool { return (m.headers["ack"] != "") == (c.version == "1.2") }); len(messages) > 0 {
		command := "ACK"
		if c.version != "1.0" && g.oneIn(3) {
			command = "NACK"
		}
		g.settleWrongly(c, command, pick(g, messages))
	}
}

// exchange is a declared exchange with the name <kind>-${id}.
type exchange struct {
	kind     string
	bindings []binding
}

type binding struct{ key, queue string }

// useExchange adds a declared exchange with up to three bindings to two queues.
func (g *generator) useExchange() {
	g.exchange.kind = pick(g, []string{"fanout", "direct", "topic"})
	name := "/exchange/" + g.exchange.kind + "-${id}"
	keys := []string{"${id}", "${id}.b", pick(g, []string{"", "b", "${id}.b.c", "${id}%2Fb"})}
	patterns := append([]string{pick(g, []string{"#", "*", "${id}.*", "${id}.#", "#.b"})}, keys...)
	destinations := func(keys []string) []string {
		all := []string{name}
		for _, key := range keys {
			all = append(all, name+"/"+key)
		}
		return all
	}
	p := place{compat.SendTopic, compat.SubscribeTopic, destinations(keys), destinations(patterns), nil}
	if g.exchange.kind == "direct" && !g.oneIn(4) {
		p.subscribeTo = p.sendTo // natstomp refuses the pattern, which ends a sequence.
	}
	g.places, g.replyTo = append(g.places, p, p), append(g.replyTo, pick(g, p.sendTo))
	if g.oneIn(3) {
		p.subscribeScope, p.headers = compat.SubscribeDurable, []string{"durable:true", "auto-delete:false"}
		// RabbitMQ identifies a durable subscription only by its ID and key, so sequences must not share keys.
		p.subscribeTo = filter(p.subscribeTo, func(d string) bool { return strings.Contains(d, "/${id}") })
		g.places = append(g.places, p)
	}
	if slices.ContainsFunc(g.headers, func(h headerChoice) bool { return compat.IsQueueArgument([]byte(h.Name)) }) {
		return // The arguments would conflict with those of the declared queues, which ends a sequence.
	}
	for range g.IntN(4) {
		b := binding{strings.ReplaceAll(pick(g, patterns), "%2F", "/"), fmt.Sprint("${id}-bound", g.IntN(2))}
		g.exchange.bindings = append(g.exchange.bindings, b)
		g.places = append(g.places, place{subscribeScope: compat.SubscribeQueue, subscribeTo: []string{"/queue/" + b.queue, "/amq/queue/" + b.queue}})
	}
}
