package router_test

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/router"
)

// referenceMatches reports for each channel whether pattern matches it under the NATS rules, using a regular
// expression.
func referenceMatches(pattern string, channels []string) []bool {
	expression := regexp.QuoteMeta(pattern)
	expression = strings.ReplaceAll(expression, `\*`, `[^.]+`)
	expression = strings.ReplaceAll(expression, `>`, `.+`)
	re := regexp.MustCompile("^" + expression + "$")
	matches := make([]bool, len(channels))
	for i, channel := range channels {
		matches[i] = re.MatchString(channel)
	}
	return matches
}

// allChannels returns every channel of 1 to maxTokens tokens that can be built from words.
func allChannels(words []string, maxTokens int) []string {
	channels := slices.Clone(words)
	for i, shorterChannels := 1, words; i < maxTokens; i++ {
		var longerChannels []string
		for _, c := range shorterChannels {
			for _, w := range words {
				longerChannels = append(longerChannels, c+"."+w)
			}
		}
		channels = append(channels, longerChannels...)
		shorterChannels = longerChannels
	}
	return channels
}

// allShortPatterns returns every pattern of one to three tokens.
func allShortPatterns() (patterns []string) {
	for _, p := range allChannels([]string{"a", "b", "*", ">"}, 3) {
		if i := strings.IndexByte(p, '>'); i < 0 || i == len(p)-1 {
			patterns = append(patterns, p)
		}
	}
	return patterns
}

// TestSmallPatterns checks Covers and Overlap for every pair of small patterns, by enumerating the channels that they
// match.
func TestSmallPatterns(t *testing.T) {
	channels := allChannels([]string{"a", "b", "c"}, 4)
	patterns := allShortPatterns()
	matches := map[string][]bool{}
	for _, p := range patterns {
		matches[p] = referenceMatches(p, channels)
	}
	for _, p := range patterns {
		for i, channel := range channels {
			if got, want := router.Covers(p, channel), matches[p][i]; got != want {
				t.Fatalf("%s matches %s: got %t, want %t", p, channel, got, want)
			}
		}
		for _, q := range patterns {
			wantCovers, wantOverlap := true, false
			for i := range channels {
				wantCovers = wantCovers && (matches[p][i] || !matches[q][i])
				wantOverlap = wantOverlap || matches[p][i] && matches[q][i]
			}
			if got := router.Covers(p, q); got != wantCovers {
				t.Fatalf("%s covers %s: got %t, want %t", p, q, got, wantCovers)
			}
			if got := router.Overlap(p, q); got != wantOverlap {
				t.Fatalf("%s and %s overlap: got %t, want %t", p, q, got, wantOverlap)
			}
		}
	}
}

// TestMerge checks MergeOverlappingPatterns for every combination of three small patterns. The results must not overlap
// and must cover each input. Inputs that do not overlap must be returned unchanged.
func TestMerge(t *testing.T) {
	patterns := allShortPatterns()
	for i, p := range patterns {
		for j, q := range patterns[i:] {
			for _, r := range patterns[i+j:] {
				inputPatterns := []string{p, q, r}
				merged := router.MergeOverlappingPatterns(inputPatterns)
				for k, m := range merged {
					if slices.ContainsFunc(merged[:k], func(earlier string) bool { return router.Overlap(earlier, m) }) {
						t.Fatalf("%q: got %q, which overlap", inputPatterns, merged)
					}
				}
				for _, input := range inputPatterns {
					if !slices.ContainsFunc(merged, func(m string) bool { return router.Covers(m, input) }) {
						t.Fatalf("%q: got %q, which does not cover %s", inputPatterns, merged, input)
					}
				}
				if !router.Overlap(p, q) && !router.Overlap(q, r) && !router.Overlap(p, r) && !slices.Equal(merged, inputPatterns) {
					t.Fatalf("%q: got %q, want no change", inputPatterns, merged)
				}
			}
		}
	}
	if got, want := router.MergeOverlappingPatterns([]string{"a.*.c", "x", "a.b.*"}), []string{"x", "a.*.*"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q: not wider than needed", got, want)
	}
}

func TestVirtualTopic(t *testing.T) {
	r := newRouter(t, nil)
	for _, tt := range []struct{ queue, topic string }{
		{"/queue/Consumer.A.VirtualTopic.orders", "VirtualTopic.orders"},
		{"/queue/Consumer/A/VirtualTopic/orders/eu", "VirtualTopic.orders.eu"},
		{"/queue/Consumer.VirtualTopic.VirtualTopic.b", "VirtualTopic.b"},
		// The consumer name "A.B" has two tokens.
		{"/queue/Consumer.A.B.VirtualTopic.orders", "VirtualTopic.orders"},
		{"/queue/Consumer.A.VirtualTopic", ""},
		{"/queue/Consumer.A.VirtualTopics.b", ""},
		{"/queue/MyConsumer.A.VirtualTopic.b", ""},
		{"/topic/Consumer.A.VirtualTopic.b", ""},
	} {
		route, err := r.Parse(tt.queue, router.Subscribe)
		if err != nil {
			t.Fatal(err)
		}
		topic, ok := r.VirtualTopic(route)
		if ok != (tt.topic != "") || topic.Channel != tt.topic {
			t.Errorf("%s: got %q, want %q", tt.queue, topic.Channel, tt.topic)
		}
		if ok && (topic.Pattern != router.Events || topic.Subject != tt.topic) {
			t.Errorf("%s: got %+v, want the topic", tt.queue, topic)
		}
		if _, err := r.Parse(tt.queue, router.Send); (err != nil) != ok {
			t.Errorf("%s: SEND got %v", tt.queue, err)
		}
	}
}
