package authz_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/casbin/casbin/v2"
	"github.com/casbin/casbin/v2/model"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// scenario is a generated policy together with the identity and roles of one client. The rules use only a few distinct
// tokens, so a test can try every possible channel.
type scenario struct {
	rules        []authz.Rule
	roleBindings [][2]string
	identity     string
	loginRoles   []string
}

// channelAlphabet holds the tokens from which test channels are built. No rule names the last token, "z", so only a
// wildcard can match it.
var channelAlphabet = []string{"x~2Ey", "b", "al", "z"}

// maxPatternTokens is the maximum number of tokens in a generated rule or subscription. Generated channels without
// wildcards may be one token longer.
const maxPatternTokens = 3

func randomScenario(r *rand.Rand) scenario {
	pick := func(list ...string) string { return list[r.IntN(len(list))] }
	s := scenario{identity: pick("al", "al", "b", "x.y", "x.y", "")}
	roles := []string{"role:1", "role:2", "role:3"}
	for range 1 + r.IntN(12) {
		s.rules = append(s.rules, authz.Rule{
			Subject:  pick("*", s.identity, s.identity, "al", "b", "x.y", roles[0], roles[1], roles[2]),
			Resource: pick("events", "events", "events", "user", "user", "*", "queues"), Channel: randomPattern(r, true),
			Action: pick("read", "read", "read", "*", "write"), Effect: pick("allow", "allow", "allow", "deny"),
		})
	}
	for i, rule := range s.rules {
		if rule.Channel == "*" {
			s.rules[i].Effect = "allow" // The built-in model refuses such a deny rule.
		}
	}
	for range r.IntN(3) {
		memberRoleIndex := r.IntN(3)
		s.roleBindings = append(s.roleBindings, [2]string{pick("al", "b", "x.y", roles[memberRoleIndex]), roles[min(memberRoleIndex+1+r.IntN(2), 2)]})
	}
	s.roleBindings = slices.DeleteFunc(s.roleBindings, func(l [2]string) bool { return l[0] == l[1] })
	for range r.IntN(2) {
		s.loginRoles = append(s.loginRoles, pick("1", "2", "3"))
	}
	// Drop the rules for the anonymous client, because a policy that names it is invalid.
	s.rules = slices.DeleteFunc(s.rules, func(r authz.Rule) bool { return r.Subject == "" })
	return s
}

func randomPattern(r *rand.Rand, allowPlaceholder bool) string {
	parts := make([]string, 1+r.IntN(maxPatternTokens))
	for i := range parts {
		parts[i] = channelAlphabet[r.IntN(len(channelAlphabet)-1)]
		switch r.IntN(6) {
		case 0:
			parts[i] = "*"
		case 1:
			if allowPlaceholder {
				parts[i] = "{sub}"
			}
		case 2:
			if i == len(parts)-1 {
				parts[i] = ">"
			}
		}
	}
	return strings.Join(parts, ".")
}

func (s scenario) policy() string {
	var b strings.Builder
	for _, r := range s.rules {
		b.WriteString(r.String() + "\n")
	}
	for _, l := range s.roleBindings {
		fmt.Fprintf(&b, "g, %s, %s\n", l[0], l[1])
	}
	return b.String()
}

// allChannels lists every channel without wildcards that can be built from channelAlphabet.
var allChannels = func() (all []string) {
	prefixes := []string{""}
	for range maxPatternTokens + 1 {
		var longerPrefixes []string
		for _, head := range prefixes {
			for _, t := range channelAlphabet {
				longerPrefixes = append(longerPrefixes, head+t+".")
			}
		}
		for _, channel := range longerPrefixes {
			all = append(all, strings.TrimSuffix(channel, "."))
		}
		prefixes = longerPrefixes
	}
	return all
}()

// subjectMatches is an independent implementation of NATS subject matching.
func subjectMatches(pattern, channel string) bool {
	p, c := strings.Split(pattern, "."), strings.Split(channel, ".")
	if last := len(p) - 1; p[last] == ">" {
		return len(c) > last && subjectMatches(strings.Join(append(slices.Clone(p[:last]), "*"), "."), strings.Join(append(slices.Clone(c[:last]), c[last]), "."))
	}
	return slices.EqualFunc(p, c, func(p, c string) bool { return p == "*" || p == c })
}

// channelSet is a bit set of indexes into allChannels.
type channelSet [6]uint64

var matchingChannelsCache = make(map[string]channelSet)

func matchingChannels(pattern string) channelSet {
	set, isCached := matchingChannelsCache[pattern]
	if !isCached {
		for i, channel := range allChannels {
			if subjectMatches(pattern, channel) {
				set[i/64] |= 1 << (i % 64)
			}
		}
		matchingChannelsCache[pattern] = set
	}
	return set
}

