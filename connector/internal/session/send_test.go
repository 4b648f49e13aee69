package session

import (
	"testing"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// acceptingBackend passes the checks that precede a SEND to a topic.
type acceptingBackend struct{ stubBackend }

func (acceptingBackend) CheckDataFormat(router.Route) error { return nil }

func (acceptingBackend) WaitForStoredTopics() error { return nil }

// TestPrepareHeadersDoesNotAllocate fails if the route of a SEND escapes to the heap, as it does if its address is
// passed to the Backend.
func TestPrepareHeadersDoesNotAllocate(t *testing.T) {
	c, _ := newTestConn(t)
	c.env.Backend = acceptingBackend{}
	f := &frame.Frame{Command: frame.Send}
	if n := testing.AllocsPerRun(100, func() {
		route := router.Route{Pattern: router.Events, Channel: "a", Subject: "a"}
		if err := c.prepareHeaders(f, &route); err != nil {
			t.Fatal(err)
		}
	}); n != 0 {
		t.Errorf("got %v allocations, want none", n)
	}
}
