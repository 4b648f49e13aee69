package judges_test

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/interop/judges"
)

// requiredDocTextBySession maps the name of a scripted session to text that the migration guides in docs/ must contain.
// In these sessions natstomp rejects a frame that another broker accepts. Sessions about unsupported headers are not
// listed, because the test searches the guides for the header's name instead.
var requiredDocTextBySession = map[string]string{
	"destination/star-in-send":   "`SEND /topic/a.*`",
	"destination/trailing-slash": "`SEND /queue/a/`",
	"error/http":                 "listeners speak only STOMP",
	"login/none-given":           "clients that send no login",
	"topic/no-wildcard-in-name":  "`SUBSCRIBE /topic/a.b*`",
	"transaction/twice":          "BEGIN with the name of an open transaction",
}

// TestMigrationPages finds the recorded frames that natstomp rejects but ActiveMQ or RabbitMQ accepts. It checks that
// the migration guide for that broker mentions the header or destination that causes the rejection.
func TestMigrationPages(t *testing.T) {
	obsoleteEntries := maps.Clone(requiredDocTextBySession)
	for broker, ignoredPrefixes := range map[string][]string{
		// Each list has the prefixes of the headers that the broker does not support. The broker's users do not send
		// those headers, so its migration page need not mention them.
		judges.ActiveMQ: {"x-", "durable", "auto-delete", "exclusive", "requeue", "prefetch-count", "user-id"},
		judges.RabbitMQ: {"activemq.", "JMS", "AMQ_"},
	} {
		text, err := os.ReadFile("../../../docs/migrate/" + broker + ".md")
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range loadSessions(t) {
			for _, step := range s.Steps {
				if !isRejection(step.Responses[judges.Natstomp]) || isRejection(step.Responses[broker]) {
					continue
				}
				delete(obsoleteEntries, s.Name)
				requiredTexts := []string{requiredDocTextBySession[s.Name]}
				if requiredTexts[0] == "" {
					requiredTexts = extensionHeaders(step, ignoredPrefixes)
				}
				for _, want := range requiredTexts {
					if !strings.Contains(string(text), want) {
						t.Errorf("%s, %s: the page about %s does not say %q", s.Name, step, broker, want)
					}
				}
			}
		}
	}
	for name := range obsoleteEntries {
		t.Errorf("%s is in requiredDocTextBySession, but natstomp rejects nothing there that another broker accepts", name)
	}
}

func isRejection(responses []string) bool {
	return slices.ContainsFunc(responses, func(a string) bool { return strings.Contains(a, "< ERROR") || strings.HasSuffix(a, " closed") })
}

// extensionHeaders returns the names of the step's non-standard headers, except those that start with one of
// ignoredPrefixes. Each name has a leading backquote, as in the migration pages.
func extensionHeaders(step *judges.Step, ignoredPrefixes []string) []string {
	var names []string
	for _, word := range step.Args {
		name, _, ok := strings.Cut(word, ":")
		if ok && !slices.Contains([]string{"destination", "id", "receipt", "ack", "transaction"}, name) &&
			!slices.ContainsFunc(ignoredPrefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
			names = append(names, "`"+name)
		}
	}
	return names
}
