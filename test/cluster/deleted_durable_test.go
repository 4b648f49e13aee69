package cluster_test

import (
	"testing"

	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
	"github.com/natstomp/natstomp/test/tier"
)

// TestDeletingDurableDoesNotFlagOthers deletes a durable subscription that has a consumer. It checks that natstomp does
// not mistake this for a NATS restart: new messages for another durable subscription must not be flagged as
// redelivered.
func TestDeletingDurableDoesNotFlagOthers(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	n := startSingleNATS(t, "")
	srv := testserver.Start(t, "--nats-url", n.url())
	unaffectedConsumer, deletedConsumer, deleter := rig.Connect(t, srv.TCPAddr, "client-id", "stays"), rig.Connect(t, srv.TCPAddr, "client-id", "goes"), rig.Connect(t, srv.TCPAddr, "client-id", "goes")
	unaffectedConsumer.SendFrameWithReceipt(rig.Subscribe("s", "/topic-store/shared", "durable", "true", "ack", "client-individual", "prefetch-count", "1"))
	deletedConsumer.SendFrameWithReceipt(rig.Subscribe("g", "/topic-store/shared", "durable", "true", "ack", "client-individual"))
	deleter.SendFrameWithReceipt(rig.Send("/topic-store/shared", "1"))
	// The unacked message fills the prefetch limit of 1, so natstomp stops pulling messages for this subscription.
	firstMessage := unaffectedConsumer.ReadAny()
	deletedConsumer.ReadAny()
	deleter.SendFrameWithReceipt(stompclient.New("UNSUBSCRIBE", "id", "g", "durable", "true"))
	if f := deletedConsumer.ReadAny(); f.Command != "ERROR" {
		t.Fatalf("got %s, want the ERROR that the durable subscription was deleted", f)
	}
	deleter.SendFrameWithReceipt(rig.Send("/topic-store/shared", "2"))
	unaffectedConsumer.SendFrame(stompclient.New("ACK", "id", firstMessage.Get("ack")))
	f := unaffectedConsumer.ReadAny()
	if f.Command != "MESSAGE" || string(f.Body) != "2" || f.Get("redelivered") != "" {
		t.Errorf("got %s, want message 2 for the first time", f)
	}
}
