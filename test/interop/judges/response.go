package judges

import (
	"regexp"
	"slices"
	"strings"

	"github.com/go-stomp/stomp/v3/frame"

	"github.com/natstomp/natstomp/test/conformance"
)

// This file defines which parts of a broker's responses the tests compare. These are the parts that a client
// application relies on: the frames on each connection, their order, certain headers, the body, and whether the
// connection closes.

// ignoredMessageHeaders lists the MESSAGE headers that are left out when brokers are compared. A header is left out
// only if it has the listed value; * matches any value. These headers vary between runs, or applications do not rely on
// them. All other headers are compared, because a consumer must receive the headers that were sent.
var ignoredMessageHeaders = map[string]string{
	"receipt":              "*", // RabbitMQ copies receipt and transaction from the SEND.
	"transaction":          "*",
	"message-id":           "*", // Every broker sets message-id.
	"timestamp":            "*",
	"content-length":       "*",
	"expires":              "0", // ActiveMQ adds the JMS default values.
	"priority":             "4",
	"redelivered":          "false",
	"scheduledJobId":       "*",
	"original-destination": "*",
	"x-seq":                "*", // Only natstomp adds x-seq and x-delivery-count.
	"x-delivery-count":     "*",
}

// comparedHeaders lists, by command, the headers that are compared in frames other than MESSAGE.
var comparedHeaders = map[string][]string{
	"CONNECTED": {"version", "heart-beat"},
	"RECEIPT":   {"receipt-id"},
	"ERROR":     {"receipt-id"}, // The message header is not compared, because each broker has its own error texts.
}

// brokerGeneratedHeaders lists the headers whose values a broker may generate itself. Clients do not interpret a
// generated value, so the recording stores * in its place.
var brokerGeneratedHeaders = []string{"ack", "reply-to", "destination", "expires", "timestamp"}

// ignoredStatistics matches the XML and JSON entries of a statistics reply that are not compared. They vary between
// runs, or only ActiveMQ has them.
var ignoredStatistics = regexp.MustCompile(strings.ReplaceAll(
	`  <entry>\n    <string>KEY</string>\n.*\n  </entry>\n|\{"string":\[?"KEY"[^}]*\},`, "KEY",
	`(broker\w+|memory(Usage|Limit)|\w+EnqueueTime|averageMessageSize|messagesCached|(expired|dispatch|producer)Count)`))

// FormatResponse formats a received frame as a response line of a session file. version is the connection's STOMP
// version. In the headers listed in brokerGeneratedHeaders, values that the broker generated are replaced by *. A value
// counts as generated if wasSentByClient returns false for it. extraHeaders lists MESSAGE headers to include even if
// they are in ignoredMessageHeaders. It may also contain headers of other frames, such as "server" of CONNECTED. If it
// contains "destination", that header is never replaced.
func FormatResponse(version string, f *frame.Frame, extraHeaders []string, wasSentByClient func(value string) bool) string {
	words := []string{f.Command}
	for i := range f.Header.Len() {
		name, value := f.Header.GetAt(i)
		if comparedNames := comparedHeaders[f.Command]; comparedNames != nil {
			if name == "server" && slices.Contains(extraHeaders, name) {
				value = brokerNamedIn(value)
			} else if !slices.Contains(comparedNames, name) && !slices.Contains(extraHeaders, name) {
				continue
			}
		} else if v, found := ignoredMessageHeaders[name]; found && (v == "*" || v == value) && !slices.Contains(extraHeaders, name) {
			continue
		}
		if name == "heart-beat" && value == "0,0" || name == "ack" && version != "1.2" {
			continue // Skip headers that have no effect: heart-beat:0,0, and ack before STOMP 1.2.
		}
		isExact := name == "destination" && slices.Contains(extraHeaders, name)
		if slices.Contains(brokerGeneratedHeaders, name) && !isExact && !wasSentByClient(value) {
			value = "*"
		}
		words = append(words, conformance.QuoteWord(strings.ReplaceAll(name, ":", "%3A")+":"+value))
	}
	slices.Sort(words[1:])
	line := strings.Join(words, " ")
	if len(f.Body) > 0 && f.Command != "ERROR" {
		line += " | " + conformance.QuoteBody(ignoredStatistics.ReplaceAllString(string(f.Body), ""))
	}
	return line
}

// brokerNamedIn returns the broker that a client library recognizes in the server header of CONNECTED, or "" for none.
func brokerNamedIn(server string) string {
	for _, name := range []string{RabbitMQ, ActiveMQ} {
		if strings.Contains(strings.ToLower(server), name) {
			return name
		}
	}
	return ""
}

var connAndSubscriptionPattern = regexp.MustCompile(`^([a-z])(?:< MESSAGE .*subscription:(\S+))?`)

// SortsBefore reports whether response a belongs before response b in a recording, regardless of which arrived first.
// Brokers guarantee no order between connections or between subscriptions. To keep recordings stable, responses are
// therefore sorted by connection name and then by subscription id.
func SortsBefore(a, b string) bool {
	sourceA, sourceB := connAndSubscriptionPattern.FindStringSubmatch(a), connAndSubscriptionPattern.FindStringSubmatch(b)
	return sourceA[1] < sourceB[1] || sourceA[1] == sourceB[1] && sourceA[2] != "" && sourceA[2] < sourceB[2]
}

// ResponsesMatch reports whether natstomp's responses equal those of another broker. It ignores the headers of an ERROR
// frame, and whether the connection closes right after the ERROR. natstomp sends a receipt-id and closes the
// connection, as the STOMP specification describes, but the other brokers often do not.
func ResponsesMatch(natstompResponses, brokerResponses []string) bool {
	return slices.Equal(simplifyErrors(natstompResponses), simplifyErrors(brokerResponses))
}

// simplifyErrors removes the headers from each ERROR response. It also removes a "closed" response that directly
// follows an ERROR.
func simplifyErrors(responses []string) []string {
	var out []string
	for _, response := range responses {
		connName, content, _ := strings.Cut(response, " ")
		if n := len(out); content == "closed" && n > 0 && out[n-1] == connName+"< ERROR" {
			continue
		}
		if strings.HasPrefix(content, "ERROR") {
			response = connName + " ERROR"
		}
		out = append(out, response)
	}
	return out
}
