package connector_test

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/tier"
)

const notStored = "messages cannot be stored at the moment, the server's disk is full or gone"

// readiness is the status of /readyz with a query, and its text.
func (g *node) readiness(query string) (int, string) {
	g.t.Helper()
	w := httptest.NewRecorder()
	g.Admin().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/readyz"+query, nil))
	return w.Code, w.Body.String()
}

// storing waits until the store's check says so much, while clients can be served all the time.
func (g *node) storing(want int, reason string) {
	g.t.Helper()
	poll.True(g.t, "readyz?store", func() bool {
		status, text := g.readiness("?store")
		return status == want && strings.Contains(text, reason)
	})
	if status, text := g.readiness(""); status != http.StatusOK {
		g.t.Errorf("readyz: got %d %s, want 200", status, text)
	}
	alarm := "natstomp_store_alarm 0"
	if want != http.StatusOK {
		alarm = "natstomp_store_alarm 1"
	}
	w := httptest.NewRecorder()
	g.Admin().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if !strings.Contains(w.Body.String(), alarm+"\n") {
		g.t.Errorf("metrics: want %s", alarm)
	}
}

// said asserts how often the log says that the store fails, and that it is well again.
func (g *node) said(times int) {
	g.t.Helper()
	for _, text := range []string{`"level":"ERROR","msg":"messages cannot be stored"`, `"msg":"messages can be stored again"`} {
		poll.True(g.t, text, func() bool { return strings.Count(g.Log.String(), text) >= times }) // It may follow /readyz.
		if got := strings.Count(g.Log.String(), text); got != times {
			g.t.Errorf("log: got %d times %s, want %d", got, text, times)
		}
	}
}

// smallDisk is a disk of so many octets, for whoever may mount one.
func smallDisk(t *testing.T, size string) string {
	t.Helper()
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size="+size); errors.Is(err, os.ErrPermission) {
		t.Skip("only root may mount a disk")
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, 0); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// TestFullDisk fills the disk of the store with messages, and consumers empty it; then somebody else fills it, and takes
// away what he had put there.
func TestFullDisk(t *testing.T) {
	tier.Full(t) // The store is only checked periodically.
	t.Parallel()
	dir := smallDisk(t, "24m")
	g := start(t, func(c *connector.Config) { c.NATS.Embedded.StoreDir = dir })
	g.storing(http.StatusOK, "ok")
	body := make([]byte, 1<<20)
	c := g.dial()
	stored := 0
	f := stompclient.Frame{Command: "RECEIPT"}
	for ; f.Command == "RECEIPT"; stored++ {
		c.send("/queue/a", body, "receipt", "r")
		f = c.ReadAny()
	}
	stored--
	if f.Get("message") != notStored {
		t.Fatalf("got %s, want the ERROR that nothing can be stored", f)
	}
	if stored < 15 {
		t.Errorf("got %d MiB on a disk of 24", stored)
	}
	g.storing(http.StatusServiceUnavailable, "is full")
	c = g.dial()
	c.subscribe("/queue/a", "client-individual")
	for range stored {
		c.SendCommand("ACK", "id", c.ExpectFrame("MESSAGE").Get("ack"))
	}
	g.storing(http.StatusOK, "ok")
	c.store("/queue/b", body)

	fill := filepath.Join(dir, "fill")
	if err := os.WriteFile(fill, make([]byte, 24<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("filling the disk: got %v, want that it is full", err)
	}
	c.send("/queue/b", []byte("x"), "receipt", "r")
	c.ExpectError(notStored)
	g.storing(http.StatusServiceUnavailable, "is full")
	if err := os.Remove(fill); err != nil {
		t.Fatal(err)
	}
	g.storing(http.StatusOK, "ok")
	g.dial().store("/queue/b", body)
	g.said(2)
}

// TestStoreIsGone takes the directory of the store away, and puts it back.
func TestStoreIsGone(t *testing.T) {
	tier.Full(t) // The store is only checked periodically.
	t.Parallel()
	dir := t.TempDir()
	g := start(t, func(c *connector.Config) { c.NATS.Embedded.StoreDir = dir })
	c := g.dial()
	c.store("/queue/a", []byte("x"))
	store := filepath.Join(dir, "jetstream")
	if err := os.Rename(store, store+".away"); err != nil {
		t.Fatal(err)
	}
	g.storing(http.StatusServiceUnavailable, "no such file")
	if status, text := g.readiness("?verbose"); status != http.StatusOK || !strings.Contains(text, `{"name":"store","ok":false,"reason":"messages cannot be stored`) {
		t.Errorf("readyz?verbose: got %d %s", status, text)
	}
	c.SendWithReceipt("SEND", "destination", "/topic/a")
	c.send("/queue/a", []byte("y"), "receipt", "r")
	c.ExpectError(notStored)
	if err := os.Mkdir(store, 0o700); err != nil {
		t.Fatal(err)
	}
	g.storing(http.StatusServiceUnavailable, "not the directory that it was")
	if err := os.Remove(store); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(store+".away", store); err != nil {
		t.Fatal(err)
	}
	g.storing(http.StatusOK, "ok")
	g.dial().store("/queue/a", []byte("y"))
	g.said(1)
}