// isSubsetOf reports whether other contains every channel in s.
func (s channelSet) isSubsetOf(other channelSet) bool { return s.intersect(other) == s }

func (s channelSet) intersects(other channelSet) bool { return s.intersect(other) != channelSet{} }

func (s channelSet) intersect(other channelSet) channelSet {
	for i := range s {
		s[i] &= other[i]
	}
	return s
}

// subtract returns the channels that are in s but not in other.
func (s channelSet) subtract(other channelSet) channelSet {
	for i := range s {
		s[i] &^= other[i]
	}
	return s
}

// subjects returns the names under which a rule can apply to the scenario's client: "*", its identity and all of its
// roles.
func (s scenario) subjects() map[string]bool {
	all := map[string]bool{"*": true, s.identity: s.identity != ""}
	for _, c := range s.loginRoles {
		all["role:"+c] = true
	}
	// Each pass adds at least one more level of inherited roles. There cannot be more levels than role bindings, so one
	// pass per binding is enough.
	for range s.roleBindings {
		for _, l := range s.roleBindings {
			if all[l[0]] {
				all[l[1]] = true
			}
		}
	}
	return all
}

// applicableRules returns the rules that apply to the scenario's client for a resource and action. It replaces the
// placeholder {sub} in them with the client's token. For an anonymous client, it stands for no token in an allow rule,
// and for all tokens in a deny rule.
func (s scenario) applicableRules(resource, action string) (rules []authz.Rule) {
	subjects := s.subjects()
	for _, r := range s.rules {
		if !subjects[r.Subject] || r.Resource != "*" && r.Resource != resource || r.Action != "*" && r.Action != action {
			continue
		}
		token := strings.ReplaceAll(s.identity, ".", "~2E")
		if token == "" && r.Effect == "deny" {
			token = "*"
		}
		r.Channel = strings.ReplaceAll(r.Channel, "{sub}", token)
		rules = append(rules, r)
	}
	return rules
}

// allowedChannels returns the set of concrete channels that rules allow.
func allowedChannels(rules []authz.Rule) (allowed channelSet) {
	for _, effect := range []string{"allow", "deny"} {
		for _, r := range rules {
			switch set := matchingChannels(r.Channel); {
			case r.Effect != effect:
			case effect == "allow":
				for i := range set {
					allowed[i] |= set[i]
				}
			default:
				allowed = allowed.subtract(set)
			}
		}
	}
	return allowed
}

// isSubscriptionAllowed reports whether rules allow a wildcard subscription to pattern. It enumerates the channels that
// pattern matches. A single allow rule must match all of them, and no deny rule may match any of them.
func isSubscriptionAllowed(rules []authz.Rule, pattern string) bool {
	isCovered := false
	for _, r := range rules {
		if r.Effect == "deny" && matchingChannels(pattern).intersects(matchingChannels(r.Channel)) {
			return false
		}
		isCovered = isCovered || r.Effect == "allow" && matchingChannels(pattern).isSubsetOf(matchingChannels(r.Channel))
	}
	return isCovered
}

// TestOracle compares Allowed with a brute-force implementation for random policies, logins and channels. It also
// checks that an allowed wildcard subscription cannot receive a message on a denied channel.
func TestOracle(t *testing.T) {
	remainingChecks := tier.Pick(10_000, 100_000)
	r := rand.New(rand.NewPCG(4, 8))
	a, err := authz.New(authz.Config{})
	if err != nil {
		t.Fatal(err)
	}
	var outcomeCounts struct{ wildcardAllowed, wildcardDenied, exactAllowed, exactDenied int }
	for remainingChecks > 0 {
		sc := randomScenario(r)
		if len(sc.rules) == 0 {
			continue
		}
		mustLoad(t, a, sc.policy())
		resource := []string{"events", "user"}[r.IntN(2)]
		rules, s := sc.applicableRules(resource, "read"), newSession(t, a, sc.identity, sc.loginRoles...)
		for range 4 {
			remainingChecks--
			pattern := randomPattern(r, false)
			got := s.Allowed(authz.Read, resource, pattern)
			if want := isSubscriptionAllowed(rules, pattern); got != want {
				t.Fatalf("SUBSCRIBE %s by %q with %v: got %t, want %t\n%s", pattern, sc.identity, sc.loginRoles, got, want, sc.policy())
			}
			if got {
				outcomeCounts.wildcardAllowed++
				if deniedChannels := matchingChannels(pattern).subtract(allowedChannels(rules)); deniedChannels != (channelSet{}) {
					t.Fatalf("SUBSCRIBE %s by %q with %v: got %v delivered, want none of them\n%s", pattern, sc.identity, sc.loginRoles, deniedChannels, sc.policy())
				}
			} else {
				outcomeCounts.wildcardDenied++
			}
			index := r.IntN(len(allChannels))
			channel := allChannels[index]
			got, want := s.Allowed(authz.Read, resource, channel), allowedChannels(rules)[index/64]>>(index%64)&1 == 1
			if got != want {
				t.Fatalf("%s by %q with %v: got %t, want %t\n%s", channel, sc.identity, sc.loginRoles, got, want, sc.policy())
			}
			if got {
				outcomeCounts.exactAllowed++
			} else {
				outcomeCounts.exactDenied++
			}
		}
	}
	t.Logf("%+v", outcomeCounts)
	if min(outcomeCounts.wildcardAllowed, outcomeCounts.wildcardDenied, outcomeCounts.exactAllowed, outcomeCounts.exactDenied) < 100 {
		t.Errorf("got %+v, want a hundred of each", outcomeCounts)
	}
}

