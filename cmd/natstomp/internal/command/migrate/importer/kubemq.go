package importer

import (
	"cmp"
	"encoding/json"
	jsonv2 "encoding/json/v2"
	"fmt"
	"maps"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/connector/auth"
)

// kubeMQRule is an access rule of KubeMQ. It allows each of its actions on each of its resources. ClientID and Channel
// are Go regular expressions, which match anywhere in a name.
type kubeMQRule struct {
	ClientID, Channel                              string
	Events, EventsStore, Queues, Commands, Queries bool
	Read, Write                                    bool
}

var (
	// kubeMQAlternative is like simpleAlternative, but its text can have tokenMark.
	kubeMQAlternative = regexp.MustCompile("^(\x01*)(\x03*)([^\x00-\x05*>%/]*)(\x03*)(\x02*)$")
	// finalSomeText matches ".+" as a whole name or after a dot. No token is empty in KubeMQ, so it equals ".*".
	finalSomeText = regexp.MustCompile("^(\x01*|.*\\.)\x05(\x02*)$")
)

// parseKubeMQ parses the access rules. As in KubeMQ, the case of a field's name does not matter. An unknown field is an
// error, because it could restrict its rule.
func (in *input) parseKubeMQ(file *node, content []byte) error {
	in.kubeMQ = file.use()
	return decodeJSON(content, &in.kubeMQRules, jsonv2.RejectUnknownMembers(true),
		jsonv2.MatchCaseInsensitiveNames(true), json.MatchCaseSensitiveDelimiter(true))
}

func (t *translation) translateKubeMQ() {
	t.reportAccess(nil, "The access rules have no logins. If your clients send a JWT, replace the auth section of "+
		ConfigFile+" as in https://natstomp.github.io/natstomp/migrate/kubemq/. Otherwise add each client ID as a user.")
	roles := map[string]string{} // by the expression for client IDs
	for i, r := range t.kubeMQRules {
		if t.err != nil {
			return
		}
		n := &node{name: fmt.Sprintf("rule %d ClientID=%.80q Channel=%.80q", i+1, r.ClientID, r.Channel), parent: t.kubeMQ}
		resources := enabled(map[string]bool{
			topics: r.Events, "events_store": r.EventsStore, queues: r.Queues, "commands": r.Commands, "queries": r.Queries,
		})
		actions := enabled(map[string]bool{read: r.Read, write: r.Write})
		clients, channels := expandKubeMQ(r.ClientID), expandKubeMQ(r.Channel)
		if clients == nil || channels == nil || resources == nil || actions == nil {
			t.reportAccess(n, "The rule grants nothing. It needs a resource, an action and two valid regular expressions.")
			continue
		}
		patterns := t.kubeMQPatterns(n, channels)
		if patterns == nil {
			continue
		}
		roles[r.ClientID] = cmp.Or(roles[r.ClientID], fmt.Sprintf("role:kubemq-%d", i+1))
		for _, subject := range t.kubeMQSubjects(n, r.ClientID, clients, roles[r.ClientID]) {
			for _, resource := range resources {
				for _, action := range actions {
					for _, pattern := range patterns {
						t.addRule(n, rule{subject, resource, pattern, action, allow})
					}
				}
			}
		}
	}
	t.restrictDerivedQueues(false)
}

// enabled returns the sorted names of the flags that are set.
func enabled(flags map[string]bool) []string {
	maps.DeleteFunc(flags, func(_ string, isSet bool) bool { return !isSet })
	return slices.Sorted(maps.Keys(flags))
}

// expandKubeMQ returns the alternatives of an expression, or nil if KubeMQ refuses it.
func expandKubeMQ(text string) []string {
	tree, err := syntax.Parse(text, syntax.Perl)
	switch {
	case err != nil || text == "":
		return nil
	case len(text) > maxExpressionLength:
		return []string{unknownMark}
	}
	return expand(tree)
}

// kubeMQPatterns returns the channels for the alternatives of a rule's Channel.
func (t *translation) kubeMQPatterns(n *node, alternatives []string) (patterns []string) {
	isExact := true
	for _, alternative := range alternatives {
		l, ok := parseLiteral(kubeMQAlternative, finalSomeText.ReplaceAllString(alternative, "$1\x03$2"))
		if !ok || strings.HasPrefix(l.text, "@") {
			isExact = false
			continue
		}
		l.text = strings.ReplaceAll(l.text, tokenMark, "*")
		found, isAll := l.patterns()
		if l.matchesAll() {
			return found
		}
		for _, pattern := range found {
			if isPlainChannel(pattern) {
				patterns = append(patterns, pattern)
			} else {
				isAll = false
			}
		}
		isExact = isExact && isAll
	}
	switch {
	case patterns == nil:
		t.reportAccess(n, "The rule grants nothing, because wildcards cannot express its Channel. Write rules for those channels.")
	case !isExact:
		n.name += " -> " + strings.Join(patterns, " ")
		t.reportAccess(n, "The Channel has no exact equivalent, so only the channels after the arrow are granted. KubeMQ also "+
			"matched others: a dot stands for any character, and without ^ and $ any text can come before and after.")
	}
	return patterns
}

// kubeMQSubjects returns the identities that a rule's ClientID names, and the role if it is a pattern.
func (t *translation) kubeMQSubjects(n *node, clientID string, alternatives []string, role string) (subjects []string) {
	isExact := true
	for _, alternative := range alternatives {
		l, ok := parseLiteral(simpleAlternative, finalSomeText.ReplaceAllString(alternative, "$1\x03$2"))
		if ok && l.matchesAll() {
			return []string{"*"}
		}
		isName := ok && !strings.ContainsAny(alternative, anyTextMark+someTextMark) && auth.CheckName(l.text) == nil
		if isName {
			subjects = append(subjects, l.text)
		}
		isExact = isExact && isName && l.hasStart && l.hasEnd
	}
	switch {
	case isExact:
	case slices.Equal(subjects, []string{clientID}):
		t.reportAccess(n, "The rule applies only to the client with exactly this ID. KubeMQ also applied it to each ID "+
			"that contains this text, with any character in place of a dot.")
	default:
		subjects = append(subjects, role)
		t.reportAccess(n, "A policy has no patterns for clients, so this ClientID becomes a role. For each client that it "+
			`should match, add the line "g, <client ID>, `+role+`" to the policy.`)
	}
	return subjects
}
