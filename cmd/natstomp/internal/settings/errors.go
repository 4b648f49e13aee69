package settings

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/connector"
)

// The kinds of source that a setting's value can come from. Errors are listed in this order.
const (
	sourceKindFile = iota
	sourceKindEnv
	sourceKindFlag
	sourceKindProfile
	sourceKindDefault
)

// source identifies where the value of a setting came from.
type source struct {
	kind int
	name string // the name of the file, variable or flag, or "profile" and the name of the profile
	line int    // the line in the file, or 0
}

// String formats the source for error messages: "natstomp.yaml:12", "NATSTOMP_LIMITS_BODY" or "--limits-body".
func (s source) String() string {
	if s.line > 0 {
		return fmt.Sprintf("%s:%d", s.name, s.line)
	}
	return s.name
}

// settingError is a single configuration error and its source. Path is empty if the error is not about a specific
// setting.
type settingError struct {
	source source
	connector.FieldError
	isDuplicate bool // the setting was given twice, and the first value is used
}

// Error returns one line with the source, path, value, reason and hint, leaving out the parts that are empty.
func (e settingError) Error() string {
	text := e.FieldError.Error()
	if e.Path == "" {
		text = strings.TrimPrefix(text, ": ")
	}
	if e.source.name == "" {
		return text
	}
	return e.source.String() + ": " + text
}

// MaxShownErrors is the number of errors that a command prints for one configuration.
const MaxShownErrors = 100

// Errors lists all errors found in a configuration.
type Errors []settingError

// Error returns one line per error.
func (e Errors) Error() string {
	lines := make([]string, len(e))
	for i := range e {
		lines[i] = e[i].Error()
	}
	return strings.Join(lines, "\n")
}

// sort orders the errors by source: the file by line, then variables, flags, the profile and defaults.
func (e Errors) sort() {
	slices.SortStableFunc(e, func(a, b settingError) int {
		return cmp.Or(
			cmp.Compare(a.source.kind, b.source.kind),
			cmp.Compare(a.source.line, b.source.line),
			cmp.Compare(a.source.name, b.source.name),
		)
	})
}

// invalidPaths returns the sorted paths of the settings that have failed to parse.
func (e Errors) invalidPaths() []string {
	var paths []string
	for _, err := range e {
		if err.Path != "" && !err.isDuplicate {
			paths = append(paths, err.Path)
		}
	}
	slices.Sort(paths)
	return paths
}

// hasRelatedPath reports whether sortedPaths has the setting at path, a parent or child of it, or a setting in the same
// list entry.
//
// The loader uses this to suppress follow-up errors. A setting that failed to parse keeps its default value, and a
// validation error about that default would be misleading.
func hasRelatedPath(sortedPaths []string, path string) bool {
	path = cmp.Or(enclosingListEntry(path), path)
	for _, childPrefix := range []string{path + ".", path + "["} {
		if i, _ := slices.BinarySearch(sortedPaths, childPrefix); i < len(sortedPaths) && strings.HasPrefix(sortedPaths[i], childPrefix) {
			return true
		}
	}
	for ; path != ""; path = parentPath(path) {
		if _, ok := slices.BinarySearch(sortedPaths, path); ok {
			return true
		}
	}
	return false
}

// parentPath returns the path of the section or list that contains path, or "" at the top.
func parentPath(path string) string { return path[:max(strings.LastIndexAny(path, ".["), 0)] }

// enclosingListEntry returns the path of the list element that contains path, such as "queues.settings[0]". It returns
// "" if path is not inside a list.
func enclosingListEntry(path string) string {
	entry, _, _ := strings.Cut(path, "].")
	if entry == path {
		return ""
	}
	return entry + "]"
}

// isDescendantPath reports whether path names a setting or list item inside parent.
func isDescendantPath(path, parent string) bool {
	return len(path) > len(parent) && strings.HasPrefix(path, parent) && (path[len(parent)] == '.' || path[len(parent)] == '[')
}

// quoteValue quotes a value for an error message and truncates it if it is long. It returns "" for a secret.
func quoteValue(text string, isSecret bool) string {
	const maxLength = 80
	if isSecret {
		return ""
	}
	if len(text) > maxLength {
		return fmt.Sprintf("%q...", strings.ToValidUTF8(text[:maxLength], ""))
	}
	return fmt.Sprintf("%q", text)
}
