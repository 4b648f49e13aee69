package session

import (
	"testing"

	"github.com/natstomp/natstomp/bridge/share"
)

// TestSubscriptionWithoutSelectorHasAccount checks that key patterns and backlog turns can be charged to their user.
func TestSubscriptionWithoutSelectorHasAccount(t *testing.T) {
	account := share.NewScheduler(1, nil).Open("ann")
	s := &subscription{conn: &Conn{env: &Env{}, workAccount: account}, destination: "/topic/a"}
	if got := s.deliveryOptions().Account; got != account {
		t.Errorf("got the account %p, want %p", got, account)
	}
}
