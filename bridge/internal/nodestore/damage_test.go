package nodestore

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/natstest"
)

// smallBlocksMaxBytes is a size limit that gives a stream blocks of 32,000 bytes.
const smallBlocksMaxBytes = 120_000

var testCluster = config.Cluster{Listen: ":6222"}

// writeStore returns the data directory of a stopped server that has stored count messages in the stream S. Before the
// server stops, writeStore calls edit unless it is nil.
func writeStore(tb testing.TB, opts server.Options, cfg jetstream.StreamConfig, count, size int, edit func(jetstream.Stream) error) string {
	tb.Helper()
	opts.Host, opts.Port, opts.JetStream, opts.StoreDir = "127.0.0.1", server.RANDOM_PORT, true, natstest.StoreDir(tb)
	srv := natstest.Start(tb, &opts)
	nc, js := natstest.Connect(tb, srv.ClientURL())
	cfg.Name, cfg.Subjects, cfg.Metadata = "S", []string{"s.*"}, map[string]string{QueueMetadataKey: "orders"}
	s, err := js.CreateStream(tb.Context(), cfg)
	for i := 0; i < count && err == nil; i++ {
		m := &nats.Msg{Subject: fmt.Sprint("s.", i%3), Data: bytes.Repeat([]byte{'x'}, size)}
		if i%2 == 0 {
			m.Header = nats.Header{"a": {"b"}}
		}
		_, err = js.PublishMsg(tb.Context(), m)
	}
	if err == nil && edit != nil {
		err = edit(s)
	}
	if err != nil {
		tb.Fatal(err)
	}
	nc.Close()
	srv.Shutdown()
	srv.WaitForShutdown()
	if err := SaveFileList(opts.StoreDir); err != nil {
		tb.Fatal(err)
	}
	return opts.StoreDir
}

// TestHealthyStoreHasNoDamage checks stores with all the kinds of records and blocks that nats-server writes.
func TestHealthyStoreHasNoDamage(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	deleteMost := func(s jetstream.Stream) (err error) {
		for seq := uint64(100); seq > 1 && err == nil; seq-- {
			if seq%7 == 0 {
				err = s.SecureDeleteMsg(ctx, seq)
			} else if seq%10 != 5 {
				err = s.DeleteMsg(ctx, seq)
			}
		}
		return err
	}
	for name, c := range map[string]struct {
		key       string
		cfg       jetstream.StreamConfig
		isEmpty   bool
		editStore func(jetstream.Stream) error
	}{
		"empty":              {isEmpty: true},
		"deleted and erased": {editStore: deleteMost},
		"purged":             {editStore: func(s jetstream.Stream) error { return s.Purge(ctx) }},
		"purged by subject":  {editStore: func(s jetstream.Stream) error { return s.Purge(ctx, jetstream.WithPurgeSubject("s.0")) }},
		"purged to sequence": {editStore: func(s jetstream.Stream) error { return s.Purge(ctx, jetstream.WithPurgeSequence(55)) }},
		"skipped":            {cfg: jetstream.StreamConfig{Retention: jetstream.InterestPolicy}},
		"compressed":         {cfg: jetstream.StreamConfig{Compression: jetstream.S2Compression}, editStore: deleteMost},
		"encrypted":          {key: "secret", editStore: deleteMost},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			count := 100
			if c.cfg.MaxBytes = smallBlocksMaxBytes; c.isEmpty {
				count = 0
			}
			dir := writeStore(t, server.Options{JetStreamKey: c.key}, c.cfg, count, 1000, c.editStore)
			for _, cluster := range []config.Cluster{{}, testCluster} {
				if damage, err := FindDamage(ctx, dir, cluster, new(atomic.Int64)); err != nil || len(damage) > 0 {
					t.Errorf("got %v, %v", damage, err)
				}
			}
		})
	}
}

// recordOffset returns the offset of the record with the given index in a block.
func recordOffset(block []byte, index int) (offset int) {
	for range index {
		offset += int(binary.LittleEndian.Uint32(block[offset:]) &^ fsync.HasHeadersFlag)
	}
	return offset
}

