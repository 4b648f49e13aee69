package resolve

import (
	"slices"
	"testing"
)

func TestPatternIndex(t *testing.T) {
	var index PatternIndex[string]
	for _, pattern := range []string{"orders.eu", "orders.#", "jobs-*", "@shop.>", "*.eu"} {
		index.Add(pattern, pattern, pattern)
	}
	for name, want := range map[string][]string{
		"orders":    {"orders.#", "*.eu"},
		"orders.eu": {"orders.eu", "orders.#", "*.eu"},
		"jobs-1":    {"jobs-*", "*.eu"},
		"@shop.a":   {"@shop.>", "*.eu"},
	} {
		if got := index.Candidates(name); !slices.Equal(got, want) {
			t.Errorf("Candidates(%q) = %q, want %q", name, got, want)
		}
	}
}
