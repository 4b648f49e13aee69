package warning

import (
	"log/slog"
	"os"
	"strconv"
	"strings"
	"testing"
)

func TestWarningIsLoggedOnce(t *testing.T) {
	var log strings.Builder
	s := NewSet(slog.New(slog.NewTextHandler(&log, nil)))
	s.Raise(OverlappingStream, "a", "first")
	since := s.List()[0].Since
	s.Raise(OverlappingStream, "a", "second")
	if got := s.List(); len(got) != 1 || got[0] != (Warning{OverlappingStream, "a", "second", since}) {
		t.Errorf("got %+v, want one warning with the new text and the old time", got)
	}
	s.Clear(OverlappingStream, "a")
	s.Clear(OverlappingStream, "a")
	if got := log.String(); strings.Count(got, "level=WARN") != 1 || strings.Count(got, "cleared") != 1 {
		t.Errorf("got the log\n%swant one record for raising and one for clearing", got)
	}
	if count, ok := s.CountByKind()[string(OverlappingStream)]; count != 0 || !ok {
		t.Errorf("got the count %d, %t, want 0, true", count, ok)
	}
}

func TestSetIsBounded(t *testing.T) {
	s := NewSet(slog.New(slog.DiscardHandler))
	for i := range 2 * maxPerKind {
		s.Raise(OverlappingStream, strconv.Itoa(i), strings.Repeat("x", 10*maxTextBytes))
	}
	s.Raise("other", "a", "A full kind leaves room for the others.")
	if got := s.List(); len(got) != maxPerKind+1 || len(got[maxPerKind].Text) > maxTextBytes+len("...") {
		t.Errorf("got %d warnings, want %d with short texts", len(got), maxPerKind+1)
	}
	s.Replace(OverlappingStream, map[string]string{"1": "kept", "new": "added"})
	var texts []string
	for _, w := range s.List()[1:] {
		texts = append(texts, w.Text)
	}
	if got := strings.Join(texts, " "); got != "kept added" {
		t.Errorf("after Replace: got %q, want %q", got, "kept added")
	}
}

func TestKindsAreDocumented(t *testing.T) {
	page, err := os.ReadFile("../../docs/guides/alerts.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, kind := range kinds {
		if !strings.Contains(string(page), "| `"+string(kind)+"` |") {
			t.Errorf("docs/guides/alerts.md does not describe the kind %s", kind)
		}
	}
}
