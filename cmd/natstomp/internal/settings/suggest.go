package settings

import (
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"
)

// suggestName returns the hint for a mistyped name, or "" if no known name is near.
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

// suggestSection returns the hint for a known key in the wrong section, or "" if name is none.
func suggestSection(name string, paths []string) string {
	const most = 3
	var found []string
	for _, p := range paths {
		if p == name || strings.HasSuffix(p, "."+name) {
			found = append(found, p)
		}
	}
	if len(found) == 0 || len(found) > most {
		return ""
	}
	slices.Sort(found)
	return "did you mean " + strings.Join(found, " or ") + "?"
}
