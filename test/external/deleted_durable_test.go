package external_test

import (
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestDeletingDurableDoesNotFlagOthers deletes a durable subscription while a client is consuming it. natstomp must not
// mistake the deletion for a NATS restart, after which it would mark stored messages as redelivered. The test checks
// that a new message for another durable subscription has no redelivered header.
func TestDeletingDurableDoesNotFlagOthers(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	n := startSingleNATS(t, "")
	srv := testserver.Start(t, "--nats-url", n.url())
	unaffectedConsumer, deletedConsumer, deletingClient := rig.Connect(t, srv.TCPAddr, "client-id", "stays"), rig.Connect(t, srv.TCPAddr, "client-id", "goes"), rig.Connect(t, srv.TCPAddr, "client-id", "goes")
	unaffectedConsumer.SendFrameWithReceipt(rig.Subscribe("s", "/topic-store/shared", "durable", "true", "ack", "client-individual", "prefetch-count", "1"))
	deletedConsumer.SendFrameWithReceipt(rig.Subscribe("g", "/topic-store/shared", "durable", "true", "ack", "client-individual"))
	deletingClient.SendFrameWithReceipt(rig.Send("/topic-store/shared", "1"))
	// This message stays unacked for now. The subscription has a prefetch limit of 1, so natstomp fetches no further
	// message for it until the ack.
	firstMessage := unaffectedConsumer.ReadAny()
	deletedConsumer.ReadAny()
	deletingClient.SendFrameWithReceipt(stompclient.New("UNSUBSCRIBE", "id", "g", "durable", "true"))
	if f := deletedConsumer.ReadAny(); f.Command != "ERROR" {
		t.Fatalf("got %s, want the ERROR that the durable subscription was deleted", f)
	}
	deletingClient.SendFrameWithReceipt(rig.Send("/topic-store/shared", "2"))
	unaffectedConsumer.SendFrame(stompclient.New("ACK", "id", firstMessage.Get("ack")))
	f := unaffectedConsumer.ReadAny()
	if f.Command != "MESSAGE" || string(f.Body) != "2" || f.Get("redelivered") != "" {
		t.Errorf("got %s, want message 2 for the first time", f)
	}
}
