package selector_test

import (
	"testing"
)

var benchSelectors = []struct{ name, text string }{
	{"equal", "type = 'order'"},
	{"number", "amount > 100"},
	{"in", "region IN ('eu', 'us', 'asia')"},
	{"like", "note LIKE 'urgent%'"},
	{"like-inside", "note LIKE '%now%'"},
	{"mixed", "type = 'order' AND amount BETWEEN 100 AND 1000 AND region IN ('eu', 'us') AND note NOT LIKE 'test%' AND gone IS NULL"},
}

var orderMessage = parseHeaders("type:order, amount:250.5, region:us, note:urgent and now")

func BenchmarkMatch(b *testing.B) {
	for _, m := range benchSelectors {
		b.Run(m.name, func(b *testing.B) {
			s := mustParse(b, m.text)
			b.ReportAllocs()
			for b.Loop() {
				if !s.Match(orderMessage) {
					b.Fatal("got no match")
				}
			}
		})
	}
}

func BenchmarkParse(b *testing.B) {
	b.ReportAllocs()
	for b.Loop() {
		mustParse(b, benchSelectors[len(benchSelectors)-1].text)
	}
}

func TestMatchDoesNotAllocate(t *testing.T) {
	for _, m := range benchSelectors {
		s := mustParse(t, m.text)
		if got := testing.AllocsPerRun(100, func() { s.Match(orderMessage) }); got != 0 {
			t.Errorf("%s: got %v allocations, want none", m.name, got)
		}
	}
}
