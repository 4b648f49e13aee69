package connector_test

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/tier"
	"github.com/natstomp/natstomp/test/tokens"
)

// write puts a text into a file.
func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// checkedFor is a hash of the passcode whose check takes a moment: milliseconds, a hundred of them with the race detector.
func checkedFor(t *testing.T, passcode string) string {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte(passcode), 6)
	if err != nil {
		t.Fatal(err)
	}
	return string(hash)
}

// TestUserRemovedDuringLogin takes a user out of the file while his passcode is checked: nobody would look at the session
// later on.
func TestUserRemovedDuringLogin(t *testing.T) {
	t.Parallel()
	hash := checkedFor(t, "wonderland")
	file := filepath.Join(t.TempDir(), "users.txt")
	write(t, file, "alice:"+hash+":\n")
	inMemory(t, func(cfg *connector.Config) { cfg.Auth.Mode, cfg.Auth.UsersFile = "users", file }, func(t *testing.T, g *node) {
		c := g.pipe()
		c.SendCommand("CONNECT", "accept-version", "1.2", "login", "alice", "passcode", "wonderland")
		write(t, file, "bob:"+hash+":\n")
		if err := g.Reload(); err != nil {
			t.Fatal(err)
		}
		for {
			switch f, err := c.Read(poll.Timeout); {
			case err != nil:
				t.Fatalf("a session of somebody who is not in the users file any more goes on: %v", err)
			case f.Command == "ERROR":
				return
			}
		}
	})
}

// TestStopDuringLogin: clients whose passcodes are not checked yet when the server stops are not told that they are wrong.
func TestStopDuringLogin(t *testing.T) {
	tier.Full(t) // The shutdown races with the passcode checks.
	t.Parallel()
	hash := checkedFor(t, "wonderland")
	const clients = 20
	var lines strings.Builder
	for i := range clients {
		fmt.Fprintf(&lines, "alice%d:%s:\n", i, hash)
	}
	file := filepath.Join(t.TempDir(), "users.txt")
	write(t, file, lines.String())
	inMemory(t, func(cfg *connector.Config) { cfg.Auth.Mode, cfg.Auth.UsersFile = "users", file }, func(t *testing.T, g *node) {
		var all []*client
		for i := range clients {
			c := g.pipe()
			c.SendCommand("CONNECT", "accept-version", "1.2", "login", fmt.Sprint("alice", i), "passcode", "wonderland")
			all = append(all, c)
		}
		g.stop()
		waited := 0
		for i, c := range all {
			f, err := c.Read(poll.Timeout)
			if f.Command == "CONNECTED" {
				continue
			}
			waited++
			if !errors.Is(err, io.EOF) {
				t.Errorf("client %d: got %s, %v, want a plain close", i, f, err)
			}
		}
		if waited == 0 {
			t.Error("nobody waited for the check of his passcode: the test shows nothing")
		}
	})
}

// TestExpiryWhenTheClockIsPutBack fires the timer of a token's end while the clock says that it is not over yet.
func TestExpiryWhenTheClockIsPutBack(t *testing.T) {
	t.Parallel()
	inMemory(t, func(cfg *connector.Config) {
		cfg.Auth.Mode = "jwt"
		cfg.Auth.JWT.HMACSecret = tokens.Secret
	}, func(t *testing.T, g *node) {
		now := time.Now()
		token := tokens.Sign(t, now, tokens.Signers()["HS256"], nil, tokens.Values{"sub": "anna", "exp": now.Add(time.Hour).Unix()})
		c := g.pipe()
		c.Login("passcode", token)
		g.PutClockBack(300 * time.Millisecond)
		c.ExpectError("token expired")
	})
}

// TestRevokedReaderIsNotWaitedFor takes the right from a client that does not read: it gets nothing of what waits for it,
// and the socket is closed without it.
func TestRevokedReaderIsNotWaitedFor(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "policy.csv")
	write(t, file, "p, *, events, a, *, allow\n")
	inMemory(t, func(cfg *connector.Config) {
		cfg.Authz.Policy = file
		cfg.Limits.WriteStall = time.Hour
	}, func(t *testing.T, g *node) {
		slow := g.dialUnbuffered()
		slow.subscribe("/topic/a", "auto")
		writer := g.dial()
		for i := range 100 {
			writer.send("/topic/a", []byte(fmt.Sprint(i)), "receipt", "sent")
			writer.ExpectReceipt("sent")
		}
		write(t, file, "p, *, events, b, *, allow\n")
		begun := time.Now()
		if err := g.Reload(); err != nil {
			t.Fatal(err)
		}
		poll.True(t, "the end of the session that does not read", func() bool { return g.Sessions() == 1 })
		if took := time.Since(begun); took > 15*time.Second {
			t.Errorf("the session went on for %v without its right", took)
		}
		_ = slow
	})
}

// TestDeletingADurableNeedsTheRight deletes a durable subscription without its destination, with another one, and with
// its own, while the session must not read what it is for.
func TestDeletingADurableNeedsTheRight(t *testing.T) {
	t.Parallel()
	const both = "p, *, events_store, secret, *, allow\np, *, events_store, open, *, allow\n"
	file := filepath.Join(t.TempDir(), "policy.csv")
	write(t, file, both)
	g := start(t, func(cfg *connector.Config) { cfg.Authz.Policy = file })
	connect := func() *client {
		return &client{rig.Connect(t, g.ListenerAddr("tcp"), "login", "anna"), t}
	}
	load := func(policy string) {
		write(t, file, policy)
		if err := g.Reload(); err != nil {
			t.Fatal(err)
		}
	}
	c := connect()
	c.subscribe("/topic-store/secret", "client", "durable-subscription-name", "d")
	load(strings.Split(both, "\n")[1] + "\n")
	c.ExpectError("access denied, no right to read /topic-store/secret")
	for _, destination := range []string{"", "/topic-store/open", "/topic-store/secret"} {
		c := connect()
		headers := []string{"id", "1", "durable-subscription-name", "d", "receipt", "deleted"}
		want := "access denied, no right to read /topic-store/secret"
		if destination != "" {
			headers = append(headers, "destination", destination)
		}
		if destination == "/topic-store/open" {
			want = "the durable subscription d has another destination"
		}
		c.SendCommand("UNSUBSCRIBE", headers...)
		c.ExpectError(want)
	}
	load(both)
	c = connect()
	c.SendCommand("UNSUBSCRIBE", "id", "1", "durable-subscription-name", "d", "receipt", "deleted")
	c.ExpectReceipt("deleted")
	c.SendCommand("UNSUBSCRIBE", "id", "1", "durable-subscription-name", "d", "receipt", "deleted")
	c.ExpectError("no durable subscription d exists")
}
