package security_test

import (
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// failLogin sends a CONNECT with wrong credentials and returns how long the ERROR took.
func (srv *server) failLogin(localAddr net.Addr, headerPairs ...string) time.Duration {
	srv.t.Helper()
	c := srv.dial(rig.DialOptions{LocalAddr: localAddr})
	defer c.Close()
	start := time.Now()
	c.SendCommand("CONNECT", append(headerPairs, "accept-version", "1.2")...)
	c.ExpectError(auth.AuthFailedText)
	return time.Since(start)
}

// TestLoginThrottle checks that repeated failed logins from one address are delayed by up to a second. Successful
// logins, other addresses and rejections for other reasons are not delayed.
// Regression test for Talent-Catalog/talentcatalog#3128 and a case from wiki.openraildata.com.
func TestLoginThrottle(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := startServer(t, func(c *connector.Config) {
			c.Auth.Mode, c.Auth.UsersFile = "users", rig.WriteFile(t, "users.txt", usersFileLine(t, "alice", "secret-a", ""))
			setAllowAllPolicy(t, c)
		})
		attackerAddr, delays := newLoopbackAddr(), make([]time.Duration, 30)
		var attackersWG sync.WaitGroup
		for i := range delays {
			attackersWG.Go(func() { delays[i] = srv.failLogin(attackerAddr, "login", fmt.Sprint("user", i), "passcode", "wrong") })
		}
		poll.True(t, "refusals", func() bool { return srv.authFailureCount("passcode") == "30" })
		start := time.Now()
		srv.dial(rig.DialOptions{LocalAddr: attackerAddr}).Login("login", "alice", "passcode", "secret-a")
		badVersionClient := srv.dial(rig.DialOptions{LocalAddr: attackerAddr})
		badVersionClient.SendCommand("CONNECT", "accept-version", "3.0")
		badVersionClient.ExpectError("no common STOMP version")
		srv.failLogin(newLoopbackAddr(), "login", "alice", "passcode", "wrong")
		expectElapsed(t, start, 0)
		attackersWG.Wait()
		slices.Sort(delays)
		for i, got := range delays { // Five are answered at once. The delay then grows in five steps.
			if want := min(time.Duration(max(i-4, 0))*time.Second/5, time.Second); got != want {
				t.Errorf("refusal %d took %v, want %v", i, got, want)
			}
		}
	})
}

// TestUncheckedLoginIsNoFailure lets logins wait for a key set that never arrives. A client that leaves must end its
// wait. The others must be told to try again, and none of them may count as a failed login.
func TestUncheckedLoginIsNoFailure(t *testing.T) {
	t.Parallel()
	issuer, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer issuer.Close()
	srv := startServer(t, func(c *connector.Config) {
		enableJWT(t, c)
		c.Auth.JWT.HMACSecret, c.Auth.JWT.JWKS = "", "https://"+issuer.Addr().String()
	})
	token := tokens.Sign(t, time.Now(), newES256Signer(), nil, nil)
	connect := func(transport string) *rig.Client {
		c := srv.dial(rig.DialOptions{Listener: transport})
		c.SendCommand("CONNECT", "accept-version", "1.2", "passcode", token)
		return c
	}
	patientClient := connect("tcp")
	for _, transport := range []string{"tcp", "tls", "ws", "wss"} {
		_ = connect(transport).Close()
	}
	poll.True(t, "the end of four logins", func() bool {
		return rig.Metric(t, srv.ListenerAddr("admin"), `natstomp_errors_total{reason="auth_unavailable"}`) == "4"
	})
	if strings.Contains(srv.Log.String(), "failed to fetch the JWKS") {
		t.Error("the closed connections waited for the download")
	}
	_ = issuer.Close()
	patientClient.ExpectError("try again later")
	if records := srv.auditRecords("client.auth_failed"); len(records) > 0 || srv.authFailureCount("key") != "0" {
		t.Errorf("got the failed logins %v", records)
	}
}

