package router

import (
	"slices"
	"strings"
)

// In this file, a pattern is a channel or subject in which "*" matches one token and a final ">" matches one or more
// tokens.

// Covers reports whether pattern matches everything that narrower matches. narrower may be a concrete channel or
// subject, or another pattern. Covers does not allocate.
func Covers(pattern, narrower string) bool {
	for {
		token, rest, hasMore := strings.Cut(pattern, ".")
		if token == ">" {
			// ">" matches one or more tokens, so it covers the rest of narrower. That rest is not empty, because the
			// previous iteration would have returned if narrower had no more tokens.
			return true
		}
		narrowToken, narrowRest, narrowHasMore := strings.Cut(narrower, ".")
		switch {
		case narrowToken == ">", token != "*" && token != narrowToken, hasMore != narrowHasMore:
			return false
		case !hasMore:
			return true
		}
		pattern, narrower = rest, narrowRest
	}
}

// CoversWithParent is like Covers, with the rules of a STOMP subscription: the pattern "a.>" also matches "a", and a
// wildcard never matches the channels of another host.
func CoversWithParent(pattern, channel string) bool {
	parent, hasParent := strings.CutSuffix(pattern, ".>")
	return HostOf(pattern) == HostOf(channel) && (Covers(pattern, channel) || hasParent && Covers(parent, channel))
}

// Overlap reports whether at least one subject matches both patterns.
func Overlap(a, b string) bool {
	for {
		tokenA, restA, hasMoreA := strings.Cut(a, ".")
		tokenB, restB, hasMoreB := strings.Cut(b, ".")
		switch {
		case tokenA == ">" || tokenB == ">":
			return true
		case tokenA != tokenB && tokenA != "*" && tokenB != "*":
			return false
		case !hasMoreA || !hasMoreB:
			return hasMoreA == hasMoreB
		}
		a, b = restA, restB
	}
}

// MergeOverlappingPatterns combines overlapping patterns, so that no subject matches more than one pattern of the
// result. The result matches every subject that the given patterns match. It may match more: for example, "a.*" and
// "*.b" are combined into "*.*".
func MergeOverlappingPatterns(patterns []string) []string {
	mergedPatterns := make([]string, 0, len(patterns))
	for _, next := range patterns {
		for i := 0; i < len(mergedPatterns); {
			if Overlap(mergedPatterns[i], next) {
				next = narrowestCoveringPattern(mergedPatterns[i], next)
				// The combined pattern in next is wider than before, so it may overlap with patterns that were already
				// checked. Restart the loop from the first pattern.
				mergedPatterns, i = slices.Delete(mergedPatterns, i, i+1), 0
			} else {
				i++
			}
		}
		mergedPatterns = append(mergedPatterns, next)
	}
	return mergedPatterns
}

// narrowestCoveringPattern returns the narrowest pattern that covers the overlapping patterns a and b.
func narrowestCoveringPattern(a, b string) string {
	tokensA, tokensB := strings.Split(a, "."), strings.Split(b, ".")
	for i := range tokensA {
		if tokensA[i] == ">" || tokensB[i] == ">" {
			return strings.Join(append(tokensA[:i], ">"), ".")
		}
		if tokensA[i] != tokensB[i] {
			tokensA[i] = "*"
		}
	}
	return strings.Join(tokensA, ".")
}

// AnyCovers reports whether one of the patterns covers filter. See [Covers].
func AnyCovers(patterns []string, filter string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return Covers(pattern, filter) })
}
