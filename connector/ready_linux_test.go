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
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

const storeFailureText = "messages cannot be stored right now because the server's disk is full or unavailable"

// getReadyz requests /readyz with the given query string and returns the status code and body.
func (srv *node) getReadyz(query string) (int, string) {
	srv.t.Helper()
	w := httptest.NewRecorder()
	srv.Admin().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/readyz"+query, nil))
	return w.Code, w.Body.String()
}

// waitForStoreStatus waits until /readyz?store returns the given status and reason. It then checks that the node as a
// whole is still ready, and that the store alarm metric matches the status.
func (srv *node) waitForStoreStatus(wantStatus int, reason string) {
	srv.t.Helper()
	poll.True(srv.t, "readyz?store", func() bool {
		status, text := srv.getReadyz("?store")
		return status == wantStatus && strings.Contains(text, reason)
	})
	if status, text := srv.getReadyz(""); status != http.StatusOK {
		srv.t.Errorf("readyz: got %d %s, want 200", status, text)
	}
	wantAlarmMetric := "natstomp_store_alarm 0"
	if wantStatus != http.StatusOK {
		wantAlarmMetric = "natstomp_store_alarm 1"
	}
	w := httptest.NewRecorder()
	srv.Admin().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	if !strings.Contains(w.Body.String(), wantAlarmMetric+"\n") {
		srv.t.Errorf("metrics: want %s", wantAlarmMetric)
	}
}

// expectStoreAlarmLogs checks that the log reports a store failure, and a recovery, exactly the given number of times.
func (srv *node) expectStoreAlarmLogs(wantCount int) {
	srv.t.Helper()
	for _, text := range []string{`"level":"ERROR","msg":"messages cannot be stored"`, `"msg":"messages can be stored again"`} {
		// Poll the log, because the record may be written some time after /readyz reports the change.
		poll.True(srv.t, text, func() bool { return strings.Count(srv.Log.String(), text) >= wantCount })
		if got := strings.Count(srv.Log.String(), text); got != wantCount {
			srv.t.Errorf("log: got %d times %s, want %d", got, text, wantCount)
		}
	}
}

// TestFullDisk checks that the server reports a full disk and recovers when space is freed. In the first round,
// messages fill the disk and a consumer frees the space by acking them. In the second round, an unrelated file fills
// the disk and the test removes it.
func TestFullDisk(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		dir := rig.MountSmallDisk(t, "24m")
		srv := startNode(t, func(c *connector.Config) { c.NATS.Embedded.StoreDir = dir })
		srv.waitForStoreStatus(http.StatusOK, "ok")
		body := make([]byte, 1<<20)
		c := srv.dial()
		storedCount := 0
		f := stompclient.Frame{Command: "RECEIPT"}
		for ; f.Command == "RECEIPT"; storedCount++ {
			c.send("/queue/a", body, "receipt", "r")
			f = c.ReadAny()
		}
		storedCount--
		if f.Get("message") != storeFailureText {
			t.Fatalf("got %s, want the ERROR for a store failure", f)
		}
		if storedCount < 15 {
			t.Errorf("got %d MiB on a disk of 24", storedCount)
		}
		srv.waitForStoreStatus(http.StatusServiceUnavailable, "is full")
		c = srv.dial()
		c.subscribe("/queue/a", "client-individual")
		for range storedCount {
			c.SendCommand("ACK", "id", c.ExpectFrame("MESSAGE").Get("ack"))
		}
		srv.waitForStoreStatus(http.StatusOK, "ok")
		c.sendConfirmed("/queue/b", body)

		fillerFilePath := filepath.Join(dir, "fill")
		if err := os.WriteFile(fillerFilePath, make([]byte, 24<<20), 0o600); !errors.Is(err, syscall.ENOSPC) {
			t.Fatalf("filling the disk: got %v, want ENOSPC", err)
		}
		time.Sleep(100 * time.Millisecond) // The server reuses a recent measurement of the free space.
		c.send("/queue/b", []byte("x"), "receipt", "r")
		c.ExpectError(storeFailureText)
		srv.waitForStoreStatus(http.StatusServiceUnavailable, "is full")
		if err := os.Remove(fillerFilePath); err != nil {
			t.Fatal(err)
		}
		srv.waitForStoreStatus(http.StatusOK, "ok")
		srv.dial().sendConfirmed("/queue/b", body)
		srv.expectStoreAlarmLogs(2)
	})
}

// TestStoreDirectoryRemoved checks that the server reports a missing or replaced store directory, and recovers when the
// original directory is back.
func TestStoreDirectoryRemoved(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		dir := t.TempDir()
		srv := startNode(t, func(c *connector.Config) { c.NATS.Embedded.StoreDir = dir })
		c := srv.dial()
		c.sendConfirmed("/queue/a", []byte("x"))
		storeDir := filepath.Join(dir, "jetstream")
		if err := os.Rename(storeDir, storeDir+".away"); err != nil {
			t.Fatal(err)
		}
		srv.waitForStoreStatus(http.StatusServiceUnavailable, "no such file")
		if status, text := srv.getReadyz("?verbose"); status != http.StatusOK || !strings.Contains(text, `{"name":"store","ok":false,"reason":"messages cannot be stored`) {
			t.Errorf("readyz?verbose: got %d %s", status, text)
		}
		c.SendWithReceipt("SEND", "destination", "/topic/a")
		c.send("/queue/a", []byte("y"), "receipt", "r")
		c.ExpectError(storeFailureText)
		if err := os.Mkdir(storeDir, 0o700); err != nil {
			t.Fatal(err)
		}
		srv.waitForStoreStatus(http.StatusServiceUnavailable, "was replaced while natstomp was running")
		if err := os.Remove(storeDir); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(storeDir+".away", storeDir); err != nil {
			t.Fatal(err)
		}
		srv.waitForStoreStatus(http.StatusOK, "ok")
		srv.dial().sendConfirmed("/queue/a", []byte("y"))
		srv.expectStoreAlarmLogs(1)
	})
}
