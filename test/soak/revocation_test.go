package soak_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	// revokedSessionCount is the number of sessions that lose their permission, and unaffectedSessionCount is the
	// number that keep it. Each session has one subscription.
	revokedSessionCount, unaffectedSessionCount = 2_500, 2_500
	// receivingSessionCount is the number of unaffected sessions that receive messages throughout the test.
	receivingSessionCount = 50
	// tokenSecret signs the tokens of this test.
	tokenSecret = "0123456789abcdef0123456789abcdef"

	permissivePolicy = "p, *, events, lost.>, read, allow\np, *, queues, held, *, allow\np, *, events, kept.>, *, allow\n"
	restrictedPolicy = "p, role:owner, queues, held, *, allow\np, *, events, kept.>, *, allow\n"
)

// TestRevocation revokes access for up to half of 5,000 sessions in three ways: by a policy change, through the admin
// API and by token expiry. The revoked sessions must be closed, and their unacked messages must be requeued.
func TestRevocation(t *testing.T) {
	tier.Long(t)
	t.Run("policy", func(t *testing.T) { checkRevocation(t, (*revocationServer).revokeByPolicy) })
	t.Run("operator", func(t *testing.T) { checkRevocation(t, (*revocationServer).revokeByOperator) })
	t.Run("expiry", bubble.Wrap(func(t *testing.T) { checkRevocation(t, (*revocationServer).revokeByExpiry) }))
}

// checkRevocation calls revoke, and checks that the other sessions are not affected.
func checkRevocation(t *testing.T, revoke func(*revocationServer, *testing.T)) {
	r := newRevocationServer(t)
	unaffectedConns := r.openSessions(t, unaffectedSessionCount, "kept", time.Hour)
	finish := r.startTraffic(t, unaffectedConns[:receivingSessionCount])
	revoke(r, t)
	finish()
	writer := r.connect(t, "writer", time.Hour)
	for i, c := range unaffectedConns {
		writer.SendFrame(rig.Send(fmt.Sprintf("/topic/kept/%d", i), []byte("still there")))
		if f, err := c.Expect("MESSAGE", poll.Timeout); err != nil || string(f.Body) != "still there" {
			t.Fatalf("session %d that kept its permission: got %s, %v", i, f, err)
		}
	}
}

// revocationServer is a server with JWT authentication and a policy file.
type revocationServer struct {
	srv        *testserver.Server
	policyFile string
}

