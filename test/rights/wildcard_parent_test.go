package rights_test

import (
	"fmt"
	"testing"

	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/tier"
)

// TestWildcardParentNeedsPermission checks that a subscription to a.>, which also matches the parent channel a,
// receives messages sent to a only while its user may read a. Messages below a arrive in either case.
func TestWildcardParentNeedsPermission(t *testing.T) {
	t.Parallel()
	const childRules, parentRule = "p, root, *, >, *, allow\np, *, events, a.>, read, allow\n", "p, anna, events, a, read, allow\n"
	s := startServer(t, childRules, nil)
	root := s.loginAs("root")
	anna, bob := s.loginAs("anna"), s.loginAs("bob")
	readers := []*rig.Client{anna, bob}
	for i, c := range readers {
		c.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic/a/>")
		c.SendWithReceipt("SUBSCRIBE", "id", "2", "destination", "/topic/a/#", "x-group", fmt.Sprint("group", i))
	}
	for round := range 6 {
		canReadParent := round%2 == 1
		if canReadParent {
			s.setPolicy(childRules + parentRule)
		} else {
			s.setPolicy(childRules)
		}
		for range 3 {
			root.SendWithReceipt("SEND", "destination", "/topic/a", "body", "above")
			root.SendWithReceipt("SEND", "destination", "/topic/a/b", "body", "below")
			for i, c := range readers {
				want := map[string]int{"below": 2}
				if canReadParent && i == 0 {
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
	s.setPolicy("p, root, *, >, *, allow\np, *, events, a, read, allow\n")
	for _, c := range readers {
		c.ExpectError("access denied, no right to read /topic/a/")
	}
}

// TestDurableWildcardParentNeedsPermission checks that a durable subscription to a.> delivers the stored messages of
// the parent channel a only to users who may read a. A client that loses this permission gets an ERROR, because its
// subscription was created with it.
func TestDurableWildcardParentNeedsPermission(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	const childRules, parentRule = "p, root, *, >, *, allow\np, *, events_store, a.>, read, allow\n", "p, anna, events_store, a, read, allow\n"
	s := startServer(t, childRules+parentRule, nil)
	root := s.loginAs("root")
	attach := func() *rig.Client {
		c := s.loginAs("anna")
		c.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic-store/a/>", "durable-subscription-name", "d", "ack", "client-individual")
		return c
	}
	anna := attach()
	root.SendWithReceipt("SEND", "destination", "/topic-store/a", "body", "above 1")
	anna.ExpectMessage("above 1") // The message stays unacked.
	s.setPolicy(childRules)
	anna.ExpectError("access denied, no right to read /topic-store/a/")
	root.SendWithReceipt("SEND", "destination", "/topic-store/a", "body", "above 2")
	root.SendWithReceipt("SEND", "destination", "/topic-store/a/b", "body", "below 1")
	anna = attach()
	anna.SendCommand("ACK", "id", anna.ExpectMessage("below 1").Get("ack"))
	anna.ExpectIdle()
	s.setPolicy(childRules + parentRule)
	permitted := attach() // The earlier session, which attached without the permission, is still open.
	root.SendWithReceipt("SEND", "destination", "/topic-store/a", "body", "above 3")
	got := map[string]bool{}
	for range 2 {
		f := permitted.ExpectFrame("MESSAGE")
		got[string(f.Body)] = true
		permitted.SendCommand("ACK", "id", f.Get("ack"))
	}
	if !got["above 1"] || !got["above 3"] {
		t.Errorf("got %v, want the unacked message and the new one", got)
	}
	anna.ExpectIdle()
	permitted.ExpectIdle()
}
