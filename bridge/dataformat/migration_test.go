package dataformat

import (
	"bytes"
	"encoding/gob"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server/archive"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

// planStream returns the migration of a stream from format 1.
func planStream(t *testing.T, destinations config.Destinations, cfg jetstream.StreamConfig) (*StreamMigration, *router.Router) {
	r, err := router.New(destinations)
	if err != nil {
		t.Fatal(err)
	}
	m, err := NewMigration(1, r, []Stream{{Config: cfg}})
	if err != nil {
		t.Fatal(err)
	}
	return m.Stream(cfg.Name), r
}

// TestSubjectsMatchRouter compares the migrated subjects of short names with those that the router builds. If a subject
// changes, or clients could reach an old one under another name, a mixed cluster must refuse the name.
func TestSubjectsMatchRouter(t *testing.T) {
	t.Parallel()
	destinations := config.DefaultDestinations()
	destinations.Subjects.Store = "my%2Fstore."
	m, r := planStream(t, destinations, jetstream.StreamConfig{Name: "STORE"})
	parts := []string{"", "a", "%", "25", "2F", "2f", "2C", "3F", "20", " ", "%2F", "%25"}
	for i := range len(parts) * len(parts) * len(parts) * len(parts) {
		name := "x"
		for ; i > 0; i /= len(parts) {
			name += parts[i%len(parts)]
		}
		name += "y"
		route, err := r.Parse("/topic-store/"+name, router.Send)
		if err != nil {
			t.Fatal(err)
		}
		old := "my%2Fstore." + strings.ReplaceAll(escapedSpace.ReplaceAllString(name, "%25$1"), " ", "%20")
		if got := m.subject(old); got != route.Subject {
			t.Fatalf("%q: got the subject %q, want %q", name, got, route.Subject)
		}
		if got, want := (State{Format: 1}).Blocks(name), old != route.Subject; got != want {
			t.Fatalf("%q: Blocks is %v, want %v", name, got, want)
		}
	}
}

func TestRewrittenStreamIsNotMigratedAgain(t *testing.T) {
	t.Parallel()
	cfg := jetstream.StreamConfig{Name: "STORE", Subjects: []string{"stomp.store.a%2Fb"}, Metadata: map[string]string{MetadataKey: "2"}}
	if m, _ := planStream(t, config.DefaultDestinations(), cfg); m.IsNeeded || m.subject(cfg.Subjects[0]) != cfg.Subjects[0] {
		t.Errorf("got the configuration %v, want no change", m.Config)
	}
}

func TestRecordWithSeveralChunks(t *testing.T) {
	t.Parallel()
	m, _ := planStream(t, config.DefaultDestinations(), jetstream.StreamConfig{Name: "natstomp_redo"})
	body := bytes.Repeat([]byte("body"), 100)
	var encoded bytes.Buffer
	send := storedSend{To: storedRoute{Channel: "a%2Fb", Subject: "stomp.queue.a%2Fb"}, Body: body}
	if err := gob.NewEncoder(&encoded).Encode(storedRecord{Sends: []storedSend{send}}); err != nil {
		t.Fatal(err)
	}
	const headers = "NATS/1.0\r\n\r\n"
	chunks := slices.Collect(slices.Chunk(encoded.Bytes(), 300))
	old := func(yield func(*archive.Header, []byte) bool) {
		for i, chunk := range chunks {
			h := archive.Header{Name: fmt.Sprint(recordSubjectPrefix, "id.", i), HeaderSize: int64(len(headers)), PayloadSize: int64(len(chunk))}
			if !yield(&h, append([]byte(headers), chunk...)) {
				return
			}
		}
	}
	var migrated bytes.Buffer
	count := 0
	for h, data := range m.Messages(old) {
		payload, hasHeaders := bytes.CutPrefix(data, []byte(headers))
		if !hasHeaders || int(h.PayloadSize) != len(payload) || h.Name != fmt.Sprint(recordSubjectPrefix, "id.", count) {
			t.Fatalf("chunk %d: got %+v with %q", count, h, data)
		}
		migrated.Write(payload)
		count++
	}
	var got storedRecord
	if err := gob.NewDecoder(&migrated).Decode(&got); err != nil || count != len(chunks) || count < 2 {
		t.Fatalf("got %d of %d chunks, %v", count, len(chunks), err)
	}
	if got.Sends[0].To.Subject != "stomp.queue.a/b" || !bytes.Equal(got.Sends[0].Body, body) {
		t.Errorf("got %+v, want the new subject and the same body", got)
	}
}

func TestParseState(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]State{"2\n": {Format: 2}, " 1\r\n": {Format: 1}, "0 to 3\n": {Format: 0, IsMigrating: true}} {
		if got, err := ParseState(text); got != want || err != nil || got.String() != strings.TrimSpace(text) {
			t.Errorf("%q: got %v, %v; want %v", text, got, err, want)
		}
	}
	for text, isNewer := range map[string]bool{"4": true, "3 to 4": true, "": false, "-1": false, "2 to 2": false, "1 to": false, "1\n2": false} {
		if _, err := ParseState(text); err == nil || errors.Is(err, ErrNewer) != isNewer {
			t.Errorf("%q: got the error %v", text, err)
		}
	}
}
