package settings

import (
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"
)

// suggestName returns a "did you mean" hint with the known name that is closest to name, or "" if none is close enough.
func suggestName(name string, known []string) string {
	best, bestDistance := "", 1+len(name)/3
	for _, k := range known {
		d := levenshtein.ComputeDistance(strings.ToLower(name), strings.ToLower(k))
		if d < bestDistance || d == bestDistance && best == "" {
			best, bestDistance = k, d
		}
	}
	if best == "" {
		return ""
	}
	return "did you mean " + best + "?"
}

// suggestSection returns a "did you mean" hint for a valid key that appears in the wrong section. It returns "" if
// there are no candidates or too many.
func suggestSection(name string, paths []string) string {
	const maxSuggestions = 3
	var found []string
	for _, p := range paths {
		if p == name || strings.HasSuffix(p, "."+name) {
			found = append(found, p)
		}
	}
	if len(found) == 0 || len(found) > maxSuggestions {
		return ""
	}
	slices.Sort(found)
	return "did you mean " + strings.Join(found, " or ") + "?"
}
