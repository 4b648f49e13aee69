package backup_test

import (
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestOldBackupKeepsBacklog restores a backup after 8 days. Its stream has the limits with which earlier versions let
// JetStream delete all messages after 7 days. The default age limit must delete only those that no subscription needs.
func TestOldBackupKeepsBacklog(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		const week = 7 * 24 * time.Hour
		source := startNode(t)
		source.subscribeDurably("/topic-store/orders")
		source.send("/topic-store/other", "unneeded")
		source.send("/topic-store/orders", "unacked", "undelivered")
		c := source.connect()
		c.Subscribe("s", "/topic-store/orders", "durable", "true", "ack", "client-individual", "prefetch-count", "1")
		c.ExpectMessage("unacked")
		rig.UpdateStream(t, source.js, "STORE", func(cfg *jetstream.StreamConfig) {
			cfg.MaxAge, cfg.Discard = week, jetstream.DiscardOld
			delete(cfg.Metadata, "natstomp_max_age")
		})
		file := source.backup()
		if saved := unpack(t, file).Streams[0].Config; saved.MaxAge != week || saved.Discard != jetstream.DiscardOld {
			t.Fatalf("the backup lacks the old limits: %+v", saved)
		}
		source.js.Conn().Close()
		source.Stop()

		time.Sleep(week + 24*time.Hour)
		target := startNode(t)
		target.restore(file)
		target.send("/topic-store/other", "recent")
		time.Sleep(2 * time.Minute) // The trimmer runs, and a stream without subscriptions would get its age limit back.
		if count := target.streamInfo("STORE").State.Msgs; count != 3 {
			t.Errorf("the stream has %d messages, want the 2 of the backlog and the recent one", count)
		}
		target.expectRestored("/topic-store/orders", []string{"unacked", "undelivered"}, "durable", "true")
	})
}

func TestRestoredStoreIsTrimmedForNativePublishers(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		source, target := startNode(t), startNode(t)
		source.subscribeDurably("/topic-store/orders")
		source.send("/topic-store/orders", "backlog")
		target.restore(source.backup())
		for i := range 100 { // That is more than store.max_bytes.
			if _, err := target.js.Publish(t.Context(), "stomp.store.other", make([]byte, 200<<10)); err != nil {
				t.Fatalf("message %d: %v", i, err)
			}
			time.Sleep(5 * time.Second)
		}
		target.expectRestored("/topic-store/orders", []string{"backlog"}, "durable", "true")
	})
}