// modelVariants maps names to functions that derive a supported custom model from the default model.
var modelVariants = map[string]func(string) string{
	"default":  func(m string) string { return m },
	"first":    strings.NewReplacer("some(where (p.eft == allow)) && !some(where (p.eft == deny))", "priority(p.eft) || deny").Replace,
	"open":     strings.NewReplacer("some(where (p.eft == allow)) && !some(where (p.eft == deny))", "!some(where (p.eft == deny))").Replace,
	"no roles": strings.NewReplacer("[role_definition]\ng = _, _\n", "", "g(r.sub, p.sub)", "r.sub == p.sub").Replace,
	"master":   strings.NewReplacer(`p.sub == "*" ||`, `p.sub == "*" || r.sub == "b" ||`).Replace,
	"root":     strings.NewReplacer(`(p.res == "*"`, `(r.sub == "al" || p.res == "*"`).Replace,
}

// TestMatchesPlainCasbin checks that this package reaches the same decisions as an unmodified Casbin enforcer. That
// enforcer gets all rules and uses Casbin's own role manager, whereas this package preselects the rules and resolves
// roles itself.
func TestMatchesPlainCasbin(t *testing.T) {
	r := rand.New(rand.NewPCG(15, 16))
	for name, edit := range modelVariants {
		t.Run(name, func(t *testing.T) {
			text := edit(authz.DefaultModel)
			if name != "default" && text == authz.DefaultModel {
				t.Fatal("the model is the default")
			}
			a, err := authz.New(authz.Config{Model: text})
			if err != nil {
				t.Fatal(err)
			}
			for range tier.Pick(100, 300) {
				sc := randomScenario(r)
				// Skip empty policies and anonymous clients. An anonymous client has the empty identity, which the
				// unmodified Casbin enforcer would treat as an ordinary user name.
				if len(sc.rules) == 0 || sc.identity == "" {
					continue
				}
				sc.loginRoles = nil // An unmodified Casbin enforcer knows only the roles that the policy assigns.
				if name == "no roles" {
					sc.roleBindings = nil
					for i, rule := range sc.rules {
						if strings.HasPrefix(rule.Subject, "role:") {
							sc.rules[i].Effect = "allow" // The model would ignore a deny rule, which is an error.
						}
					}
				}
				mustLoad(t, a, sc.policy())
				s := newSession(t, a, sc.identity)
				enforcer := newPlainEnforcer(t, text, sc)
				for range 10 {
					channel := allChannels[r.IntN(len(allChannels))]
					resource := authz.Resources()[r.IntN(len(authz.Resources()))]
					want, err := enforcer.Enforce(sc.identity, resource, channel, "read")
					if err != nil {
						t.Fatal(err)
					}
					if got := s.Allowed(authz.Read, resource, channel); got != want {
						t.Fatalf("%s by %q: got %t, want %t\n%s", channel, sc.identity, got, want, sc.policy())
					}
				}
			}
		})
	}
}

// newPlainEnforcer returns an unmodified Casbin enforcer that holds the whole policy. Its chanMatch function supports
// only requested channels without wildcards.
func newPlainEnforcer(t *testing.T, text string, sc scenario) *casbin.Enforcer {
	t.Helper()
	m, err := model.NewModelFromString(text)
	if err != nil {
		t.Fatal(err)
	}
	e, err := casbin.NewEnforcer(m)
	if err != nil {
		t.Fatal(err)
	}
	e.AddFunction("chanMatch", func(args ...any) (any, error) {
		return subjectMatches(strings.ReplaceAll(args[1].(string), "{sub}", authz.IdentityToken(args[2].(string))), args[0].(string)), nil
	})
	for _, r := range sc.rules {
		if _, err := e.AddPolicy(r.Subject, r.Resource, r.Channel, r.Action, r.Effect); err != nil {
			t.Fatal(err)
		}
	}
	for _, l := range sc.roleBindings {
		if _, err := e.AddGroupingPolicy(l[0], l[1]); err != nil {
			t.Fatal(err)
		}
	}
	return e
}
