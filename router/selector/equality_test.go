package selector_test

import (
	"testing"

	"github.com/natstomp/natstomp/router/selector"
)

type oneHeader struct{ name, value string }

func (h oneHeader) Header(name string) (string, bool) { return h.value, name == h.name }

// TestEquality checks which selectors can be looked up, and that the lookup finds every value that matches.
func TestEquality(t *testing.T) {
	values := []string{"a", "", "7", "7.0", " 7 ", "+7", "70e-1", "0", "-0", "-0.0", "true", "TRUE", "9007199254740993", "1e999"}
	for text, wantHeader := range map[string]string{
		"id = 'a'": "id", "'7' = id": "id", "id = 7": "id", "id = 0.0": "id", "id = ''": "id", "id = 9007199254740993": "id",
		"id <> 'b' AND id = 7": "id", "JMSCorrelationID = 'a'": "correlation-id",
		"": "", "id = 'a' OR id = 7": "", "NOT id = 'a'": "", "id = TRUE": "", "id >= 7": "", "id = other": "", "JMSPriority = 4": "",
	} {
		s, err := selector.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		header, value := s.Equality()
		if header != wantHeader {
			t.Errorf("%s: got header %q, want %q", text, header, wantHeader)
		}
		matchCount := 0
		for _, v := range values {
			if header != "" && s.Match(oneHeader{header, v}) {
				if matchCount++; selector.IndexValue(v) != value {
					t.Errorf("%s matches %q, but the lookup has %q and %q", text, v, value, selector.IndexValue(v))
				}
			}
		}
		if header != "" && matchCount == 0 {
			t.Errorf("%s matches none of the values", text)
		}
	}
}
