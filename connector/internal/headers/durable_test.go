package headers

import (
	"testing"

	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/connector/frame"
)

// TestDurableIDWithClientID checks that the user's name matters only with authentication. Without it, that name is the
// client-id or the login, depending on the dialect.
func TestDurableIDWithClientID(t *testing.T) {
	t.Parallel()
	f := &frame.Frame{
		Command: frame.Subscribe,
		Headers: []frame.Header{{Name: []byte("activemq.subscriptionName"), Value: []byte("prices")}},
	}
	for client, want := range map[Client]storedtopic.DurableID{
		{UserName: "app", ClientID: "app", IsUnverified: true}:   {Identity: "app"},
		{UserName: "guest", ClientID: "app", IsUnverified: true}: {Identity: "app"},
		{ClientID: "app", IsUnverified: true}:                    {Identity: "app"},
		{UserName: "guest", IsUnverified: true}:                  {Identity: "guest"},
		{UserName: "guest", ClientID: "app"}:                     {Identity: "guest", ClientID: "app"},
	} {
		want.Name = "prices"
		if got, err := DurableID(f, client); err != nil || *got != want {
			t.Errorf("%+v: got %+v, %v, want %+v", client, got, err, want)
		}
	}
}
