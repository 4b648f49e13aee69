package conformance

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// message is a received STOMP frame or NATS message. A NATS message has no command.
type message struct {
	command string
	headers []stompclient.Header
	body    []byte
}

// capturedVariables holds the header values that a step has saved in script variables, by variable name. For example,
// "message-id:$m" saves the message-id in the variable m.
type capturedVariables map[string]string

// match compares got with the headers and the body that the step expects, and returns the captured header values.
func (r *runner) match(st scriptStep, got message) (capturedVariables, error) {
	capturedVars := capturedVariables{}
	words := st.argWords
	if got.command != "" {
		if words[0] != got.command {
			return nil, fmt.Errorf("command: got %s, want %s", got.command, words[0])
		}
		words = words[1:]
	}
	listedHeaders := map[string]bool{}
	for _, w := range words {
		name, err := r.matchWord(w, got, capturedVars)
		if err != nil {
			return nil, err
		}
		listedHeaders[name] = true
	}
	if listedHeaders["*"] {
		for _, h := range got.headers {
			if !listedHeaders[h.Name] {
				return nil, fmt.Errorf("header %q is not expected", h.Name+":"+h.Value)
			}
		}
	}
	return capturedVars, r.matchBody(st, got)
}

// matchWord checks the headers of got against one word of a script step, such as "name:value" or "!name". If the word
// saves the header's value in a variable, matchWord adds the value to capturedVars. It returns the header's name. For
// the word "!*", which forbids unlisted headers, it returns "*".
func (r *runner) matchWord(word string, got message, capturedVars capturedVariables) (string, error) {
	if strings.HasPrefix(word, "!") {
		name := r.expand(word[1:])
		if name == "*" {
			return name, nil
		}
		if v, present := lookupHeader(got, name); present {
			return name, fmt.Errorf("header %q must be absent", name+":"+v)
		}
		return name, nil
	}
	name, want, ok := strings.Cut(word, ":")
	if !ok {
		return "", fmt.Errorf("script: %q is not a header", word)
	}
	name = r.expand(strings.ReplaceAll(name, "%3A", ":"))
	value, present := lookupHeader(got, name)
	if !present {
		return name, fmt.Errorf("header %q is missing", name)
	}
	return name, r.matchValue(name, want, value, capturedVars)
}

func (r *runner) matchValue(name, want, got string, capturedVars capturedVariables) error {
	switch {
	case want == "*":
		return nil
	case strings.HasPrefix(want, "=~"):
		re, err := regexp.Compile(r.expand(want[2:]))
		if err != nil {
			return fmt.Errorf("script: %w", err)
		}
		if !re.MatchString(got) {
			return fmt.Errorf("header %s: got %q, want a match of %q", name, got, re)
		}
		return nil
	case strings.HasPrefix(want, "~"):
		if wantSubstring := r.expand(want[1:]); !containsFold(got, wantSubstring) {
			return fmt.Errorf("header %s: got %q, want it to contain %q", name, got, wantSubstring)
		}
		return nil
	case strings.HasPrefix(want, "$") && !strings.HasPrefix(want, "${"):
		variable := r.expand(want[1:])
		earlierValue, ok := r.scriptVars[variable]
		if !ok {
			capturedVars[variable] = got
			return nil
		}
		want = earlierValue
	default:
		want = r.expand(want)
	}
	if got != want {
		return fmt.Errorf("header %s: got %q, want %q", name, got, want)
	}
	return nil
}

func (r *runner) matchBody(st scriptStep, got message) error {
	body := string(got.body)
	switch want := r.expand(st.body); {
	case !st.hasBody && got.command == "ERROR", want == "*":
		return nil
	case strings.HasPrefix(want, "~"):
		if !containsFold(body, want[1:]) {
			return fmt.Errorf("body: got %.300q, want it to contain %.300q", body, want[1:])
		}
	case body != want:
		return fmt.Errorf("body: got %.300q, want %.300q", body, want)
	}
	return nil
}

func containsFold(s, substr string) bool {
	return strings.Contains(strings.ToLower(s), strings.ToLower(substr))
}

func lookupHeader(m message, name string) (string, bool) {
	return stompclient.Frame{Headers: m.headers}.Lookup(name)
}

// variablePattern matches a script variable in one of the forms ${count*text}, ${stream:channel} and ${name}. If
// variables are nested, it matches only the innermost.
var variablePattern = regexp.MustCompile(`\$\{(?:([0-9]+)\*([^{}]*)|(stream:)?([^{}]+))\}`)

// expand replaces the variables in s, innermost first. It records an unknown variable in r.undefinedVarName, which
// fails the step.
func (r *runner) expand(s string) string {
	for strings.Contains(s, "${") {
		expanded := variablePattern.ReplaceAllStringFunc(s, func(v string) string {
			m := variablePattern.FindStringSubmatch(v)
			if m[1] != "" {
				n, _ := strconv.Atoi(m[1])
				return strings.Repeat(m[2], n)
			}
			if m[3] != "" {
				return rig.QueueStream(m[4])
			}
			if value, ok := r.scriptVars[m[4]]; ok {
				return value
			}
			r.undefinedVarName = v
			return ""
		})
		if expanded == s {
			break
		}
		s = expanded
	}
	return s
}
