package transaction

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// fullID pads the counter of a record ID, which is its last character.
func fullID(id string) string { return strings.Replace(id, ".", ".00000000000", 1) }

func TestFinishedList(t *testing.T) {
	t.Parallel()
	var list finishedList
	for _, id := range []string{"13-a.4", "10-a.1", "11-b.2", "11-a.2", "13-a.6", "11-a.3", "11-a.2"} {
		list = append(list, idRange{fullID(id), fullID(id)}).merge()
	}
	want := finishedList{{fullID("13-a.6"), fullID("13-a.6")}, {fullID("10-a.1"), fullID("13-a.4")}, {fullID("11-b.2"), fullID("11-b.2")}}
	if !slices.Equal(list, want) {
		t.Errorf("got %v, want %v", list, want)
	}
	for id, want := range map[string]string{
		"10-a.1": fullID("10-a.1"), "11-a.3": "11-a.*", "13-a.4": fullID("13-a.4"), "13-a.5": "", "11-b.1": "", "12-c.2": "",
	} {
		if got := list.findPattern(fullID(id)); got != want {
			t.Errorf("%s: got the pattern %q, want %q", id, got, want)
		}
	}
	for i := range maxFinishedRanges - 1 {
		id := fullID(fmt.Sprintf("20-%d.1", i))
		list = append(list, idRange{id, id})
	}
	if list = list.merge(); len(list) != maxFinishedRanges || list[len(list)-1].Last != fullID("13-a.6") {
		t.Errorf("got %d ranges that end with %v, want the newest %d", len(list), list[len(list)-1], maxFinishedRanges)
	}
}

// TestFinishedListSkipsNoRecord uses IDs whose counters do not count the records. An unfinished record between two
// finished ones must not be taken for finished.
func TestFinishedListSkipsNoRecord(t *testing.T) {
	t.Parallel()
	for _, ids := range [][3]string{{"10-a.1", "10-a.11", "10-a.2"}, {"10-a.x", "10-a.y", "10-a.z"}} {
		list := finishedList{{ids[0], ids[0]}, {ids[2], ids[2]}}.merge()
		if got := list.findPattern(ids[1]); got != "" {
			t.Errorf("%s: got the pattern %q in %v, want none", ids[1], got, list)
		}
	}
}
