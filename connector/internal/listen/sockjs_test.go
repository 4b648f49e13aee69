package listen_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/connector/internal/listen"
)

// runPollingTest runs test against a SockJS server in a synctest bubble. test receives two helpers: post sends a
// request and compares the status and the body with want, and latestSession returns the most recently created session.
func runPollingTest(t *testing.T, test func(t *testing.T, post func(path, body, want string), latestSession func() net.Conn)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		var latestSession net.Conn
		s := listen.NewSockJS(listen.SockJSConfig{
			StallTimeout: 10 * time.Second, IsAccepting: func() bool { return true }, OnNewSession: func(nc net.Conn, _ *http.Request) { latestSession = nc },
		})
		test(t, func(path, body, want string) {
			t.Helper()
			w := httptest.NewRecorder()
			err := s.Serve(w, httptest.NewRequestWithContext(t.Context(), http.MethodPost, path, strings.NewReader(body)), path)
			if got := strings.TrimSpace(fmt.Sprint(w.Code, " ", w.Body)); got != want || err != nil {
				t.Errorf("%s: got %q, %v, want %q", path, got, err, want)
			}
		}, func() net.Conn { return latestSession })
	})
}

func TestSockJSHeartbeatAndPollTimeout(t *testing.T) {
	t.Parallel()
	runPollingTest(t, func(t *testing.T, post func(path, body, want string), latestSession func() net.Conn) {
		start := time.Now()
		post("/0/a/xhr", "", "200 o")
		go post("/0/a/xhr", "", "200 h")
		synctest.Wait()
		post("/1/a/xhr", "", `200 c[2010,"Another connection still open"]`)
		_, err := latestSession().Read(make([]byte, 1))
		if elapsed := time.Since(start).Truncate(time.Second); !errors.Is(err, io.EOF) || elapsed != 35*time.Second || listen.WasClosedByStall(latestSession()) {
			t.Errorf("got %v after %v, want EOF 10 s after the heartbeat at 25 s", err, elapsed)
		}
		post("/0/a/xhr", "", `200 c[1002,"Connection interrupted"]`)
	})
}

func TestSockJSBrokenPayloads(t *testing.T) {
	t.Parallel()
	runPollingTest(t, func(t *testing.T, post func(path, body, want string), latestSession func() net.Conn) {
		post("/0/a/xhr", "", "200 o")
		go func() {
			post("/0/a/xhr_send", "", "500 Payload expected.")
			post("/0/a/xhr_send", `["lost`, "500 Broken JSON encoding.")
			post("/0/a/xhr_send", `["a","b"]`, "204")
			// This payload lacks its closing quote. It is so long that the server passes its start to the session
			// before finding the error. The STOMP stream is then corrupt, so the server must end the session.
			post("/0/a/xhr_send", `["`+strings.Repeat("x", 10_000), "500 Broken JSON encoding.")
			post("/0/a/xhr_send", `["c"]`, "204")
		}()
		if got, err := io.ReadAll(latestSession()); strings.TrimRight(string(got), "x") != "ab" || err != nil {
			t.Errorf("got %.20q, %v", got, err)
		}
		synctest.Wait()
	})
}

func TestSockJSPrunesClosedSessions(t *testing.T) {
	t.Parallel()
	runPollingTest(t, func(_ *testing.T, post func(path, body, want string), latestSession func() net.Conn) {
		for i := range 1_025 {
			post(fmt.Sprintf("/0/%d/xhr", i), "", "200 o")
			latestSession().(interface{ SendCloseFrame(code int, text string) }).SendCloseFrame(1008, "why")
			_ = latestSession().Close()
		}
		post("/0/0/xhr_send", "[]", "404 404 page not found")
		post("/0/1/xhr", "", `200 c[1008,"why"]`)
		time.Sleep(6 * time.Second)
		post("/0/1024/xhr_send", "[]", "404 404 page not found")
	})
}

// pipeHijacker is a response whose connection is one end of a pipe.
type pipeHijacker struct {
	http.ResponseWriter
	conn net.Conn
}

func (h pipeHijacker) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	return h.conn, bufio.NewReadWriter(bufio.NewReader(h.conn), bufio.NewWriter(h.conn)), nil
}

func TestSockJSWebSocketHeartbeat(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := listen.NewSockJS(listen.SockJSConfig{
			IsAccepting: func() bool { return true },
			OnNewSession: func(nc net.Conn, _ *http.Request) {
				time.Sleep(time.Minute)
				_ = nc.Close()
			},
		})
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, sockJSPath, nil)
		r.Header = http.Header{
			"Connection": {"Upgrade"}, "Upgrade": {"websocket"},
			"Sec-Websocket-Version": {"13"}, "Sec-Websocket-Key": {"MDEyMzQ1Njc4OWFiY2RlZg=="},
		}
		server, client := net.Pipe()
		go func() { _ = s.Serve(pipeHijacker{httptest.NewRecorder(), server}, r, sockJSPath) }() // An error shows in the output.
		const want = "\r\n\r\n\x81\x01o\x81\x01h\x81\x01h\x81\x0ac[1000,\"\"]\x88\x02\x03\xe8"
		if got, err := io.ReadAll(client); err != nil || !strings.HasSuffix(string(got), want) {
			t.Errorf("got %q, %v, want it to end in %q", got, err, want)
		}
	})
}
