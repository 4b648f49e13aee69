package settings

import (
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"
)

// suggestName returns a "did you mean" hint with the known name that is closest to name, or "" if none is close enough.
func suggestName(name string, knownNames []string) string {
	// The prefix that all environment variables share does not make two names more similar.
	closestName, bestDistance := "", 1+len(strings.TrimPrefix(name, envPrefix))/3
	for _, k := range knownNames {
		if len(name)-len(k) > bestDistance {
			continue // The distance is at least that difference, and takes long to compute for a huge name.
		}
		d := levenshtein.ComputeDistance(strings.ToLower(name), strings.ToLower(k))
		if d < bestDistance || d == bestDistance && closestName == "" {
			closestName, bestDistance = k, d
		}
	}
	if closestName == "" {
		return ""
	}
	return "did you mean " + closestName + "?"
}

// suggestSection returns a "did you mean" hint for a key that was written in the wrong section of the file. The hint
// lists the settings that have this name. The result is "" if there are no such settings or more than three.
func suggestSection(name string, paths []string) string {
	const maxSuggestions = 3
	var matchingPaths []string
	for _, p := range paths {
		if p == name || strings.HasSuffix(p, "."+name) {
			matchingPaths = append(matchingPaths, p)
		}
	}
	if len(matchingPaths) == 0 || len(matchingPaths) > maxSuggestions {
		return ""
	}
	slices.Sort(matchingPaths)
	return "did you mean " + strings.Join(matchingPaths, " or ") + "?"
}
