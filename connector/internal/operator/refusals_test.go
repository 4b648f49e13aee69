package operator

import (
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// TestRefusalsAreBounded checks that refusalLog keeps only the 100 newest entries, and that an entry that keeps
// recurring is not evicted.
func TestRefusalsAreBounded(t *testing.T) {
	var l refusalLog
	for i := range 1_000 {
		l.add(adminapi.Refusal{Text: strconv.Itoa(i)})
		l.add(adminapi.Refusal{Text: "again"})
	}
	if got := l.list(); len(got) != 100 || got[0].Count != 1_000 || got[1].Text != "999" || got[99].Text != "901" {
		t.Errorf("got %+v, want the repeated one, then the last 99", got)
	}
}
