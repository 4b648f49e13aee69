package conformance_test

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/router/compat"
	"github.com/natstomp/natstomp/test/conformance"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// effectScripts names, for each command and supported header, the scripts that show the header's effect. Each supported
// row of the compatibility table needs one script, and so does each alias of such a row.
var effectScripts = map[string][]string{
	"CONNECT host":       {"hosts/select"},
	"CONNECT request-id": {"connect/request-id"},

	"CONNECT client-id":                     {"topic-durable/client-id"},
	"SUBSCRIBE durable-subscription-name":   {"durable/name"},
	"UNSUBSCRIBE durable-subscription-name": {"destination/exchange-pattern-durable"},
	"SUBSCRIBE activemq.subscriptionName":   {"durable/activemq-name"},
	"SUBSCRIBE activemq.subcriptionName":    {"durable/activemq-misspelt"},
	"SUBSCRIBE durable-subscriber-name":     {"topic-durable/subscriber-name"},
	"SUBSCRIBE durable":                     {"topic-durable/destination-and-id"},
	"UNSUBSCRIBE durable":                   {"topic-durable/destination-and-id"},
	"SUBSCRIBE persistent":                  {"topic-durable/persistent"},
	"UNSUBSCRIBE persistent":                {"topic-durable/persistent"},
	"SUBSCRIBE x-queue-name":                {"topic/queue-name", "topic-durable/queue-name"},
	"UNSUBSCRIBE x-queue-name":              {"topic-durable/queue-name"},
	"SUBSCRIBE exclusive":                   {"topic-durable/exclusive"},
	"SUBSCRIBE auto-delete":                 {"topic-durable/auto-delete", "arguments/remembered"},
	"SUBSCRIBE x-expires":                   {"topic-durable/x-expires", "arguments/remembered"},

	"SEND auto-delete":                    {"arguments/remembered"},
	"SEND x-expires":                      {"arguments/remembered"},
	"SEND x-message-ttl":                  {"arguments/message-ttl"},
	"SEND x-max-length":                   {"arguments/max-length"},
	"SEND x-max-length-bytes":             {"arguments/max-length-bytes"},
	"SEND x-overflow":                     {"arguments/reject-publish"},
	"SEND x-dead-letter-exchange":         {"arguments/dead-letter"},
	"SEND x-dead-letter-routing-key":      {"arguments/dead-letter"},
	"SUBSCRIBE x-message-ttl":             {"arguments/subscribe"},
	"SUBSCRIBE x-max-length":              {"arguments/subscribe"},
	"SUBSCRIBE x-max-length-bytes":        {"arguments/subscribe"},
	"SUBSCRIBE x-overflow":                {"arguments/subscribe"},
	"SUBSCRIBE x-dead-letter-exchange":    {"arguments/dead-letter", "deadletter/durable-target"},
	"SUBSCRIBE x-dead-letter-routing-key": {"arguments/dead-letter", "deadletter/durable-target"},

	"SEND reply-to":                      {"temp/explicit"},
	"SEND expires":                       {"expiry/past", "session-queue/expires"},
	"SEND expiration":                    {"delay/ttl", "session-queue/expiration"},
	"SEND x-delay":                       {"delay/x-delay"},
	"NACK x-delay":                       {"nack/x-delay", "session-queue/nack-delay"},
	"SEND AMQ_SCHEDULED_DELAY":           {"delay/amq"},
	"SEND AMQ_SCHEDULED_PERIOD":          {"delay/repeat-period-alone"},
	"SEND AMQ_SCHEDULED_REPEAT":          {"delay/repeat"},
	"SEND AMQ_SCHEDULED_TIME":            {"delay/scheduled-time"},
	"SEND _AMQ_SCHED_DELIVERY":           {"delay/scheduled-time"},
	"SEND x-dedup-id":                    {"dedup/suppressed", "session-queue/dedup"},
	"SEND _AMQ_DUPL_ID":                  {"dedup/artemis"},
	"SUBSCRIBE prefetch-count":           {"subscribe/prefetch-count", "topic/prefetch-count", "session-queue/prefetch"},
	"SUBSCRIBE activemq.prefetchSize":    {"subscribe/prefetch-size", "topic/prefetch-size", "transaction/prefetch-size-queue"},
	"SUBSCRIBE consumer-window-size":     {"subscribe/consumer-window-size"},
	"SUBSCRIBE x-ack-wait":               {"ack/timeout-to-other-consumer", "session-queue/ack-timeout"},
	"NACK requeue":                       {"deadletter/requeue-false", "session-queue/discard-rejected"},
	"SUBSCRIBE selector":                 {"selector/topic", "dispatch/selector", "browse/selector"},
	"SUBSCRIBE no-local":                 {"topic/no-local"},
	"SUBSCRIBE activemq.noLocal":         {"topic/no-local"},
	"SUBSCRIBE browser":                  {"browse/all-messages"},
	"SUBSCRIBE activemq.exclusive":       {"dispatch/exclusive"},
	"SUBSCRIBE x-single-active-consumer": {"dispatch/single-active-consumer"},
	"SUBSCRIBE x-priority":               {"dispatch/consumer-priority"},
	"SUBSCRIBE activemq.priority":        {"dispatch/consumer-priority"},
	"SUBSCRIBE x-max-priority":           {"dispatch/max-priority-subscribe"},
	"SEND x-max-priority":                {"dispatch/max-priority-send"},
	"SEND JMSXGroupID":                   {"dispatch/group"},
	"SEND JMSXGroupSeq":                  {"dispatch/group"},
	"SEND _AMQ_GROUP_ID":                 {"dispatch/group-artemis"},
	"SEND _AMQ_GROUP_SEQUENCE":           {"dispatch/group-artemis"},
	"SUBSCRIBE x-group":                  {"topic/group"},
	"SUBSCRIBE x-start":                  {"durable/start"},
	"SUBSCRIBE x-stream-offset":          {"store/stream-offset"},
	"SUBSCRIBE activemq.retroactive":     {"stored/retroactive"},
	"SUBSCRIBE x-end":                    {"store/end"},
	"SEND destination-type":              {"destination/destination-type"},
	"SUBSCRIBE destination-type":         {"destination/destination-type"},
	"SUBSCRIBE subscription-type":        {"destination/subscription-type"},
	"SUBSCRIBE x-limit":                  {"store/end"},
}

