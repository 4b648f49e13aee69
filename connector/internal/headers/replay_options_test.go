package headers

import (
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
)

// TestParseStart checks which values of x-start are accepted and how they are parsed. It also checks that formatting a
// parsed value with Start.String and parsing it again gives the same position.
func TestParseStart(t *testing.T) {
	t.Parallel()
	startTime := func(text string) stream.StartPosition {
		parsed, err := time.Parse(time.RFC3339Nano, text)
		if err != nil {
			t.Fatal(err)
		}
		return stream.StartPosition{Kind: stream.StartTime, Time: parsed}
	}
	startAge := func(d time.Duration) stream.StartPosition { return stream.StartPosition{Kind: stream.StartAge, Age: d} }
	startSeq := func(n uint64) stream.StartPosition {
		return stream.StartPosition{Kind: stream.StartSequence, Sequence: n}
	}
	for _, tt := range []struct {
		value, canonical string // canonical is the expected result of Start.String, or empty if value is invalid.
		want             stream.StartPosition
	}{
		{"new", "new", stream.StartPosition{}},
		{"first", "first", stream.StartPosition{Kind: stream.StartFirst}},
		{"last", "last", stream.StartPosition{Kind: stream.StartLast}},
		{"last-per-channel", "last-per-channel", stream.StartPosition{Kind: stream.StartLastPerChannel}},
		{"seq:1", "seq:1", startSeq(1)},
		{"seq:007", "seq:7", startSeq(7)},
		{"seq:9223372036854775807", "seq:9223372036854775807", startSeq(9223372036854775807)},
		{"seq:9223372036854775808", "", stream.StartPosition{}},
		{"seq:0", "", stream.StartPosition{}},
		{"seq:-1", "", stream.StartPosition{}},
		{"seq:+1", "", stream.StartPosition{}},
		{"seq:", "", stream.StartPosition{}},
		{"seq", "", stream.StartPosition{}},
		{"seq:1:2", "", stream.StartPosition{}},
		{"time:2026-01-02T03:04:05Z", "time:2026-01-02T03:04:05Z", startTime("2026-01-02T03:04:05Z")},
		{"time:2026-01-02T03:04:05.25+01:00", "time:2026-01-02T02:04:05.25Z", startTime("2026-01-02T02:04:05.25Z")},
		{"time:2026-01-02", "", stream.StartPosition{}},
		{"time:1000-01-01T00:00:00Z", "", stream.StartPosition{}},
		{"time:9999-01-01T00:00:00Z", "", stream.StartPosition{}},
		{"time:", "", stream.StartPosition{}},
		{"age:90m", "age:1h30m0s", startAge(90 * time.Minute)},
		{"age:1500", "age:1.5s", startAge(1500 * time.Millisecond)},
		{"age:0", "age:0s", startAge(0)},
		{"age:1d", "age:24h0m0s", startAge(24 * time.Hour)},
		{"age:2d6h", "age:54h0m0s", startAge(54 * time.Hour)},
		{"age:d", "", stream.StartPosition{}},
		{"age:1d2", "", stream.StartPosition{}},
		{"age:-1d", "", stream.StartPosition{}},
		{"age:99999999d", "", stream.StartPosition{}},
		{"age:107000d", "", stream.StartPosition{}},
		{"age:-1s", "", stream.StartPosition{}},
		{"age:-1", "", stream.StartPosition{}},
		{"age:9223372036854775807", "", stream.StartPosition{}},
		{"age:2540400h10m", "", stream.StartPosition{}},
		{"age:", "", stream.StartPosition{}},
		{"", "", stream.StartPosition{}},
		{"New", "", stream.StartPosition{}},
		{" new", "", stream.StartPosition{}},
		{"newest", "", stream.StartPosition{}},
	} {
		got, ok := parseStart(tt.value)
		if ok != (tt.canonical != "") {
			t.Errorf("%q: got %v, %t, want accepted %t", tt.value, got, ok, tt.canonical != "")
			continue
		}
		if !ok {
			continue
		}
		if !got.Time.Equal(tt.want.Time) {
			t.Errorf("%q: got %v, want %v", tt.value, got.Time, tt.want.Time)
		}
		got.Time, tt.want.Time = time.Time{}, time.Time{}
		start, _ := parseStart(tt.value)
		if got != tt.want || start.String() != tt.canonical {
			t.Errorf("%q: got %+v, formatted as %q, want %+v, %q", tt.value, got, start.String(), tt.want, tt.canonical)
		}
		if reparsed, ok := parseStart(tt.canonical); !ok || reparsed.String() != tt.canonical {
			t.Errorf("%q: got %q after parsing the canonical form %q", tt.value, reparsed.String(), tt.canonical)
		}
	}
}

// FuzzParseStart checks that every accepted value of x-start survives a round trip through Start.String.
func FuzzParseStart(f *testing.F) {
	for _, v := range []string{"new", "seq:5", "time:2026-01-02T03:04:05Z", "age:1d", "age:5", "last-per-channel"} {
		f.Add(v)
	}
	f.Fuzz(func(t *testing.T, v string) {
		s, ok := parseStart(v)
		if !ok {
			return
		}
		if reparsed, ok := parseStart(s.String()); !ok || reparsed.String() != s.String() {
			t.Errorf("%q is formatted as %q, which parses to %q, %t", v, s.String(), reparsed.String(), ok)
		}
	})
}
