package transaction

import (
	"fmt"
	"slices"
	"testing"
)

func TestFinishedList(t *testing.T) {
	t.Parallel()
	var list finishedList
	for _, id := range []string{"13-a.4", "10-a.1", "11-b.2", "11-a.2", "13-a.6", "11-a.3", "11-a.2"} {
		list = append(list, idRange{id, id}).merge()
	}
	if want := (finishedList{{"13-a.6", "13-a.6"}, {"10-a.1", "13-a.4"}, {"11-b.2", "11-b.2"}}); !slices.Equal(list, want) {
		t.Errorf("got %v, want %v", list, want)
	}
	for id, want := range map[string]string{"10-a.1": "10-a.1", "11-a.3": "11-a.*", "13-a.4": "13-a.4", "13-a.5": "", "11-b.1": "", "12-c.2": ""} {
		if got := list.findPattern(id); got != want {
			t.Errorf("%s: got the pattern %q, want %q", id, got, want)
		}
	}
	for i := range maxFinishedRanges - 1 {
		id := fmt.Sprintf("20-%d.1", i)
		list = append(list, idRange{id, id})
	}
	if list = list.merge(); len(list) != maxFinishedRanges || list[len(list)-1].Last != "13-a.6" {
		t.Errorf("got %d ranges that end with %v, want the newest %d", len(list), list[len(list)-1], maxFinishedRanges)
	}
}
