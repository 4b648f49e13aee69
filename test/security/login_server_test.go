package security_test

import (
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

const (
	cookieName    = "session"
	allowedOrigin = "https://app.example"
)

// server is an in-process server with all listeners enabled and a debug log.
type server struct {
	*rig.Server
	t *testing.T

	mu      sync.Mutex
	clients []*rig.Client // opened by dial; guarded by mu
}

// forSubtest returns a handle for the same server that reports failures to t.
func (srv *server) forSubtest(t *testing.T) *server { return &server{t: t, Server: srv.Server} }

func startServer(t *testing.T, configure func(*connector.Config)) *server {
	t.Helper()
	cert, key := rig.Authority().ServerCertFiles(t)
	return &server{t: t, Server: rig.Start(t, func(cfg *connector.Config) {
		cfg.Listeners.TLS = connector.TLSListener{Address: "127.0.0.1:0", CertFile: cert, KeyFile: key}
		cfg.Listeners.WS = connector.WSListener{Address: "127.0.0.1:0", Paths: []string{"/stomp"}, Origins: []string{allowedOrigin}}
		cfg.Listeners.WSS = connector.WSSListener{Address: "127.0.0.1:0", CertFile: cert, KeyFile: key}
		cfg.Listeners.Admin.Address = "127.0.0.1:0"
		if configure != nil {
			configure(cfg)
		}
	})}
}

// setAllowAllPolicy sets a policy that allows everything.
func setAllowAllPolicy(t *testing.T, c *connector.Config) {
	t.Helper()
	c.Authz.Policy = rig.WriteFile(t, "policy.csv", "p, *, *, >, *, allow\n")
}

// enableJWT configures the server to accept the tokens of newToken, and to allow everything.
func enableJWT(t *testing.T, c *connector.Config) {
	t.Helper()
	c.Auth = tokens.HMACConfig().Auth
	c.Auth.JWT.Cookie = cookieName
	setAllowAllPolicy(t, c)
}

// newToken returns a token for the user alice that is valid for an hour. claimOverrides replaces its default claims.
func newToken(t *testing.T, claimOverrides tokens.Values) string {
	t.Helper()
	return tokens.Sign(t, time.Now(), tokens.Signer{Algorithm: "HS256", Key: []byte(tokens.Secret)}, nil, claimOverrides)
}

// issuedAddrCount is the number of addresses that newLoopbackAddr has returned.
var issuedAddrCount atomic.Uint32

// newLoopbackAddr returns a loopback address that no client has used yet. The server throttles failed logins per
// address, so a client with a new address is not affected by earlier failures.
func newLoopbackAddr() net.Addr {
	n := issuedAddrCount.Add(1)
	return &net.TCPAddr{IP: net.IPv4(127, 1, byte(n>>8), byte(n))}
}

// tryDial opens a connection without sending CONNECT. The local address defaults to newLoopbackAddr. The caller must
// close the connection.
func (srv *server) tryDial(opts rig.DialOptions) (*stompclient.Conn, error) {
	if opts.LocalAddr == nil {
		opts.LocalAddr = newLoopbackAddr()
	}
	return srv.Open(opts)
}

// dial is like tryDial, but fails the test on an error and closes the connection when the test ends.
func (srv *server) dial(opts rig.DialOptions) *rig.Client {
	srv.t.Helper()
	c, err := srv.tryDial(opts)
	if err != nil {
		srv.t.Fatal(err)
	}
	client := rig.NewClient(srv.t, c)
	srv.mu.Lock()
	defer srv.mu.Unlock()
	srv.clients = append(srv.clients, client)
	return client
}

// closeAll closes all connections that dial has opened.
func (srv *server) closeAll() {
	srv.mu.Lock()
	defer srv.mu.Unlock()
	for _, c := range srv.clients {
		_ = c.Close() // The connection may already be closed.
	}
	srv.clients = nil
}

// login opens a session over TCP with the given CONNECT headers.
func (srv *server) login(headerPairs ...string) *rig.Client {
	srv.t.Helper()
	c := srv.dial(rig.DialOptions{})
	c.Login(headerPairs...)
	return c
}

// logRecord is one decoded line of the JSON log.
type logRecord map[string]any

// auditRecords returns the audit log records with the given message.
func (srv *server) auditRecords(message string) []logRecord {
	srv.t.Helper()
	return slices.DeleteFunc(srv.logRecords(message), func(r logRecord) bool { return r["stream"] != "audit" })
}

// logRecords returns the log records with the given message.
func (srv *server) logRecords(message string) []logRecord {
	srv.t.Helper()
	var matchingRecords []logRecord
	for line := range strings.Lines(srv.Log.String()) {
		var r logRecord
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			srv.t.Fatalf("a line of the log is not JSON: %v\n%s", err, line)
		}
		if r["msg"] == message {
			matchingRecords = append(matchingRecords, r)
		}
	}
	return matchingRecords
}

// filterByRemoteAddr returns the records whose client address is remoteAddr, which is an IP address with or without a
// port.
func filterByRemoteAddr(records []logRecord, remoteAddr string) []logRecord {
	return slices.DeleteFunc(slices.Clone(records), func(r logRecord) bool {
		return r["remote"] != remoteAddr && !strings.HasPrefix(fmt.Sprint(r["remote"]), remoteAddr+":")
	})
}

// expectElapsed checks the time that has passed on the fake clock since start.
func expectElapsed(t *testing.T, start time.Time, want time.Duration) {
	t.Helper()
	if got := time.Since(start); got != want {
		t.Errorf("%v have passed, want %v", got, want)
	}
}

// disconnectAsOperator disconnects a session as an operator would. It returns false if there is no session with that
// id.
func disconnectAsOperator(t *testing.T, srv *server, id string) bool {
	t.Helper()
	found, err := srv.Disconnect(t.Context(), id, "disconnected by an operator")
	if err != nil {
		t.Errorf("disconnecting %s: %v", id, err)
	}
	return found
}
