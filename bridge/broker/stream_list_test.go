package broker_test

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/test/fixture/brokertest"
)

// TestListStreamsWhileOthersChange checks that no stream is lost between two pages of the list. Both pages have the
// same total, but the extra stream is named A while the first page is read, and Z while the second is read.
func TestListStreamsWhileOthersChange(t *testing.T) {
	t.Parallel()
	const streamCount = 260
	b := brokertest.Start(t, "os")
	create := func(name string) {
		if _, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: name, Storage: jetstream.MemoryStorage}); err != nil {
			t.Error(err)
		}
	}
	for i := range streamCount {
		create(fmt.Sprint("S", i))
	}
	// The relay passes one request at a time to the JetStream API.
	_, subscribeErr := b.ControlConn.Subscribe("relay.>", func(m *nats.Msg) {
		if m.Subject == "relay.STREAM.LIST" {
			extra := "Z"
			if bytes.Contains(m.Data, []byte(`"offset":0`)) {
				extra = "A"
			}
			create(extra)
			defer func() { _ = b.JS.DeleteStream(t.Context(), extra) }() // The test may already have ended.
		}
		response, err := b.ControlConn.RequestWithContext(t.Context(), b.APIPrefix()+strings.TrimPrefix(m.Subject, "relay."), m.Data)
		if err == nil {
			_ = m.Respond(response.Data) // Without a response, ListStreams fails.
		}
	})
	js, err := jetstream.NewWithAPIPrefix(b.ControlConn.Conn, "relay")
	if err := errors.Join(subscribeErr, err); err != nil {
		t.Fatal(err)
	}
	list, err := (&broker.Broker{ControlConn: b.ControlConn, JS: js}).ListStreams(t.Context(), "")
	streams := slices.DeleteFunc(list.Streams, func(info *jetstream.StreamInfo) bool { return info.Config.Name[0] != 'S' })
	if err != nil || len(streams) != streamCount {
		t.Fatalf("got %d streams and the error %v, want %d", len(streams), err, streamCount)
	}
}
