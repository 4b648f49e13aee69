package warning

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// maxPerKind is the number of warnings of one kind that a Set holds.
	maxPerKind = 100
	// maxTextBytes is the length at which the text of a warning is cut.
	maxTextBytes = 1024
)

// Warning describes one problem.
type Warning struct {
	// Kind is the type of the problem.
	Kind Kind
	// Key distinguishes the warnings of one kind. It names the affected object, such as a stream or a queue.
	Key string
	// Text says what is wrong, with which object, and what the operator should do.
	Text string
	// Since is the time at which this node first raised the warning.
	Since time.Time
}

// Set holds the current warnings of one node, in memory. Its methods are safe for concurrent use and do not block.
type Set struct {
	log *slog.Logger

	mu     sync.Mutex
	byKind map[Kind]map[string]Warning // the inner key is Warning.Key
}

// NewSet returns an empty Set that logs to log.
func NewSet(log *slog.Logger) *Set {
	return &Set{log: log, byKind: make(map[Kind]map[string]Warning)}
}

// Raise adds a warning and logs it. If the Set already has a warning with this kind and key, Raise only updates its
// text. If the Set has maxPerKind other warnings of this kind, Raise does nothing, so callers should raise a warning
// again whenever they notice that the problem persists. NATS errors in the text are replaced by their explanations,
// and a text of more than 1 KiB is cut.
func (s *Set) Raise(kind Kind, key, text string) {
	text = ExplainText(text)
	if len(text) > maxTextBytes {
		text = strings.ToValidUTF8(text[:maxTextBytes], "") + "..."
	}
	if s.put(kind, key, text) {
		s.log.Warn("node warning", "kind", string(kind), "key", key, "text", text)
	}
}

// RaiseLostStream raises a warning of the kind LostStream.
func (s *Set) RaiseLostStream(name string) {
	s.Raise(LostStream, name, "stream "+name+" was deleted or has lost messages; restore it from a backup, or have the producers send the messages again")
}

// put stores a warning if there is room, and reports whether it added a new one.
func (s *Set) put(kind Kind, key, text string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byKind[kind] == nil {
		s.byKind[kind] = make(map[string]Warning)
	}
	w, exists := s.byKind[kind][key]
	if !exists {
		if len(s.byKind[kind]) >= maxPerKind {
			return false
		}
		w = Warning{Kind: kind, Key: key, Since: time.Now()}
	}
	w.Text = text
	s.byKind[kind][key] = w
	return !exists
}

// Clear removes a warning and logs that. It does nothing if the Set has no such warning.
func (s *Set) Clear(kind Kind, key string) {
	s.mu.Lock()
	_, exists := s.byKind[kind][key]
	delete(s.byKind[kind], key)
	s.mu.Unlock()
	if exists {
		s.log.Info("node warning cleared", "kind", string(kind), "key", key)
	}
}

// Replace raises the warnings in textByKey and clears all other warnings of the kind. It suits a periodic check that
// finds all problems of one kind.
func (s *Set) Replace(kind Kind, textByKey map[string]string) {
	for _, key := range s.Keys(kind) {
		if _, persists := textByKey[key]; !persists {
			s.Clear(kind, key)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(textByKey)) {
		s.Raise(kind, key, textByKey[key])
	}
}

// Keys returns the sorted keys of the current warnings of one kind.
func (s *Set) Keys(kind Kind) []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Sorted(maps.Keys(s.byKind[kind]))
}

// List returns the current warnings, sorted by kind and key. The caller owns the slice.
func (s *Set) List() []Warning {
	var list []Warning
	s.mu.Lock()
	for _, byKey := range s.byKind {
		list = slices.AppendSeq(list, maps.Values(byKey))
	}
	s.mu.Unlock()
	slices.SortFunc(list, func(a, b Warning) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Key, b.Key)) })
	return list
}

// CountByKind returns the number of current warnings of each kind. The map has an entry for every known kind.
func (s *Set) CountByKind() map[string]int {
	counts := make(map[string]int, len(kinds))
	for _, kind := range kinds {
		counts[string(kind)] = 0
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for kind, byKey := range s.byKind {
		counts[string(kind)] = len(byKey)
	}
	return counts
}