// TestFindDamage changes one of a stream's four blocks, and checks it in four situations.
func TestFindDamage(t *testing.T) {
	t.Parallel()
	original := writeStore(t, server.Options{}, jetstream.StreamConfig{MaxBytes: smallBlocksMaxBytes}, 100, 1000, nil)
	flipBit := func(offset int) func([]byte) []byte {
		return func(b []byte) []byte { b[recordOffset(b, 2)+offset] ^= 0x40; return b }
	}
	cutInRecord := func(b []byte) []byte { return b[:recordOffset(b, 3)+100] }
	cutBetweenRecords := func(b []byte) []byte { return b[:recordOffset(b, 3)] }
	zeroSector := func(b []byte) []byte { clear(b[4096:4608]); return b }
	for _, c := range []struct {
		name, block string
		edit        func([]byte) []byte // a nil result deletes the file
		// want has four letters: for a clean stop, for a crash of a single node after and before it has saved its
		// index, and for a crash of a cluster node. D means damage, I that the index is deleted, and - neither.
		want string
	}{
		{"nothing", "1.blk", func(b []byte) []byte { return b }, "----"},
		{"bit in a body", "1.blk", flipBit(500), "DDDD"},
		{"bit in a sequence", "2.blk", flipBit(5), "DDDD"},
		{"bit in a length in the last block", "4.blk", flipBit(2), "DDDD"},
		{"bit in the last record", "4.blk", func(b []byte) []byte { b[len(b)-20] ^= 1; return b }, "DDDD"},
		{"cut in a record", "3.blk", cutInRecord, "DD-D"},
		{"zeros", "3.blk", zeroSector, "DD-D"},
		{"zeros in the last block", "4.blk", zeroSector, "DD-D"},
		{"cut between records", "2.blk", cutBetweenRecords, "D--I"},
		{"empty", "1.blk", func(b []byte) []byte { return b[:0] }, "D--I"},
		{"missing", "2.blk", func([]byte) []byte { return nil }, "D--I"},
		{"last block cut in a record", "4.blk", cutInRecord, "DD-I"},
		{"last block cut between records", "4.blk", cutBetweenRecords, "D--I"},
		{"last block missing", "4.blk", func([]byte) []byte { return nil }, "D--I"},
		{"last block ends with zeros", "4.blk", func(b []byte) []byte { clear(b[len(b)-100:]); return b }, "DD-I"},
		{"zeros appended", "4.blk", func(b []byte) []byte { return append(b, make([]byte, 5000)...) }, "---I"},
		{"half a record appended", "4.blk", func(b []byte) []byte { return append(b, b[:500]...) }, "---I"},
	} {
		var got strings.Builder
		for situation, cluster := range []config.Cluster{{}, {}, {}, testCluster} {
			dir := t.TempDir()
			err := os.CopyFS(dir, os.DirFS(original))
			path := filepath.Join(natstest.StreamDir(dir, "S"), "msgs", c.block)
			indexPath := filepath.Join(filepath.Dir(path), "index.db")
			block, readErr := os.ReadFile(path)
			if err = errors.Join(err, readErr); err != nil {
				t.Fatal(err)
			}
			if block = c.edit(block); block == nil {
				err = os.Remove(path)
			} else {
				err = os.WriteFile(path, block, 0o600)
			}
			if situation > 0 {
				err = errors.Join(err, os.Remove(filepath.Join(dir, fileListPath)))
			}
			if situation == 2 {
				err = errors.Join(err, os.Remove(indexPath))
			}
			damage, findErr := FindDamage(t.Context(), dir, cluster, new(atomic.Int64))
			switch err = errors.Join(err, findErr); {
			case err != nil:
				t.Fatal(err)
			case len(damage) == 1 && damage[0].Path == path && damage[0].Queue == "orders":
				got.WriteString("D")
			case len(damage) > 0:
				fmt.Fprint(&got, damage)
			case situation != 2 && !exists(indexPath):
				got.WriteString("I")
			default:
				got.WriteString("-")
			}
		}
		if got.String() != c.want {
			t.Errorf("%s: got %s, want %s", c.name, &got, c.want)
		}
	}
}

// BenchmarkFindDamage measures the check of files that are in the page cache, so the result is CPU time.
func BenchmarkFindDamage(b *testing.B) {
	for _, size := range []int{100, 1000, 100_000} {
		b.Run(fmt.Sprint(size, "B"), func(b *testing.B) {
			dir := writeStore(b, server.Options{}, jetstream.StreamConfig{}, min(100_000, 32<<20/size), size, nil)
			var totalBytes int64
			for _, number := range blockNumbers(streamDirs(dir)[0]) {
				info, err := os.Stat(blockPath(streamDirs(dir)[0], number))
				if err != nil {
					b.Fatal(err)
				}
				totalBytes += info.Size()
			}
			for b.Loop() {
				if damage, err := FindDamage(b.Context(), dir, config.Cluster{}, new(atomic.Int64)); err != nil || len(damage) > 0 {
					b.Fatal(damage, err)
				}
			}
			b.ReportMetric(b.Elapsed().Seconds()/float64(b.N)/float64(totalBytes)*(1<<30), "s/GiB")
		})
	}
}