// conditionScripts names, for each row with a condition, a script that meets the condition.
var conditionScripts = map[*compat.Rule]string{
	compat.DurableReplaced:         "topic-durable/activemq-replace",
	compat.QueueNameOverridden:     "topic-durable/two-names",
	compat.UnstorableNamedQueue:    "topic/queue-name-unstorable",
	compat.NoDurableDeleted:        "topic-durable/queue-name",
	compat.DiscardedDeadLetters:    "arguments/refused",
	compat.InvalidDeadLetterTarget: "arguments/refused",
	compat.ArgumentDiffers:         "arguments/remembered",
	compat.ArgumentKeepsMore:       "arguments/keeps-more",
	compat.LongerMaxAge:            "arguments/stored-topic-age",
	compat.MisspelledQueue:         "destination/misspelled-queue",
	compat.DurableSessionQueue:     "session-queue/keeps-more",
	compat.TransientQueue:          "arguments/remembered",
	compat.ArgumentNotPermitted:    "arguments/not-permitted",
	compat.NackWithoutRedelivery:   "nack/topic-warning",
	compat.NoSharedDeadLetterQueue: "deadletter/activemq-dlq-warning",
	compat.AnotherHost:             "connect/host-second-value",
	compat.MalformedHeartbeat:      "heartbeat/malformed",
	compat.OmittedHeader:           "escape/omitted-warning",
	compat.ForeignUserID:           "headers/user-id",
	compat.UnknownPrefix:           "topic/default-pattern",
	compat.UndeclaredExchange:      "profile/rabbitmq-undeclared-exchange",
	compat.ManySessionNames:        "session-queue/suggested",
	compat.InvalidValue:            "profile/activemq-values",
	compat.OtherQueueWildcard:      "several-queues/refused",
	compat.AutoTypedTopic:          "destination/auto-type",
	compat.DurableNameOnQueue:      "destination/auto-type",
	compat.OtherHeader:             "foreign/activemq",

	compat.ExpiryTargetNotPermitted:   "arguments/not-permitted",
	compat.AcceptedUndeclaredExchange: "destination/explicit-default-pattern",
}

