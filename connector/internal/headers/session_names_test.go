package headers

import (
	"fmt"
	"testing"
)

func TestSessionNamesThreshold(t *testing.T) {
	t.Parallel()
	for maxQueues, want := range map[int]int{0: 50, 900: 50, 100: 50, 20: 10, 3: 2, 1: 1} {
		var names SessionNames
		for count := 1; count <= 200; count++ {
			for _, other := range []string{"orders", "a-user", "a-user1.b", "auser1"} {
				if _, areMany := names.Add(fmt.Sprint(count, other), maxQueues); areMany {
					t.Fatalf("%s counts as the name of a session", other)
				}
			}
			for range 2 { // A repeated name counts once.
				prefix, areMany := names.Add(fmt.Sprint("chat.replies-user", count), maxQueues)
				if prefix != "chat.replies-user" || areMany != (count >= want) {
					t.Fatalf("name %d of %d queues: got %q and %v", count, maxQueues, prefix, areMany)
				}
			}
		}
		if got := len(names.names); got > manySessionNames {
			t.Errorf("%d names are kept", got)
		}
	}
}
