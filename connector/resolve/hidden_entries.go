package resolve

import (
	"fmt"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/router"
)

// checkCanMatch records an error if the earlier patterns of queues.settings leave no queue for pattern.
func (v *validator) checkCanMatch(path, pattern string, earlier *PatternIndex[string]) {
	const maxComparisons = 20_000_000 // about 6,000 patterns, each with all earlier ones
	if earlier.candidateCount > maxComparisons {
		return // The error is recorded.
	}
	if hiding := HidingPatterns(pattern, earlier); hiding != nil {
		v.addQuotedError(path, pattern, fmt.Sprintf("can never match, because the earlier entries %q match all its queues", hiding),
			"only the first matching entry applies, so move this entry up or remove it")
	}
	if earlier.candidateCount > maxComparisons {
		v.addQuotedError(path, pattern, "is one of too many patterns with the same text before their first wildcard",
			"combine entries, or write the start of each name in full")
	}
}

// HidingPatterns returns those of the patterns in index that together match all queues that pattern matches. It returns
// nil if some queue is left for pattern. All patterns must be valid.
//
// It tries the most general names that match pattern: each wildcard becomes a character that no pattern contains, and
// that therefore only another wildcard can match. A final ">" gives one name for each number of tokens.
func HidingPatterns(pattern string, index *PatternIndex[string]) (hiding []string) {
	const anyText, maxTokens = "\x00", 32
	name := strings.ReplaceAll(strings.ReplaceAll(pattern, "*", anyText), ">", anyText)
	earlier := index.Candidates(name, router.LocalName(name))
	for range maxTokens {
		i := slices.IndexFunc(earlier, func(other string) bool { return matchesQueuePattern(other, name) })
		if i < 0 {
			return nil
		}
		if !slices.Contains(hiding, earlier[i]) {
			hiding = append(hiding, earlier[i])
		}
		if strings.HasSuffix(pattern, ">") {
			name += "." + anyText
		}
	}
	return hiding
}
