package backup_test

import (
	"archive/zip"
	"bytes"
	"encoding/gob"
	"encoding/json"
	"errors"
	"io/fs"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/s2"
	"github.com/nats-io/nats-server/v2/server/archive"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// content is a backup that a test can examine or forge.
type content struct {
	Format       int
	Streams      []savedStream
	Transactions []string
}

type savedStream struct {
	Entry    string
	Config   jetstream.StreamConfig
	snapshot []byte
}

func unpack(t *testing.T, file []byte) (c content) {
	t.Helper()
	r, err := zip.NewReader(bytes.NewReader(file), int64(len(file)))
	if err != nil {
		t.Fatal(err)
	}
	manifest, err := fs.ReadFile(r, "manifest.json")
	if err = errors.Join(err, json.Unmarshal(manifest, &c)); err != nil {
		t.Fatal(err)
	}
	for i, s := range c.Streams {
		if c.Streams[i].snapshot, err = fs.ReadFile(r, s.Entry); err != nil {
			t.Fatal(err)
		}
	}
	return c
}

// pack returns a backup with one stream. Writes to memory cannot fail.
func pack(cfg jetstream.StreamConfig, snapshot []byte, transactions ...string) []byte {
	var file bytes.Buffer
	w := zip.NewWriter(&file)
	entry, _ := w.CreateHeader(&zip.FileHeader{Name: "snapshot"})
	_, _ = entry.Write(snapshot)
	entry, _ = w.CreateHeader(&zip.FileHeader{Name: "manifest.json"})
	_ = json.NewEncoder(entry).Encode(content{Format: 2, Streams: []savedStream{{Entry: "snapshot", Config: cfg}}, Transactions: transactions})
	_ = w.Close()
	return file.Bytes()
}

type entry struct {
	name     string
	sequence uint64
	data     string
}

// forgeSnapshot returns a snapshot with the given state and entries. Writes to memory cannot fail.
func forgeSnapshot(state string, entries ...entry) []byte {
	var snapshot bytes.Buffer
	compressor := s2.NewWriter(&snapshot, s2.WriterConcurrency(1), s2.WriterBlockSize(64<<10))
	w := archive.NewWriter(compressor)
	for _, e := range slices.Concat([]entry{{name: "state.json", data: state}}, entries, []entry{{}}) {
		_ = w.WriteHeader(&archive.Header{Name: e.name, Sequence: e.sequence, PayloadSize: int64(len(e.data))})
		_, _ = w.Write([]byte(e.data))
	}
	_ = compressor.Close()
	return snapshot.Bytes()
}

// TestDamagedFileChangesNothing checks that a file is verified to its end before it replaces any messages.
func TestDamagedFileChangesNothing(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.send("/queue/a", "old")
	n.send("/queue/b", "old")
	file := n.backup()
	n.send("/queue/a", "recent")
	c := n.connect()

	lastSnapshot := unpack(t, file).Streams[1].snapshot
	changeByte := func(offset int) []byte {
		changed := slices.Clone(file)
		changed[offset] ^= 1
		return changed
	}
	for _, damaged := range [][]byte{
		nil, []byte("not a backup"), file[:len(file)/2], file[:len(file)-1],
		changeByte(bytes.Index(file, lastSnapshot) + len(lastSnapshot) - 1),
		changeByte(bytes.Index(file, []byte(`"last_redo_sequence":0`)) + len(`"last_redo_sequence":`)),
		pack(n.streamInfo(rig.QueueStream("b")).Config, lastSnapshot[:len(lastSnapshot)-1]),
	} {
		n.expectResponse("restore?replace=true", damaged, http.StatusBadRequest, "the backup is damaged or incomplete")
	}
	c.Subscribe("s", "/queue/a")
	c.ExpectMessage("old")
	c.ExpectMessage("recent")
}

func TestOtherFormatChangesNothing(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.send("/queue/a", "recent")
	c := n.connect()
	for manifest, want := range map[string]string{
		`{"format":5}`:                 "has format 5, but this version of natstomp reads format 4",
		`{"streams":{},"format":5}`:    "has format 5, but",
		`{"format":3,"data_format":4}`: "has data of format 4, but this version of natstomp reads format 3",
	} {
		var file bytes.Buffer // Writes to memory cannot fail.
		w := zip.NewWriter(&file)
		entry, _ := w.CreateHeader(&zip.FileHeader{Name: "manifest.json"})
		_, _ = entry.Write([]byte(manifest))
		_ = w.Close()
		n.expectResponse("restore?replace=true", file.Bytes(), http.StatusConflict, want)
	}
	c.Subscribe("s", "/queue/a")
	c.ExpectMessage("recent")
}

func TestForgedFileIsRefused(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		n := startNode(t, externalNATS(t))
		c := n.connect()
		topics := func(name string, subjects ...string) jetstream.StreamConfig {
			return jetstream.StreamConfig{Name: name, Subjects: subjects, Metadata: map[string]string{"natstomp_store": "1"}}
		}
		queue := jetstream.StreamConfig{Name: rig.QueueStream("a"), Subjects: []string{"stomp.queue.a"}, Metadata: map[string]string{"natstomp_channel": "a"}}
		store := topics("STORE", "stomp.store.>")
		redo := jetstream.StreamConfig{Name: "natstomp_redo", Subjects: []string{"_natstomp.redo.>"}}
		type send struct{ To router.Route }
		var record bytes.Buffer
		if err := gob.NewEncoder(&record).Encode(struct{ Sends []send }{[]send{{router.Route{Pattern: router.Events, Subject: "$JS.API.STREAM.DELETE.X"}}}}); err != nil {
			t.Fatal(err)
		}
		const one = `{"first_seq":1,"last_seq":1}`
		empty := forgeSnapshot("{}")
		for want, file := range map[string][]byte{
			`unexpected stream \"BILLING\"`:         pack(topics("BILLING", "billing.>"), empty),
			`unexpected stream \"../STORE\"`:        pack(topics("../STORE"), empty),
			`subject \"billing.`:                    pack(topics("DURABLE_TOPICS", "billing.>"), empty),
			`subject \"_INBOX.`:                     pack(topics("TOPICS", "_INBOX.>"), empty),
			"destinations.subjects must be":         pack(topics("STORE", "billing.>"), empty),
			"the sequences of the stream":           pack(queue, forgeSnapshot(`{"first_seq":1,"last_seq":18446744073709551615}`)),
			"message 1 has an invalid":              pack(queue, forgeSnapshot(one, entry{"a 1 0\r\nPING", 1, ""})),
			"message 2 has an invalid":              pack(queue, forgeSnapshot(one, entry{"stomp.queue.a", 2, ""})),
			"NATS accepts only 1048576":             pack(queue, forgeSnapshot(one, entry{"stomp.queue.a", 1, strings.Repeat("x", 1<<20+1)})),
			"which is not a destination":            pack(redo, forgeSnapshot(one, entry{"_natstomp.redo.a.0", 1, record.String()}), "a"),
			"has an invalid progress note":          pack(redo, forgeSnapshot(one, entry{"_natstomp.redo.a.part0", 1, `{"stored":-1}`}), "a"),
			`position of consumer \"d\" is invalid`: pack(store, forgeSnapshot(`{"consumer_count":1}`, entry{"consumers/d", 0, `{"config":{"durable_name":"d"},"state":{"pending":{"1":null}}}`})),
		} {
			if status, response := n.post("restore?replace=true", file); status/100 != 4 || !strings.Contains(string(response), want) {
				t.Errorf("got %d %s, want %q", status, response, want)
			}
		}
		c.ExpectIdle()

		// The restore omits settings that would make NATS read or publish other data.
		store.Subjects = append(store.Subjects, "billing.>")
		store.Sources, store.RePublish = []*jetstream.StreamSource{{Name: "BILLING"}}, &jetstream.RePublish{Destination: "billing.copy"}
		n.restore(pack(store, forgeSnapshot(`{"consumer_count":1}`, entry{"consumers/d", 0, `{"config":{"durable_name":"d","deliver_subject":"billing.new"},"state":{}}`})))
		if info := n.streamInfo("STORE"); info.Config.Sources != nil || info.Config.RePublish != nil || info.State.Consumers != 0 ||
			slices.Contains(info.Config.Subjects, "billing.>") {
			t.Errorf("got %+v", info)
		}
	})
}
