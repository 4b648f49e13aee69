package rights_test

import (
	"fmt"
	"testing"

	"github.com/natstomp/natstomp/test/rig"
)

// TestAboveATail takes and gives the right to read a from those who are subscribed to a.>, which stands for a too: they hear it
// while they may, and whatever comes of that, all below it.
func TestAboveATail(t *testing.T) {
	t.Parallel()
	const below, above = "p, root, *, >, *, allow\np, *, events, a.>, read, allow\n", "p, anna, events, a, read, allow\n"
	s := start(t, below, nil)
	root := s.as("root")
	anna, bob := s.as("anna"), s.as("bob")
	readers := []*rig.Client{anna, bob}
	for i, c := range readers {
		c.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic/a/>")
		c.SendWithReceipt("SUBSCRIBE", "id", "2", "destination", "/topic/a/#", "x-group", fmt.Sprint("group", i))
	}
	for round := range 6 {
		heard := round%2 == 1
		if heard {
			s.load(below + above)
		} else {
			s.load(below)
		}
		for range 3 {
			root.SendWithReceipt("SEND", "destination", "/topic/a", "body", "above")
			root.SendWithReceipt("SEND", "destination", "/topic/a/b", "body", "below")
			for i, c := range readers {
				want := map[string]int{"below": 2}
				if heard && i == 0 {
					want["above"] = 2
				}
				for n := want["above"] + want["below"]; n > 0; n-- {
					f := c.ExpectFrame("MESSAGE")
					want[string(f.Body)]--
				}
				if want["above"] != 0 || want["below"] != 0 {
					t.Fatalf("round %d, client %d: missing or too many: %v", round, i, want)
				}
			}
		}
	}
	anna.ExpectIdle()
	bob.ExpectIdle()
	s.load("p, root, *, >, *, allow\np, *, events, a, read, allow\n")
	for _, c := range readers {
		c.ExpectError("access denied, no right to read /topic/a/")
	}
}

// TestAboveADurableTail attaches to a durable subscription to a.> with and without the right to read a: what was kept of that is for
// those who may read it only. Who loses the right is told, since a stored subscription rests on it.
func TestAboveADurableTail(t *testing.T) {
	t.Parallel()
	const below, above = "p, root, *, >, *, allow\np, *, events_store, a.>, read, allow\n", "p, anna, events_store, a, read, allow\n"
	s := start(t, below+above, nil)
	root := s.as("root")
	attach := func() *rig.Client {
		c := s.as("anna")
		c.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic-store/a/>", "durable-subscription-name", "d", "ack", "client-individual")
		return c
	}
	anna := attach()
	root.SendWithReceipt("SEND", "destination", "/topic-store/a", "body", "above 1")
	anna.ExpectMessage("above 1") // And keeps it.
	s.load(below)
	anna.ExpectError("access denied, no right to read /topic-store/a/")
	root.SendWithReceipt("SEND", "destination", "/topic-store/a", "body", "above 2")
	root.SendWithReceipt("SEND", "destination", "/topic-store/a/b", "body", "below 1")
	anna = attach()
	anna.SendCommand("ACK", "id", anna.ExpectMessage("below 1").Get("ack"))
	anna.ExpectIdle()
	s.load(below + above)
	again := attach() // Beside the one that came without the right.
	root.SendWithReceipt("SEND", "destination", "/topic-store/a", "body", "above 3")
	got := map[string]bool{}
	for range 2 {
		f := again.ExpectFrame("MESSAGE")
		got[string(f.Body)] = true
		again.SendCommand("ACK", "id", f.Get("ack"))
	}
	if !got["above 1"] || !got["above 3"] {
		t.Errorf("got %v, want what was held, and what came since", got)
	}
	anna.ExpectIdle()
	again.ExpectIdle()
}
