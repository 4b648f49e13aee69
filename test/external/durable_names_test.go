package external_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestLongDurableTopicsLeaveRoom checks that one client's long names cannot fill the request that lists all topics.
func TestLongDurableTopicsLeaveRoom(t *testing.T) {
	t.Parallel()
	n := startSingleNATS(t, "max_payload: 128KB")
	srv := testserver.Start(t, "--nats-url", n.url(), "--destinations-durable-topics", "/topic/>", "--close-on-error=false")
	eve := rig.Connect(t, srv.TCPAddr, "client-id", "eve")
	var err error
	i := 0
	for ; err == nil; i++ {
		topic := fmt.Sprintf("/topic/eve.%d%s.>", i, strings.Repeat("<", 490)) // Each "<" takes six bytes in JSON.
		err = eve.Confirm(rig.Subscribe(fmt.Sprint(i), topic, "durable", "true"), poll.Timeout)
	}
	if !strings.Contains(err.Error(), "use a shorter topic name") {
		t.Errorf("got %v", err)
	}
	eve.Subscribe(fmt.Sprint(i-1), "/topic/eve.short", "durable", "true") // The refused subscription must be gone.
	ann := rig.Connect(t, srv.TCPAddr, "client-id", "ann")
	for i := range 40 {
		ann.Subscribe(fmt.Sprint(i), fmt.Sprintf("/topic/ann.%0100d.>", i), "durable", "true")
	}
}
