package connector_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// writeFile writes text to a file and fails the test on an error.
func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// hashPasscode returns a bcrypt hash that takes a few milliseconds to verify, or about 100 ms with the race detector.
func hashPasscode(t *testing.T, passcode string) string {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(passcode), 6)
	if err != nil {
		t.Fatal(err)
	}
	return string(hash)
}

// TestUserRemovedDuringLogin checks that a client is disconnected if its user is removed from the users file while the
// passcode is being verified. Reloading the file only disconnects clients that are already logged in, so the login
// itself must notice the removal.
func TestUserRemovedDuringLogin(t *testing.T) {
	t.Parallel()
	hash := hashPasscode(t, "wonderland")
	file := filepath.Join(t.TempDir(), "users.txt")
	writeFile(t, file, "alice:"+hash+":\n")
	runInBubble(t, func(cfg *connector.Config) { cfg.Auth.Mode, cfg.Auth.UsersFile = "users", file }, func(t *testing.T, srv *node) {
		c := srv.openPipe()
		c.SendCommand("CONNECT", "accept-version", "1.2", "login", "alice", "passcode", "wonderland")
		writeFile(t, file, "bob:"+hash+":\n")
		if err := srv.Reload(); err != nil {
			t.Fatal(err)
		}
		for {
			switch f, err := c.Read(poll.Timeout); {
			case err != nil:
				t.Fatalf("the session of a removed user was not closed: %v", err)
			case f.Command == "ERROR":
				return
			}
		}
	})
}

// TestStopDuringLogin checks that a shutdown closes connections whose passcode has not been verified yet without
// sending an ERROR, which would suggest a wrong passcode.
func TestStopDuringLogin(t *testing.T) {
	t.Parallel()
	directory, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)}) // It never responds.
	if err != nil {
		t.Fatal(err)
	}
	defer directory.Close()
	srv := startNode(t, func(cfg *connector.Config) {
		cfg.Auth.Mode, cfg.Limits.ConnectTimeout = "ldap", time.Hour
		ldap := &cfg.Auth.LDAP
		ldap.BindDN, ldap.BindPassword = "cn=reader", "secret"
		ldap.URL, ldap.UserBase, ldap.Timeout = "ldaps://"+directory.Addr().String(), "dc=example", time.Hour
	})
	c := &client{srv.Dial(rig.DialOptions{}), t}
	c.SendCommand("CONNECT", "accept-version", "1.2", "login", "alice", "passcode", "wonderland")
	_ = directory.SetDeadline(time.Now().Add(poll.Timeout))
	lookup, err := directory.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer lookup.Close()
	srv.stopAndExpectClose(c)
}

// TestTokenExpiresAfterClockIsSetBack simulates setting the system clock back, which makes a session's expiry timer
// fire while the token is still valid. It checks that the session is still closed later, when the token really expires.
func TestTokenExpiresAfterClockIsSetBack(t *testing.T) {
	t.Parallel()
	runInBubble(t, func(cfg *connector.Config) {
		cfg.Auth.Mode = "jwt"
		cfg.Auth.JWT.HMACSecret = tokens.Secret
		cfg.Auth.JWT.Audience = tokens.Audience
	}, func(t *testing.T, srv *node) {
		now := time.Now()
		token := tokens.Sign(t, now, tokens.Signer{Algorithm: "HS256", Key: []byte(tokens.Secret)}, nil, tokens.Values{"sub": "anna", "exp": now.Add(time.Hour).Unix()})
		c := srv.openPipe()
		c.Login("passcode", token)
		srv.FireExpiryTimersWithRemaining(300 * time.Millisecond)
		c.ExpectError("token expired")
	})
}

// TestRevocationClosesStalledClient checks that a client that does not read is disconnected when its permission is
// revoked. The server must not wait until the pending messages are written.
func TestRevocationClosesStalledClient(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "policy.csv")
	writeFile(t, file, "p, *, events, a, *, allow\n")
	runInBubble(t, func(cfg *connector.Config) {
		cfg.Authz.Policy = file
		cfg.Limits.WriteStall = time.Hour
	}, func(t *testing.T, srv *node) {
		stalledClient := srv.dialUnbuffered()
		stalledClient.subscribe("/topic/a", "auto")
		publisher := srv.dial()
		for i := range 100 {
			publisher.send("/topic/a", []byte(fmt.Sprint(i)), "receipt", "sent")
			publisher.ExpectReceipt("sent")
		}
		writeFile(t, file, "p, *, events, b, *, allow\n")
		if err := srv.Reload(); err != nil {
			t.Fatal(err)
		}
		time.Sleep(clienterr.LingerTimeout)
		bubble.Settle()
		if srv.SessionCount() != 1 {
			t.Error("the session that does not read is still open")
		}
	})
}

// TestDeletingDurableRequiresPermission checks that a client can delete a durable subscription only if it may read the
// subscription's destination. The client must not be able to bypass this by omitting the destination header of
// UNSUBSCRIBE, or by naming another destination.
func TestDeletingDurableRequiresPermission(t *testing.T) {
	t.Parallel()
	const policyAllowingBothTopics = "p, *, events_store, secret, *, allow\np, *, events_store, open, *, allow\n"
	file := filepath.Join(t.TempDir(), "policy.csv")
	writeFile(t, file, policyAllowingBothTopics)
	srv := startNode(t, func(cfg *connector.Config) { cfg.Authz.Policy = file })
	connect := func() *client {
		return &client{rig.Connect(t, srv.ListenerAddr("tcp"), "login", "anna"), t}
	}
	loadPolicy := func(policy string) {
		writeFile(t, file, policy)
		if err := srv.Reload(); err != nil {
			t.Fatal(err)
		}
	}
	c := connect()
	c.subscribe("/topic-store/secret", "client", "durable-subscription-name", "d")
	loadPolicy(strings.Split(policyAllowingBothTopics, "\n")[1] + "\n")
	c.ExpectError("access denied, no permission to read /topic-store/secret")
	for _, destination := range []string{"", "/topic-store/open", "/topic-store/secret"} {
		c := connect()
		headers := []string{"id", "1", "durable-subscription-name", "d", "receipt", "deleted"}
		want := "access denied, no permission to read /topic-store/secret"
		if destination != "" {
			headers = append(headers, "destination", destination)
		}
		if destination == "/topic-store/open" {
			want = "durable subscription d has a different destination"
		}
		c.SendCommand("UNSUBSCRIBE", headers...)
		c.ExpectError(want)
	}
	loadPolicy(policyAllowingBothTopics)
	c = connect()
	c.SendCommand("UNSUBSCRIBE", "id", "1", "durable-subscription-name", "d", "receipt", "deleted")
	c.ExpectReceipt("deleted")
	c.SendCommand("UNSUBSCRIBE", "id", "1", "durable-subscription-name", "d", "receipt", "deleted")
	c.ExpectError("durable subscription d does not exist")
}
