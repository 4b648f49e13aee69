package security_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"

	"github.com/natstomp/natstomp/router/compat"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

var (
	// limitSizes lists the limits of natstomp and NATS on names, lines and headers.
	limitSizes = []int{32, 64, 128, 256, 512, 1 << 10, 2 << 10, 4 << 10, 16 << 10, 32 << 10, 60 << 10, 64<<10 - 1536, 64 << 10, 128 << 10}
	// payloadSizes lists their limits on bodies and messages.
	payloadSizes = []int{1<<20 - 16<<10, 1 << 20, 4 << 20, 16 << 20, 30 << 20, 31 << 20}

	// nameFragments are valid in most names. Many of them grow or change when they are encoded.
	nameFragments = []string{"a", "a", "a", " ", " ", "<", "é", "%", "%20", "%2520", "%2F", "%252F", "%2C", "%3F", "%00", "%0A", ":", `"`, "~"}
	// syntaxFragments have a meaning in a destination, a subject, a file name or one of the protocols.
	syntaxFragments = []string{
		"/", ",", "?", ".", "..", "a.", "../", ".*", ".>", ".#", ".#.", "*", ">", "@", "$", "_", `\`, "'", "&", "=", "::",
		"\x00", "\t", "\f", "\r", "\n", "\x7f", "\xff", "\u0085", "\ufffd", "\r\nPUB a 1\r\n", "._natstomp.reply.",
	}
)

// randomInput generates the names, headers and bodies of a hostile client.
type randomInput struct{ *rand.Rand }

func (r randomInput) pick(values ...string) string { return values[r.IntN(len(values))] }

func (r randomInput) isOneIn(n int) bool { return r.IntN(n) == 0 }

// sizeAround returns a size at one of the limits, or far enough below it to leave room for a prefix.
func (r randomInput) sizeAround(limits []int) int {
	return max(limits[r.IntN(len(limits))]+2-r.IntN(4<<(2*r.IntN(4))), 0)
}

// textOfSize returns a repeated fragment. It sometimes inserts syntax.
func (r randomInput) textOfSize(size int) string {
	fragment, syntax := r.pick(nameFragments...), ""
	switch r.IntN(10) {
	case 0:
		fragment = r.pick(syntaxFragments...)
	case 1, 2:
		syntax = r.pick(syntaxFragments...)
	}
	return "x" + strings.Repeat(fragment, max(size-2-len(syntax), 0)/len(fragment)) + syntax + "x"
}

func (r randomInput) text() string {
	if r.isOneIn(2) {
		return r.textOfSize(r.IntN(12))
	}
	return r.textOfSize(r.sizeAround(limitSizes))
}

// channel returns a name that eve may use, unless it is invalid.
func (r randomInput) channel() string {
	prefix := "eve." + r.pick("", "", "echo.", "session.")
	switch r.IntN(10) {
	case 0:
		return prefix + r.text()
	case 1:
		return prefix + strings.Repeat(r.pick("a.", "."), 26+r.IntN(7)) + r.pick("a", "*", ">")
	case 2, 3, 4:
		return prefix + r.textOfSize(r.sizeAround([]int{240, 335, 485, 500}))
	}
	return prefix + r.textOfSize(r.IntN(8))
}

// destinations returns a destination to send to, and one at which those messages can arrive.
func (r randomInput) destinations() (target, source string) {
	channel := r.channel()
	switch r.IntN(12) {
	case 0:
		return "/topic/VirtualTopic." + channel, "/queue/Consumer.eve.VirtualTopic." + channel
	case 1:
		return "/queue/" + channel, "/queue/" + r.pick("eve.>", channel+",/queue/dlq."+channel)
	case 2:
		return "/topic/" + channel, "/topic/eve.>"
	}
	target = r.pick("/queue/", "/queue/dlq.", "/topic/", "/topic/", "/topic-store/", "/query/", "/command/", "/user/",
		"/temp-queue/", "/exchange/eve/", "/exchange/eve/bound.") + channel
	return target, target
}

// subject returns a subject for the gateway.
func (r randomInput) subject() string {
	return r.pick("", "", "stomp.queue.", "stomp.store.", "stomp.query.", "stomp.command.", "stomp.user.eve.",
		"stomp.exchange.eve.", "stomp.exchange.eve.bound.") + strings.ReplaceAll(r.channel(), " ", "%20")
}

// alter usually returns an address or an ID unchanged. Otherwise it changes the end.
func (r randomInput) alter(s string) string {
	switch r.IntN(16) {
	case 0:
		return s[:r.IntN(len(s)+1)] + r.value()
	case 1, 2:
		return s + strings.Repeat("A", max(r.sizeAround([]int{512})-len(s), 0))
	}
	return s
}

func (r randomInput) number() string {
	return r.pick("0", "1", "1", "2", "503", "1000", "-1", "2147483648", "9223372036854775807", "18446744073709551615")
}

func (r randomInput) value() string {
	switch r.IntN(6) {
	case 0:
		return r.number()
	case 1:
		return r.pick("", "true", "/queue/"+r.channel(), r.channel())
	}
	return r.text()
}

// headers returns alternating names and values, or often none.
func (r randomInput) headers() (pairs []string) {
	if r.isOneIn(100) {
		for i := range r.sizeAround([]int{64, 1_000}) {
			pairs = append(pairs, "h"+strconv.Itoa(i), "v")
		}
	}
	for r.isOneIn(3) {
		rules := compat.Headers[r.IntN(len(compat.Headers))].Rules
		switch rule := rules[r.IntN(len(rules))]; r.IntN(5) {
		case 0:
			pairs = append(pairs, r.text(), r.body())
		case 1:
			pairs = append(pairs, r.pick("Status", "Description", "Stomp-Headers", "Nats-Msg-Id", "Nats-Expected-Stream",
				"Nats-Rollup", "Nats-Batch-Id", "Nats-Trace-Dest", "Nats-Subject", "Nats-Service-Error", "Nats-Stomp-Due"), r.value())
		case 2:
			pairs = append(pairs, r.pick("x-dedup-id", "JMSXGroupID", "correlation-id", "reply-to", "x-dead-letter-routing-key"), r.value())
		default:
			pairs = append(pairs, rule.Name, r.pick(rule.Example, r.value()))
		}
	}
	return pairs
}

// subscribeHeaders is like headers, but adds more of those that name or configure something in NATS.
func (r randomInput) subscribeHeaders() []string {
	pairs := r.headers()
	if r.isOneIn(4) {
		pairs = append(pairs, r.pick("durable-subscription-name", "durable-subscription-name", "x-group", "x-queue-name"), r.text())
	}
	if r.isOneIn(6) {
		pairs = append(pairs, "selector", "a IS NULL OR a = '"+r.text()+"'")
	}
	return pairs
}

func (r randomInput) body() string {
	switch {
	case r.isOneIn(200):
		return strings.Repeat("b", r.sizeAround(tier.Pick(payloadSizes[:3], payloadSizes)))
	case r.isOneIn(4):
		return r.pick("", "+ACK", "+TERM", "+WPI", "+NXT", "-NAK", `-NAK {"delay":`+r.number()+"}", r.text(), r.text())
	}
	return r.jetStreamResponse()
}

// jetStreamResponse imitates a PubAck, an error or the report of a batch.
func (r randomInput) jetStreamResponse() string {
	name := func() []byte {
		quoted, _ := json.Marshal(r.pick(r.text(), r.text(), r.pick("", "hub", "TOPICS", rig.QueueStream("ann.jobs"))))
		return quoted
	}
	start := r.pick("", "", "", `"type":"ack",`, fmt.Sprintf(`"error":{"code":503,"err_code":%d,"description":%s},`, 10_000+r.IntN(220), name()))
	end := r.pick("", "", `,"duplicate":true`, fmt.Sprintf(`,"domain":%s`, name()), fmt.Sprintf(`,"batch":%s,"count":%s`, name(), r.number()))
	return fmt.Sprintf(`{%s"stream":%s,"seq":%s%s}`, start, name(), r.number(), end)
}
