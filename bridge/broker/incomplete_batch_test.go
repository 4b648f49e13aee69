package broker_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
)

// TestIncompleteBatchAfterPowerCut checks which messages remain after an unclean stop. The stream has two batches of
// three messages, and the test truncates its block to simulate a power cut.
func TestIncompleteBatchAfterPowerCut(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name          string
		firstLostBody string // body of the first message that is lost
		withMsgIDs    bool
		// A thirdBlock simulates a batch that was stored completely. Its last messages are missing only because they
		// were consumed and JetStream deleted the second block file.
		thirdBlock       []byte
		wantMessageCount uint64
	}{
		{name: "complete batch remains", wantMessageCount: 6},
		{name: "batch without its last message is removed", firstLostBody: "second-3", wantMessageCount: 3},
		{name: "previous batch remains", firstLostBody: "second-1", wantMessageCount: 3},
		{name: "messages with deduplication ids remain", firstLostBody: "second-3", withMsgIDs: true, wantMessageCount: 5},
		{name: "possibly confirmed batch remains", firstLostBody: "second-3", thirdBlock: []byte{}, wantMessageCount: 5},
		{name: "the same before zeros", firstLostBody: "second-3", thirdBlock: make([]byte, 30), wantMessageCount: 5},
		{name: "the same before a torn record", firstLostBody: "second-3", thirdBlock: []byte{200, 1}, wantMessageCount: 5},
	} {
		t.Run(tt.name, func(t *testing.T) {
			cfg := testConfig(t)
			b := startBroker(t, cfg)
			if _, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, AllowAtomicPublish: true}); err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(storeBatch(b, "first", tt.withMsgIDs), storeBatch(b, "second", tt.withMsgIDs), b.Stop(time.Minute, broker.DeliveryWatermarks{})); err != nil {
				t.Fatal(err)
			}
			dir := filepath.Join(streamDir(cfg, "S"), "msgs")
			blockFileData, err := os.ReadFile(filepath.Join(dir, "1.blk"))
			if tt.firstLostBody != "" {
				err = errors.Join(err, os.Truncate(filepath.Join(dir, "1.blk"), int64(bytes.Index(blockFileData, []byte(tt.firstLostBody)))))
			}
			if tt.thirdBlock != nil {
				err = errors.Join(err, os.WriteFile(filepath.Join(dir, "3.blk"), tt.thirdBlock, 0o600))
			}
			if err := errors.Join(err, os.RemoveAll(filepath.Join(dir, "index.db"))); err != nil {
				t.Fatal(err)
			}
			if err := startBroker(t, cfg).Stop(time.Minute, broker.DeliveryWatermarks{}); err != nil {
				t.Fatal(err)
			}
			b = startBroker(t, cfg) // A second crash must not change the result.
			defer stopBroker(t, b, nil)
			s, err := b.JS.Stream(t.Context(), "S")
			if err != nil {
				t.Fatal(err)
			}
			if got := s.CachedInfo().State.Msgs; got != tt.wantMessageCount {
				t.Errorf("got %d messages, want %d", got, tt.wantMessageCount)
			}
		})
	}
}

func storeBatch(b *broker.Broker, name string, withMsgIDs bool) error {
	for i := 1; i <= 3; i++ {
		m := &nats.Msg{Subject: "s", Data: fmt.Appendf(nil, "%s-%d", name, i), Header: nats.Header{
			broker.BatchIDHeader: {name}, broker.BatchSequenceHeader: {fmt.Sprint(i)},
		}}
		if withMsgIDs {
			m.Header.Set(jetstream.MsgIDHeader, string(m.Data))
		}
		if i == 3 {
			m.Header.Set(broker.BatchCommitHeader, "1")
		}
		if _, err := b.DataConn.RequestMsg(m, time.Minute); err != nil {
			return err
		}
	}
	return nil
}
