package resolve

import (
	"slices"
	"strings"
)

// PatternIndex narrows a long list of patterns down to those that may match a name. It compares only the text before a
// pattern's first wildcard, so the caller must still match each candidate. The zero value is an empty index.
type PatternIndex[T any] struct {
	items             []T
	positionsByPrefix map[string][]int
	candidateCount    int // of all calls of Candidates
}

// Add appends an item that has the given patterns. Their wildcards are "*", ">" and "#".
func (x *PatternIndex[T]) Add(item T, patterns ...string) {
	if x.positionsByPrefix == nil {
		x.positionsByPrefix = map[string][]int{}
	}
	for _, prefix := range patterns {
		if i := strings.IndexAny(prefix, "*>#"); i >= 0 {
			prefix = strings.TrimSuffix(prefix[:i], ".") // The routing key "a.#" matches "a".
		}
		x.positionsByPrefix[prefix] = append(x.positionsByPrefix[prefix], len(x.items))
	}
	x.items = append(x.items, item)
}

// Candidates returns the items whose patterns may match one of the names, in the order in which they were added.
func (x *PatternIndex[T]) Candidates(names ...string) (items []T) {
	var positions []int
	for _, name := range names {
		for end := range len(name) + 1 {
			positions = append(positions, x.positionsByPrefix[name[:end]]...)
		}
	}
	slices.Sort(positions)
	for _, i := range slices.Compact(positions) {
		items = append(items, x.items[i])
	}
	x.candidateCount += len(items)
	return items
}