func newRevocationServer(t *testing.T) *revocationServer {
	t.Helper()
	r := &revocationServer{policyFile: filepath.Join(t.TempDir(), "policy.csv")}
	r.writePolicy(t, permissivePolicy)
	configPath := filepath.Join(t.TempDir(), "natstomp.yaml")
	text := "auth: {mode: jwt, jwt: {hmac_secret: " + tokenSecret + ", leeway: 0s}}\n"
	if err := os.WriteFile(configPath, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	r.srv = testserver.Start(t, "--config", configPath, "--authz-policy", r.policyFile, "--nats-embedded-listen", "off", "--log-level", "warn")
	return r
}

// startTraffic sends messages to each of conns in turn until stopTraffic is called. It checks that each session
// receives exactly its own messages, in order.
func (r *revocationServer) startTraffic(t *testing.T, conns []*rig.Client) (stopTraffic func()) {
	t.Helper()
	writer := r.connect(t, "watcher", time.Hour)
	var group errorGroup
	stop := make(chan struct{})
	sentCounts := make([]atomic.Int64, len(conns))
	group.start(func() error {
		tick := time.NewTicker(2 * time.Millisecond)
		defer tick.Stop()
		for i := 0; ; i = (i + 1) % len(conns) {
			select {
			case <-tick.C:
			case <-stop:
				for i := range conns { // Send each session a final message that tells its reading goroutine to stop.
					if err := writer.Send(rig.Send(fmt.Sprintf("/topic/kept/%d", i), []byte("end"))); err != nil {
						return err
					}
				}
				return nil
			}
			body := fmt.Sprint(sentCounts[i].Add(1))
			if err := writer.Send(rig.Send(fmt.Sprintf("/topic/kept/%d", i), []byte(body))); err != nil {
				return err
			}
		}
	})
	for i, c := range conns {
		group.start(func() error {
			for n := int64(1); ; n++ {
				f, err := c.Read(poll.Timeout)
				switch {
				case err != nil || f.Command != "MESSAGE":
					return unexpectedReadError(f, err, "a message for an unaffected session")
				case string(f.Body) == "end" && n == sentCounts[i].Load()+1:
					return nil
				}
				if string(f.Body) != fmt.Sprint(n) {
					return fmt.Errorf("session %d got %q, want message %d", i, f.Body, n)
				}
			}
		})
	}
	return func() {
		close(stop)
		if err := group.wait(); err != nil {
			t.Fatal(err)
		}
	}
}

// writePolicy replaces the policy file atomically.
func (r *revocationServer) writePolicy(t *testing.T, policy string) {
	t.Helper()
	if err := os.WriteFile(r.policyFile+".new", []byte(policy), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(r.policyFile+".new", r.policyFile); err != nil {
		t.Fatal(err)
	}
}

// connect opens a session with a token that expires after lifetime.
func (r *revocationServer) connect(t *testing.T, name string, lifetime time.Duration, roles ...string) *rig.Client {
	t.Helper()
	claims := jwt.MapClaims{"sub": name, "exp": time.Now().Add(lifetime).Unix(), "roles": roles}
	token, err := jwt.NewWithClaims(jwt.SigningMethodHS256, claims).SignedString([]byte(tokenSecret))
	if err != nil {
		t.Fatal(err)
	}
	return rig.Connect(t, r.srv.TCPAddr, "passcode", token)
}

// openSessions opens n sessions. Session i subscribes to /topic/<prefix>/<i>.
func (r *revocationServer) openSessions(t *testing.T, n int, prefix string, lifetime time.Duration) []*rig.Client {
	t.Helper()
	conns := make([]*rig.Client, n)
	for i := range conns {
		conns[i] = r.connect(t, fmt.Sprintf("%s-%d", prefix, i), lifetime)
		conns[i].SendFrameWithReceipt(rig.Subscribe("s", fmt.Sprintf("/topic/%s/%d", prefix, i)))
	}
	return conns
}

// waitForErrors waits until every session has received an ERROR that starts with text.
func waitForErrors(t *testing.T, conns []*rig.Client, text string) {
	t.Helper()
	var group errorGroup
	for _, c := range conns {
		group.start(func() error {
			f, err := c.Read(poll.Timeout)
			if err != nil || f.Command != "ERROR" || !strings.HasPrefix(f.Get("message"), text) {
				return unexpectedReadError(f, err, "the ERROR "+text)
			}
			return nil
		})
	}
	if err := group.wait(); err != nil {
		t.Fatal(err)
	}
}

// revokeByPolicy loads a policy that denies the subscriptions of some sessions, and checks that the server closes these
// sessions. One of them has an unacked message, which must be requeued.
func (r *revocationServer) revokeByPolicy(t *testing.T) {
	ownerClient := r.connect(t, "owner", time.Hour, "owner")
	conns := r.openSessions(t, revokedSessionCount-1, "lost", time.Hour)
	clientWithUnacked := r.connect(t, "holder", time.Hour)
	ownerClient.SendFrameWithReceipt(rig.Send("/queue/held", []byte("held")))
	clientWithUnacked.SendFrameWithReceipt(rig.Subscribe("h", "/queue/held", "ack", "client"))
	clientWithUnacked.ExpectFrame("MESSAGE")
	r.writePolicy(t, restrictedPolicy)
	waitForErrors(t, append(conns, clientWithUnacked), "access denied, no permission to read /")
	ownerClient.SendFrameWithReceipt(rig.Subscribe("o", "/queue/held", "ack", "client"))
	ownerClient.ExpectMessage("held")
}

// revokeByExpiry lets the tokens of the sessions expire. It needs the fake clock.
func (r *revocationServer) revokeByExpiry(t *testing.T) {
	const lifetime = 4 * time.Second
	expiry := time.Now().Add(lifetime).Truncate(time.Second)
	conns := r.openSessions(t, revokedSessionCount, "lost", lifetime)
	waitForErrors(t, conns, "token expired")
	if delay := time.Since(expiry); delay != 0 {
		t.Errorf("the sessions ended %v after their tokens expired", delay)
	}
}

// revokeByOperator closes 100 sessions through the admin API.
func (r *revocationServer) revokeByOperator(t *testing.T) {
	const sessionCount = 100
	conns := r.openSessions(t, sessionCount, "lost", time.Hour)
	var connectionList struct {
		Data struct {
			Connections []struct {
				ID       string `json:"id"`
				ClientID string `json:"client_id"`
			} `json:"connections"`
		} `json:"data"`
	}
	if err := json.Unmarshal([]byte(rig.HTTPGet(t, "http://"+r.srv.AdminAddr+"/api/stomp/connections")), &connectionList); err != nil {
		t.Fatal(err)
	}
	for _, c := range connectionList.Data.Connections {
		if !strings.HasPrefix(c.ClientID, "lost-") {
			continue
		}
		request, err := http.NewRequest(http.MethodDelete, "http://"+r.srv.AdminAddr+"/api/v1/connections/"+c.ID, nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		text, err := io.ReadAll(resp.Body)
		if err = errors.Join(err, resp.Body.Close()); err != nil || resp.StatusCode != http.StatusOK {
			t.Fatalf("closing a session: %s %s, %v", resp.Status, text, err)
		}
	}
	waitForErrors(t, conns, "disconnected by an operator")
}
