package migrate

import (
	"testing"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/migrate/importer"
	"github.com/natstomp/natstomp/connector/frame"
)

// TestIsInactiveHeader covers the headers that only other brokers deliver, or whose effect depends on the broker.
func TestIsInactiveHeader(t *testing.T) {
	for _, tt := range []struct {
		source, header, expires string
		wantRenamed             bool
	}{
		{rabbitMQ, "x-dead-letter-exchange", "", true},
		{rabbitMQ, "auto-delete", "", true},
		{rabbitMQ, "persistent", "", false},
		{rabbitMQ, "expiration", "", false},
		{rabbitMQ, "expires", "1", true},
		{rabbitMQ, "JMSExpiration", "", true},
		{activeMQ, "expires", "1", false},
		{activeMQ, "expiration", "0", true},
		{natstomp, "expiration", "1", false},
		{natstomp, "expiration", "", true},
	} {
		m := &frame.Frame{Headers: []frame.Header{client.Header("expires", tt.expires)}}
		if got := isInactiveHeader(tt.source, m, []byte(tt.header)); got != tt.wantRenamed {
			t.Errorf("got %v for %+v", got, tt)
		}
	}
}

func TestUnknownQueueOfRabbitMQMayHaveTarget(t *testing.T) {
	m := &migration{sourceProduct: rabbitMQ, routesByKey: map[routeKey]*route{}}
	f := &forwarder{route: newRoute("/", "/queue/q"), source: &connection{product: rabbitMQ}}
	expiring := &frame.Frame{Headers: []frame.Header{client.Header("expiration", "1000")}}
	if m.add(f.route); !f.mayExpireToTarget(expiring) || f.mayExpireToTarget(&frame.Frame{}) {
		t.Error("want a target for just the expiring message of an unknown queue")
	}
	if m.add(m.listedRoute(importer.Queue{Host: "/", Name: "q"})); f.mayExpireToTarget(expiring) {
		t.Error("want no target for a queue that is known to have none")
	}
	expiring.Headers = append(expiring.Headers, client.Header("x-dead-letter-exchange", ""))
	if !f.mayExpireToTarget(expiring) {
		t.Error("want a target for a message that names one")
	}
}
