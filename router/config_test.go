package router_test

import (
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

// quoteAsInErrorMessage quotes s in the same way as the text of a router.Error. Colons, backslashes and unprintable
// characters are replaced by "?".
func quoteAsInErrorMessage(s string) string {
	q := goEscapePattern.ReplaceAllString(strconv.Quote(s), "?")
	return strings.NewReplacer(":", "?", "\ufffd", "?").Replace(q)
}

var goEscapePattern = regexp.MustCompile(`\\(x..|u....|U........|.)`)

func TestDefaultConfig(t *testing.T) {
	want := config.Destinations{BareNames: "queues", Subjects: config.Subjects{
		Store: "stomp.store.", Queue: "stomp.queue.", Command: "stomp.command.", Query: "stomp.query.",
	}}
	if got := config.DefaultDestinations(); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// TestConfigErrors makes one invalid change to the default configuration and checks the resulting error.
func TestConfigErrors(t *testing.T) {
	const (
		queueErrorPrefix        = "destinations.subjects.queue: "
		topicErrorPrefix        = "destinations.subjects.topic: "
		reservedPrefixErrorText = ` must not start with "$", "_" or "@", which are reserved for NATS and natstomp`
	)
	withQueuePrefix := func(prefix string) func(*config.Destinations) {
		return func(c *config.Destinations) { c.Subjects.Queue = prefix }
	}
	withTopicPrefix := func(prefix string) func(*config.Destinations) {
		return func(c *config.Destinations) { c.Subjects.Topic = prefix }
	}
	longToken := strings.Repeat("a", 512)
	for _, tt := range []struct {
		name       string
		editConfig func(*config.Destinations)
		want       string
	}{
		{"default pattern unknown", withDefaultPattern("topic"), `destinations.default_pattern: must be events, queues, store, auto or none, not "topic"`},
		{"bare names unknown", withBareNames("queue"), `destinations.bare_names: must be events, queues, store, auto or none, not "queue"`},
		{"bare names empty", withBareNames(""), `destinations.bare_names: must be events, queues, store, auto or none, not ""`},
		{"empty", withQueuePrefix(""), queueErrorPrefix + "must not be empty"},
		{"no dot at the end", withQueuePrefix("q"), queueErrorPrefix + `"q" must end with a dot`},
		{"only a dot", withQueuePrefix("."), queueErrorPrefix + `"." is invalid because it has an empty token (two dots in a row, or a leading or trailing dot)`},
		{"leading dot", withQueuePrefix(".q."), queueErrorPrefix + `".q." is invalid because it has an empty token (two dots in a row, or a leading or trailing dot)`},
		{"two dots", withQueuePrefix("a..q."), queueErrorPrefix + `"a..q." is invalid because it has an empty token (two dots in a row, or a leading or trailing dot)`},
		{"star", withQueuePrefix("a.*."), queueErrorPrefix + `"a.*." must not contain "*", ">" or "/"`},
		{"tail", withTopicPrefix("a>."), topicErrorPrefix + `"a>." must not contain "*", ">" or "/"`},
		{"slash", withTopicPrefix("a/b."), topicErrorPrefix + `"a/b." must not contain "*", ">" or "/"`},
		{"space", withTopicPrefix("a b."), topicErrorPrefix + `"a b." is invalid because it contains a space`},
		{"line feed", withTopicPrefix("a\n."), topicErrorPrefix + `"a\n." is invalid because it contains the control character U+000A`},
		{"UTF-8", withTopicPrefix("\xff."), topicErrorPrefix + `"\xff." is invalid because it is not valid UTF-8`},
		{"JetStream", withQueuePrefix("$JS."), queueErrorPrefix + `"$JS."` + reservedPrefixErrorText},
		{"internal", withTopicPrefix("_natstomp."), topicErrorPrefix + `"_natstomp."` + reservedPrefixErrorText},
		{"too long", withQueuePrefix(longToken + "."), queueErrorPrefix + "is 513 bytes long, but the limit is 512"},
		{"same", withQueuePrefix("stomp.store."), queueErrorPrefix + `"stomp.store." overlaps "stomp.store." of destinations.subjects.store`},
		{"inside another", withQueuePrefix("stomp.store.q."), queueErrorPrefix + `"stomp.store.q." overlaps "stomp.store." of destinations.subjects.store`},
		{"around another", func(c *config.Destinations) {
			c.Subjects = config.Subjects{Store: "s.", Queue: "q.c.", Command: "c.", Query: "q."}
		}, `destinations.subjects.query: "q." overlaps "q.c." of destinations.subjects.queue`},
		{"topic around a queue", func(c *config.Destinations) {
			c.Subjects = config.Subjects{Topic: "t.", Store: "s.", Queue: "t.q.", Command: "c.", Query: "y."}
		}, queueErrorPrefix + `"t.q." overlaps "t." of destinations.subjects.topic`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			c := config.DefaultDestinations()
			tt.editConfig(&c)
			r, err := router.New(c)
			if r != nil || err == nil || err.Error() != tt.want {
				t.Errorf("got %v, %v, want no router and the error %s", r, err, tt.want)
			}
		})
	}
}

func TestConfigReportsAllErrors(t *testing.T) {
	_, err := router.New(config.Destinations{DefaultPattern: "x", Subjects: config.Subjects{Topic: "t", Store: "s.", Queue: "s."}})
	if err == nil {
		t.Fatal("got no error, want six errors")
	}
	var got []string
	for line := range strings.Lines(err.Error()) {
		key, _, _ := strings.Cut(line, ":")
		got = append(got, strings.TrimPrefix(key, "destinations."))
	}
	want := "bare_names default_pattern subjects.topic subjects.queue subjects.command subjects.query"
	if strings.Join(got, " ") != want {
		t.Errorf("got errors for %v, want %v", got, want)
	}
}

// TestReservedFollowsSubjects configures custom subject prefixes and checks that a topic cannot start with the first
// token of any of them. The token "stomp" must stay reserved too, because the subjects of users and exchanges always
// start with it.
func TestReservedFollowsSubjects(t *testing.T) {
	customRouter := newRouter(t, func(c *config.Destinations) {
		c.Subjects = config.Subjects{Store: "keep.", Queue: "jobs.q.", Command: "jobs.c.", Query: "ask."}
	})
	for destination, wantReason := range map[string]string{
		"/topic/a":       "",
		"/topic/stomp/a": `topic names whose first token is "stomp" ` + reservedErrorSuffix,
		"/topic/keep/a":  `topic names whose first token is "keep" ` + reservedErrorSuffix,
		"/topic/jobs":    `topic names whose first token is "jobs" ` + reservedErrorSuffix,
		"/topic/ask.a":   `topic names whose first token is "ask" ` + reservedErrorSuffix,
		"/topic/$a":      `topic names that start with "$" ` + reservedErrorSuffix,
	} {
		_, err := customRouter.Parse(destination, send)
		if wantReason == "" {
			if err != nil {
				t.Errorf("%s: got %v, want no error", destination, err)
			}
			continue
		}
		checkParseError(t, err, quoteAsInErrorMessage(destination), wantReason)
	}

	// If topics have their own subject prefix, they cannot collide with other subjects, so no topic name is reserved.
	// That holds even if the prefix starts with "stomp".
	for _, prefix := range []string{"app.", "stomp.topic."} {
		r := newRouter(t, func(c *config.Destinations) { c.Subjects.Topic = prefix })
		for channel, hasWildcard := range map[string]bool{"stomp.queue.a": false, "$JS.API": false, "_INBOX.a": false, ">": true, "*.a": true} {
			got, err := r.Parse("/topic/"+channel, subscribe)
			want := router.Route{Pattern: router.Events, Channel: channel, Subject: prefix + channel, Wildcard: hasWildcard}
			if err != nil || got != want {
				t.Errorf("prefix %s: got %+v, %v, want %+v", prefix, got, err, want)
			}
			if r.IsReserved(prefix + channel) {
				t.Errorf("prefix %s: IsReserved(%q): got true, want false", prefix, prefix+channel)
			}
		}
		for _, subject := range []string{"stomp.queue.a", "$JS.API", "_INBOX.a"} {
			if !r.IsReserved(subject) {
				t.Errorf("prefix %s: IsReserved(%q): got false, want true", prefix, subject)
			}
		}
	}
}

// TestLongestSubject checks that the longest prefix and the longest channel together fit in a subject.
func TestLongestSubject(t *testing.T) {
	r := newRouter(t, func(c *config.Destinations) {
		c.Subjects.Queue = strings.Repeat("p", 511) + "."
	})
	got, err := r.Parse(strings.Repeat("c", 512), send)
	if err != nil || len(got.Subject) != 1024 {
		t.Errorf("got %d bytes, %v, want a subject of 1024", len(got.Subject), err)
	}
}
