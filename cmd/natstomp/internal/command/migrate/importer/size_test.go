package importer

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
)

// repeat joins n copies of text, in which each "№" becomes the number of the copy.
func repeat(n int, text, separator string) string {
	items := make([]string, n)
	for i := range items {
		items[i] = strings.ReplaceAll(text, "№", strconv.Itoa(i))
	}
	return strings.Join(items, separator)
}

// largeDefinitions has n users, permissions, queues, policies, exchanges and bindings.
func largeDefinitions(n int) string {
	list := func(n int, item string) string { return "[" + repeat(n, item, ",") + "]" }
	return `{"rabbit_version": "4.1.0", "users": ` +
		list(n, `{"name": "u№", "password_hash": "c2FsdC0DvDCjx7iBlNioz2E+K3sM5dB/XgODZUVoSooh6uR6"}`) +
		`, "permissions": ` + list(n, `{"user": "u№", "vhost": "/", "read": "^app№-", "write": "^app№-"}`) +
		`, "queues": ` + list(n/2, `{"name": "app№-dead"}, {"name": "app№-work", "type": "quorum"}`) +
		`, "policies": ` + list(n, `{"pattern": "^app№-work$", "definition": {"dead-letter-exchange": "app№-x"}}`) +
		`, "exchanges": ` + list(n, `{"name": "app№-x", "type": "direct"}`) +
		`, "bindings": ` + list(n/2, `{"source": "app№-x", "destination": "app№-dead", "routing_key": "app№-work"},
			{"source": "amq.direct", "destination": "app№-dead", "routing_key": "k№"}`) + "}"
}

// largeActiveMQ has n queues, each with its own dead-letter queue and permissions.
func largeActiveMQ(n int) string {
	return `<broker><destinations>` + repeat(n, `<queue physicalName="app№.q"/>`, "\n") +
		`</destinations><destinationPolicy><policyMap><policyEntries>` +
		repeat(n, `<policyEntry queue="app№.q"><deadLetterStrategy>
			<individualDeadLetterStrategy/></deadLetterStrategy></policyEntry>`, "\n") +
		`</policyEntries></policyMap></destinationPolicy>
		<plugins><authorizationPlugin><map><authorizationMap><authorizationEntries>
		<authorizationEntry queue="ActiveMQ.DLQ.>" read="ops"/>` +
		repeat(n, `<authorizationEntry queue="app№.>" read="g№,ops" write="g№"/>`, "\n") +
		`</authorizationEntries></authorizationMap></map></authorizationPlugin></plugins></broker>`
}

// BenchmarkTranslate shows whether the cost is linear: ten times the queues should take about ten times as long.
func BenchmarkTranslate(b *testing.B) {
	for broker, generate := range map[string]func(int) string{"RabbitMQ": largeDefinitions, "ActiveMQ": largeActiveMQ} {
		for _, n := range []int{1000, 10_000} {
			b.Run(fmt.Sprintf("%s/%d", broker, n), func(b *testing.B) {
				paths := writeFiles(b, "input", generate(n))
				b.ReportAllocs()
				for b.Loop() {
					if _, err := Translate(paths, b.TempDir()); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}

// TestSimilarNames checks that the indexes by prefix tell app1 from app10.
func TestSimilarNames(t *testing.T) {
	got, err := translate(t, "input", largeDefinitions(24))
	if err != nil {
		t.Fatal(err)
	}
	for _, app := range []string{"1", "10", "11"} {
		for name, want := range map[string]string{
			ConfigFile: "- queue: app№-work\n      dead_letter_queue: app№-dead\n",
			PolicyFile: "p, u№, queues, app№-dead, read, allow\np, u№, queues, app№-work, read, allow\n" +
				"p, u№, events, stomp.exchange.app№-x.>, write, allow\np, u",
		} {
			if want = strings.ReplaceAll(want, "№", app); !strings.Contains(got[name], want) {
				t.Errorf("%s lacks %q:\n%s", name, want, got[name])
			}
		}
	}
}

func TestTooManyPasswords(t *testing.T) {
	users := repeat(maxHashedPasswords+1, `<authenticationUser username="u№" password="a"/>`, "")
	_, err := translate(t, "input", "<broker><plugins><simpleAuthenticationPlugin><users>"+users+
		"</users></simpleAuthenticationPlugin></plugins></broker>")
	if err == nil || !strings.Contains(err.Error(), "more than 2000 users") {
		t.Errorf("got the error %v, want one about the number of users", err)
	}
}
