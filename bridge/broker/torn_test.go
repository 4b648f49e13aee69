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

// A stream has two batches of three messages; a power cut takes the end of its block.
func TestTornBatch(t *testing.T) {
	for _, tt := range []struct {
		name     string
		lost     string // the message in which the block ends
		ids      bool
		consumed bool // the end is missing since it was in a block that was removed
		want     uint64
	}{
		{name: "a whole batch stays", want: 6},
		{name: "one without its end goes", lost: "second-3", want: 3},
		{name: "the one before stays", lost: "second-1", want: 3},
		{name: "what could not be sent again stays", lost: "second-3", ids: true, want: 5},
		{name: "what may have been confirmed stays", lost: "second-3", consumed: true, want: 5},
	} {
		t.Run(tt.name, func(t *testing.T) {
			cfg := testConfig(t)
			b := start(t, cfg)
			if _, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, AllowAtomicPublish: true}); err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(storeBatch(b, "first", tt.ids), storeBatch(b, "second", tt.ids), b.Stop(time.Minute, broker.Marks{})); err != nil {
				t.Fatal(err)
			}
			dir := filepath.Join(cfg.Embedded.StoreDir, "jetstream", "$G", "streams", "S", "msgs")
			block, err := os.ReadFile(filepath.Join(dir, "1.blk"))
			if tt.lost != "" {
				err = errors.Join(err, os.Truncate(filepath.Join(dir, "1.blk"), int64(bytes.Index(block, []byte(tt.lost)))))
			}
			if tt.consumed {
				err = errors.Join(err, os.WriteFile(filepath.Join(dir, "3.blk"), nil, 0o600))
			}
			if err := errors.Join(err, os.RemoveAll(filepath.Join(dir, "index.db"))); err != nil {
				t.Fatal(err)
			}
			b = start(t, cfg)
			defer stop(t, b, nil)
			s, err := b.JS.Stream(t.Context(), "S")
			if err != nil {
				t.Fatal(err)
			}
			if got := s.CachedInfo().State.Msgs; got != tt.want {
				t.Errorf("got %d messages, want %d", got, tt.want)
			}
		})
	}
}

func storeBatch(b *broker.Broker, name string, ids bool) error {
	for i := 1; i <= 3; i++ {
		m := &nats.Msg{Subject: "s", Data: fmt.Appendf(nil, "%s-%d", name, i), Header: nats.Header{
			broker.BatchIDHeader: {name}, broker.BatchSequenceHeader: {fmt.Sprint(i)},
		}}
		if ids {
			m.Header.Set(jetstream.MsgIDHeader, string(m.Data))
		}
		if i == 3 {
			m.Header.Set(broker.BatchCommitHeader, "1")
		}
		if _, err := b.Data.RequestMsg(m, time.Minute); err != nil {
			return err
		}
	}
	return nil
}