// TestFramesDuringLoginTakeEffect has clients send a message and leave without waiting for their password check.
func TestFramesDuringLoginTakeEffect(t *testing.T) {
	t.Parallel()
	// A check must outlast the arrival of the frames.
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), 8)
	if err != nil {
		t.Fatal(err)
	}
	const clientCount = 8
	users := usersFileLine(t, "reader", "secret", "")
	for i := range clientCount {
		users += fmt.Sprintf("user%d:%s\n", i, hash)
	}
	srv := startServer(t, func(c *connector.Config) {
		c.Auth.Mode, c.Auth.UsersFile = "users", rig.WriteFile(t, "users.txt", users)
		setAllowAllPolicy(t, c)
	})
	reader := srv.login("login", "reader", "passcode", "secret")
	reader.Subscribe("1", "/topic/a")
	for i := range clientCount {
		c := srv.dial(rig.DialOptions{})
		connect := fmt.Sprintf("CONNECT\naccept-version:1.2\nlogin:user%d\npasscode:secret\n\n\x00", i)
		if i%2 == 0 {
			c.SendRaw(connect)
			connect = "\n"
			time.Sleep(2 * time.Millisecond) // Let the server read the CONNECT alone. Either order must work.
		}
		c.SendRaw(connect + "SEND\ndestination:/topic/a\n\nsent before CONNECTED arrived\x00")
		if err := c.NetConn().(*net.TCPConn).CloseWrite(); err != nil {
			t.Fatal(err)
		}
	}
	for range clientCount {
		reader.ExpectMessage("sent before CONNECTED arrived")
	}
}

// TestFailedLoginsReleaseResources checks that failed logins release their connection slots and file descriptors.
// TestMain checks for leaked goroutines.
func TestFailedLoginsReleaseResources(t *testing.T) {
	const connectionLimit = 4
	srv := startServer(t, func(c *connector.Config) {
		enableJWT(t, c)
		c.Limits.Connections, c.Limits.UserShare = connectionLimit, 1 // All clients are the same user.
	})
	srv.login("passcode", newToken(t, nil))
	openFilesBefore := countOpenFiles(t)
	for i := range 60 {
		transport := []string{"tcp", "tls", "ws", "wss"}[i%4]
		c := srv.dial(rig.DialOptions{Listener: transport})
		c.SendCommand("CONNECT", "accept-version", "1.2", "passcode", "x")
		c.ExpectError(auth.AuthFailedText)
		_ = c.Close()
	}
	for range connectionLimit - 1 {
		srv.login("passcode", newToken(t, nil))
	}
	c := srv.dial(rig.DialOptions{})
	c.SendCommand("CONNECT", "accept-version", "1.2", "passcode", newToken(t, nil))
	c.ExpectError("connection limit reached")
	_ = c.Close()
	// Only the logged-in sessions may still use file descriptors. Each session uses two, because both the client and
	// the server run in this process.
	poll.True(t, "the descriptors are closed", func() bool { return countOpenFiles(t) <= openFilesBefore+2*(connectionLimit-1) })
	if failureRecords := srv.auditRecords("client.auth_failed"); len(failureRecords) != 60 {
		t.Errorf("got %d audit lines, want 60", len(failureRecords))
	}
}

// TestThrottledClientReleasesSlot has a client disconnect while the server is delaying the ERROR for its failed login.
// The connection must then no longer count toward limits.connections.
func TestThrottledClientReleasesSlot(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		srv := startServer(t, func(c *connector.Config) {
			enableJWT(t, c)
			c.Limits.Connections, c.Limits.UserShare = 10, 1 // All clients are the same user.
		})
		addr := newLoopbackAddr()
		for range 10 {
			c := srv.dial(rig.DialOptions{LocalAddr: addr})
			c.SendCommand("CONNECT", "accept-version", "1.2", "passcode", "x")
			_ = c.Close()
		}
		bubble.Settle()
		for range 10 {
			srv.login("passcode", newToken(t, nil))
		}
	})
}

// countOpenFiles returns the number of open file descriptors of this process.
func countOpenFiles(t *testing.T) int {
	t.Helper()
	entries, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	return len(entries)
}