var scopesByCommand = map[string]compat.Scope{
	"CONNECT": compat.Connect, "SEND": compat.Send, "SUBSCRIBE": compat.Subscribe, "UNSUBSCRIBE": compat.Unsubscribe, "NACK": compat.Nack,
}

// TestEveryRowHasScripts checks that effectScripts and conditionScripts cover the table.
func TestEveryRowHasScripts(t *testing.T) {
	hasScript := func(header string) bool {
		return len(effectScripts["SEND "+header])+len(effectScripts["SUBSCRIBE "+header]) > 0
	}
	wantedCounts := map[string]int{}
	for _, rule := range slices.Concat(headerRules(), compat.Destinations) {
		switch {
		case rule.Condition != "":
			if conditionScripts[rule] == "" {
				t.Errorf("conditionScripts lacks %s (%s)", rule.Name, rule.Condition)
			}
		case rule.AliasOf != "":
			if hasScript(rule.AliasOf) && !hasScript(rule.Name) {
				t.Errorf("effectScripts lacks the alias %s", rule.Name)
			}
		case rule.Handling == compat.Supported && !slices.Contains(compat.Destinations, rule):
			for command, scope := range scopesByCommand {
				if rule.Scope&scope != 0 {
					wantedCounts[command+" "+rule.Name]++
				}
			}
		}
	}
	for key, want := range wantedCounts {
		if got := len(effectScripts[key]); got < want {
			t.Errorf("effectScripts[%q] has %d scripts, want %d", key, got, want)
		}
	}
	for key, names := range effectScripts {
		for _, name := range names {
			if text := readScript(t, name); withoutHeader(text, key) == text {
				t.Errorf("%s does not send %s", name, key)
			}
		}
	}
}

// TestSupportedHeadersTakeEffect removes each supported header from its script, which must then fail. TestConformance
// checks that the unchanged script passes. Many scripts fail by waiting for a frame, so all run on the fake clock.
func TestSupportedHeadersTakeEffect(t *testing.T) {
	t.Parallel()
	for key, names := range effectScripts {
		for _, name := range names {
			t.Run(key+"/"+name, bubble.Wrap(func(t *testing.T) {
				script := parseScript(t, name, withoutHeader(readScript(t, name), key))
				if runNewestVersion(startInBubble(t, script), script) == nil {
					t.Error("the script also passes without the header")
				}
			}))
		}
	}
}

// TestConditionalRows runs the script of each row that has a condition, and checks that the server gives the row's
// advice.
func TestConditionalRows(t *testing.T) {
	t.Parallel()
	servers := testserver.NewPool[*testserver.Server](t)
	rulesByScript := map[string][]*compat.Rule{}
	for rule, name := range conditionScripts {
		rulesByScript[name] = append(rulesByScript[name], rule)
	}
	for name, rules := range rulesByScript {
		script := parseScript(t, name, readScript(t, name))
		t.Run(name, withServer(servers, script, func(t *testing.T, server *testserver.Server) {
			if err := runNewestVersion(server, script); err != nil {
				t.Fatal(err)
			}
			for _, rule := range rules {
				if rule.Handling == compat.Refused {
					server.WaitForLog(t, jsonText(rule.PlainText()))
				} else {
					server.WaitForLog(t, jsonText(rule.Text))
				}
			}
		}))
	}
}

func runNewestVersion(server *testserver.Server, script *conformance.Script) error {
	return conformance.Run(conformance.Env{Server: server}, script, slices.Max(script.Versions))
}

func readScript(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("testdata/" + name + ".txt")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func parseScript(t *testing.T, name, text string) *conformance.Script {
	t.Helper()
	script, err := conformance.Parse(name, text)
	if err != nil {
		t.Fatal(err)
	}
	return script
}

// withoutHeader removes a header from the frames that a script sends. key is the command, a space and the header.
func withoutHeader(text, key string) string {
	command, header, _ := strings.Cut(key, " ")
	sendsCommand := regexp.MustCompile(`(?m)^.*\b[a-z]\d?(> ` + command + `| ` + strings.ToLower(command) + `) .*$`)
	headerWord := regexp.MustCompile(` (` + regexp.QuoteMeta(header) + `:\S*|"` + regexp.QuoteMeta(header) + `:[^"]*")`)
	return sendsCommand.ReplaceAllStringFunc(text, func(step string) string { return headerWord.ReplaceAllString(step, "") })
}
