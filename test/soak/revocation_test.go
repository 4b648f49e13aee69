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

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

var (
	// revokedSessionCount is the number of sessions that lose their permission, and unaffectedSessionCount is the
	// number that keep it. Each session has one subscription.
	revokedSessionCount, unaffectedSessionCount = shrinkForRaceDetector(2_500), shrinkForRaceDetector(2_500)
	// maxRevocationDelay is how long a session may stay open after it has lost its permission.
	maxRevocationDelay = extendForRaceDetector(3 * time.Second)
)

const (
	// receivingSessionCount is the number of unaffected sessions that receive messages throughout the test.
	receivingSessionCount = 50
	// tokenSecret signs the tokens of this test.
	tokenSecret = "0123456789abcdef0123456789abcdef"

	permissivePolicy = "p, *, events, lost.>, read, allow\np, *, queues, held, *, allow\np, *, events, kept.>, *, allow\n"
	restrictedPolicy = "p, role:owner, queues, held, *, allow\np, *, events, kept.>, *, allow\n"
)

// TestRevocation revokes access for up to half of 5,000 sessions in three ways: by a policy change, by token expiry and
// through the admin API. The revoked sessions must be closed promptly, and their unacked messages must be requeued. The
// other sessions must not be affected.
func TestRevocation(t *testing.T) {
	tier.Long(t)
	r := newRevocationServer(t)
	unaffectedConns := r.openSessions(t, unaffectedSessionCount, "kept", time.Hour)
	finish := r.startTraffic(t, unaffectedConns[:receivingSessionCount])
	t.Run("policy", func(t *testing.T) { r.revokeByPolicy(t) })
	t.Run("expiry", func(t *testing.T) { r.revokeByExpiry(t) })
	t.Run("operator", func(t *testing.T) { r.revokeByOperator(t) })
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
// receives exactly its own messages, in order and without a long delay.
func (r *revocationServer) startTraffic(t *testing.T, conns []*rig.Client) (stopTraffic func()) {
	t.Helper()
	writer := r.connect(t, "watcher", time.Hour)
	var group errorGroup
	stop := make(chan struct{})
	sentCounts := make([]atomic.Int64, len(conns))
	var maxLatency atomic.Int64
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
			body := fmt.Sprintf("%d %d", sentCounts[i].Add(1), time.Now().UnixNano())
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
				var number, sentAt int64
				if _, err := fmt.Sscan(string(f.Body), &number, &sentAt); err != nil || number != n {
					return fmt.Errorf("session %d got %q, want message %d", i, f.Body, n)
				}
				for latencyNanos := time.Now().UnixNano() - sentAt; ; {
					if old := maxLatency.Load(); latencyNanos <= old || maxLatency.CompareAndSwap(old, latencyNanos) {
						break
					}
				}
			}
		})
	}
	return func() {
		close(stop)
		if err := group.wait(); err != nil {
			t.Fatal(err)
		}
		longestLatency := time.Duration(maxLatency.Load())
		t.Logf("highest latency for an unaffected session: %v", longestLatency)
		if longestLatency > maxRevocationDelay {
			t.Errorf("a message to an unaffected session took %v, want at most %v", longestLatency, maxRevocationDelay)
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

// waitForErrors waits until every session has received an ERROR that starts with text, and returns the time since
// start.
func waitForErrors(t *testing.T, conns []*rig.Client, text string, start time.Time) time.Duration {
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
	return time.Since(start)
}

// checkRevocationDelay calls revoke up to three times. Each call returns how long a revocation took. The test fails
// only if every attempt exceeds maxRevocationDelay, because a single slow attempt may be caused by unrelated load on
// the machine.
func checkRevocationDelay(t *testing.T, revoke func() time.Duration) {
	t.Helper()
	for attemptsLeft := 3; ; attemptsLeft-- {
		took := revoke()
		t.Logf("%d sessions ended within %v", revokedSessionCount, took)
		switch {
		case took <= maxRevocationDelay:
			return
		case attemptsLeft == 1:
			t.Errorf("sessions ended %v after the loss of their permission, want at most %v", took, maxRevocationDelay)
			return
		}
	}
}

// revokeByPolicy loads a policy that denies the subscriptions of some sessions, and checks that the server closes these
// sessions. One of them has an unacked message, which must be requeued.
func (r *revocationServer) revokeByPolicy(t *testing.T) {
	ownerClient := r.connect(t, "owner", time.Hour, "owner")
	checkRevocationDelay(t, func() time.Duration {
		conns := r.openSessions(t, revokedSessionCount-1, "lost", time.Hour)
		clientWithUnacked := r.connect(t, "holder", time.Hour)
		ownerClient.SendFrameWithReceipt(rig.Send("/queue/held", []byte("held")))
		clientWithUnacked.SendFrameWithReceipt(rig.Subscribe("h", "/queue/held", "ack", "client"))
		clientWithUnacked.ExpectFrame("MESSAGE")
		start := time.Now()
		r.writePolicy(t, restrictedPolicy)
		took := waitForErrors(t, append(conns, clientWithUnacked), "access denied, no permission to read /", start)
		ownerClient.SendFrameWithReceipt(rig.Subscribe("o", "/queue/held", "ack", "client"))
		f, err := ownerClient.Expect("MESSAGE", maxRevocationDelay)
		if err != nil {
			t.Fatalf("the unacked message was not requeued promptly: %v", err)
		}
		ownerClient.SendFrameWithReceipt(stompclient.New("ACK", "id", f.Get("ack")))
		ownerClient.SendFrameWithReceipt(stompclient.New("UNSUBSCRIBE", "id", "o"))
		r.writePolicy(t, permissivePolicy)
		poll.Until(t, func() error {
			if got := readIntMetric(t, r.srv, "natstomp_policy_rules"); got != strings.Count(permissivePolicy, "\n") {
				return fmt.Errorf("%d rules are in force", got)
			}
			return nil
		})
		return took
	})
}

// revokeByExpiry lets the tokens of the sessions expire.
func (r *revocationServer) revokeByExpiry(t *testing.T) {
	checkRevocationDelay(t, func() time.Duration {
		lifetime := extendForRaceDetector(4 * time.Second)
		expiry := time.Now().Add(lifetime).Truncate(time.Second)
		conns := make([]*rig.Client, revokedSessionCount)
		for i := range conns {
			conns[i] = r.connect(t, fmt.Sprintf("lost-%d", i), time.Until(expiry)+time.Millisecond)
			conns[i].SendFrameWithReceipt(rig.Subscribe("s", fmt.Sprintf("/topic/lost/%d", i)))
		}
		if time.Now().After(expiry) {
			t.Fatal("the machine is too slow for this test: the tokens expired before all sessions were open")
		}
		took := waitForErrors(t, conns, "token expired", expiry)
		if took < 0 {
			t.Errorf("all sessions had ended %v before their tokens did", -took)
		}
		return took
	})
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
	start := time.Now()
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
	t.Logf("%d sessions ended within %v", sessionCount, waitForErrors(t, conns, "disconnected by an operator", start))
}
