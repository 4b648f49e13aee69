package main

import "testing"

// TestDeliveryChecker checks that a run fails if a broker ignores selectors or groups, or reorders a key's messages.
func TestDeliveryChecker(t *testing.T) {
	type delivery struct{ receiver, key, position int }
	for _, tt := range []struct {
		name       string
		load       keyedLoad
		deliveries []delivery // All but the last are valid.
	}{
		{"selector ignored", selectorLoad, []delivery{{1, 1, 0}, {0, 0, 0}, {1, 1, 1}, {1, 2, 0}}},
		{"group moved", groupLoad, []delivery{{3, 0, 0}, {4, 1, 0}, {3, 0, 1}, {3, 1, 1}}},
		{"message skipped", groupLoad, []delivery{{3, 0, 0}, {3, 0, 2}}},
		{"message repeated", selectorLoad, []delivery{{0, 0, 0}, {0, 0, 0}}},
	} {
		checker := newDeliveryChecker(tt.load)
		for i, d := range tt.deliveries {
			if err, isLast := checker.record(d.receiver, d.key, d.position), i == len(tt.deliveries)-1; (err != nil) != isLast {
				t.Errorf("%s: delivery %d: got the error %v", tt.name, i, err)
			}
		}
	}
}
