package importer

import (
	"encoding/base64"
	"errors"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/router"
)

func TestKubeMQRulesInBase64(t *testing.T) {
	text := base64.StdEncoding.EncodeToString([]byte(`[{"ClientID": "ann", "Queues": true, "Channel": ".*", "Write": true}]`))
	got, err := translate(t, "input", text[:40]+"\r\n"+text[40:]+"\r\n")
	if want := "p, ann, queues, >, write, allow\n"; err != nil || got[PolicyFile] != want {
		t.Errorf("got %q, %v; want %q", got[PolicyFile], err, want)
	}
}

func TestErlangListIsNotKubeMQ(t *testing.T) {
	got, err := translate(t, "a.json", `{"users": []}`, "rabbitmq.config", "[{rabbit, []}].", "enabled_plugins", "[rabbitmq_stomp].")
	if err != nil || !regexp.MustCompile(`not used.*\n.*rabbitmq.config\n.*enabled_plugins`).MatchString(got[ReportFile]) {
		t.Errorf("got the report %q, %v", got[ReportFile], err)
	}
}

// kubeMQAllows decides as KubeMQ does.
func kubeMQAllows(rules []kubeMQRule) func(client, resource, channel string, action authz.Action) bool {
	compiled := map[string]*regexp.Regexp{}
	for _, r := range rules {
		compiled[r.ClientID] = regexp.MustCompile(r.ClientID)
		compiled[r.Channel] = regexp.MustCompile(r.Channel)
	}
	return func(client, resource, channel string, action authz.Action) bool {
		for _, r := range rules {
			hasResource := resource == queues && r.Queues || resource == topics && r.Events
			hasAction := action == authz.Read && r.Read || action == authz.Write && r.Write
			if hasResource && hasAction && compiled[r.ClientID].MatchString(client) && compiled[r.Channel].MatchString(channel) {
				return true
			}
		}
		return false
	}
}

func randomKubeMQRule(random *rand.Rand) kubeMQRule {
	pick := func(items ...string) string { return items[random.IntN(len(items))] }
	expression := func(parts ...string) string {
		text := pick("^", "^", "^", "")
		for range 1 + random.IntN(3) {
			text += pick(parts...)
		}
		return text + pick("$", "$", "")
	}
	return kubeMQRule{
		ClientID: expression("a", "a", "a", "b", "(a|b)", ".*", ".*", ".+", ".", `\.`, "b*", "b?", "|", `\*`, "role:r", "(?i:a)"),
		Channel: expression("a", "a", "b", `a\.`, `a\.`, `\.b`, `\.`, ".", ".*", ".*", ".+", "[^.]+", "[^.]*", "[ab]", "b*", "a+",
			`(\..*)?`, "|", "^", "$", `\b`, "(?i:a)", "ö", `dlq\.`, `Consumer\.`, `\*`, ">", "@", "/", `\{sub\}`, `\{claim:a\}`),
		Queues: random.IntN(3) > 0, Events: random.IntN(3) > 0, Read: random.IntN(3) > 0, Write: random.IntN(3) > 0,
	}
}

// TestKubeMQProperties checks that a policy allows nothing that the random rules did not, and that it allows the same
// if the report names no rule.
func TestKubeMQProperties(t *testing.T) {
	clients := []string{"a", "b", "A", "aa", "ab", "ba", "a.", "a.b"}
	channels := []string{"dlq.a", "dlq.a.b", "dlq.dlq.a", "Consumer.a.VirtualTopic.b", "a.a.b", "a.b.a.b", "axb", "A"}
	tokens := []string{"a", "b", "ab", "ö"}
	for _, first := range tokens {
		channels = append(channels, first)
		for _, second := range tokens {
			channels = append(channels, first+"."+second)
		}
	}
	exactCount := 0
	for seed := range uint64(600) {
		random := rand.New(rand.NewPCG(seed, 0))
		rules := []kubeMQRule{randomKubeMQRule(random), randomKubeMQRule(random)}[:1+seed%4/3]
		policy, isExact := translateKubeMQRules(t, rules)
		if isExact {
			exactCount++
		}
		wasAllowed := kubeMQAllows(rules)
		for _, client := range clients {
			session, err := policy.NewSession(client, []string{"r"}, nil)
			if err != nil {
				t.Fatal(err)
			}
			for _, channel := range channels {
				resource := []string{queues, queues, topics, topics, "user"}[random.IntN(5)]
				action := []authz.Action{authz.Read, authz.Write}[random.IntN(2)]
				got := session.Allowed(action, resource, channel)
				want := wasAllowed(client, resource, channel, action)
				if resource == queues && action == authz.Read { // The client also receives the messages of the source.
					if router.IsDeadLetterChannel(channel) {
						want = want && wasAllowed(client, queues, router.DeadLetterSource(channel), action)
					} else if topic, ok := strings.CutPrefix(channel, "Consumer.a."); ok {
						want = want && wasAllowed(client, topics, topic, action)
					}
				}
				if got && !want || isExact && got != want {
					t.Fatalf("seed %d: %+v: %s %v %s %s: got %v, want %v", seed, rules, client, action, resource, channel, got, want)
				}
			}
		}
	}
	if exactCount < 10 {
		t.Errorf("only %d translations were exact", exactCount)
	}
}

// translateKubeMQRules returns the policy for the rules, and whether the report names none of them.
func translateKubeMQRules(t *testing.T, rules []kubeMQRule) (*authz.Authorizer, bool) {
	authorizer, err := authz.New(authz.Config{})
	if err != nil {
		t.Fatal(err)
	}
	result := &translation{input: &input{kubeMQ: &node{name: "rules.json"}, kubeMQRules: rules}, policy: newPolicy()}
	result.translateKubeMQ() // Translate would also hash the password of the placeholder user.
	if err := errors.Join(result.err, authorizer.Load("", result.formatPolicy())); err != nil {
		t.Fatalf("%+v: %v", rules, err)
	}
	return authorizer, !strings.Contains(string(result.formatReport()), "rules.json")
}

// TestPlaceholderInNameGrantsNothing checks that a real name is never written as a placeholder, which would match the
// channels of other names.
func TestPlaceholderInNameGrantsNothing(t *testing.T) {
	for _, name := range []string{"{sub}", "{SUB}", "{claim:a}", "{Claim:a}"} {
		channel := strconv.Quote("^" + regexp.QuoteMeta(name) + "$")
		files, err := translate(t, "input", `[{"ClientID": ".*", "Queues": true, "Read": true, "Channel": `+channel+"}]")
		if policy := files[PolicyFile]; err != nil || strings.Contains(policy, "allow") {
			t.Errorf("%s: got %q and %v, want no allow rule", name, policy, err)
		}
	}
}
