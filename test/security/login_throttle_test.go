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
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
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
	tier.Full(t)
	t.Parallel()
	srv := startServer(t, func(c *connector.Config) {
		c.Auth.Mode, c.Auth.UsersFile = "users", rig.WriteFile(t, "users.txt", usersFileLine(t, "alice", "secret-a", ""))
		setAllowAllPolicy(t, c)
	})
	// Log in once, so that the server caches the passcode and later logins skip the slow bcrypt check.
	srv.login("login", "alice", "passcode", "secret-a")
	attackerAddr := newLoopbackAddr()
	var mu sync.Mutex
	var delays []time.Duration
	var attackersWG sync.WaitGroup
	for i := range 30 {
		attackersWG.Go(func() {
			d := srv.failLogin(attackerAddr, "login", fmt.Sprint("user", i), "passcode", "wrong")
			mu.Lock()
			defer mu.Unlock()
			delays = append(delays, d)
		})
	}
	poll.True(t, "refusals", func() bool { return srv.authFailureCount("passcode") == "30" })
	// The server now delays failed logins from the attacker's address. The loop below checks that all other login
	// attempts are still fast.
	start := time.Now()
	for range 10 {
		c := srv.dial(rig.DialOptions{LocalAddr: attackerAddr})
		c.Login("login", "alice", "passcode", "secret-a")
		_ = c.Close()
		badVersionClient := srv.dial(rig.DialOptions{LocalAddr: attackerAddr})
		badVersionClient.SendCommand("CONNECT", "accept-version", "3.0")
		badVersionClient.ExpectError("no common STOMP version")
		srv.failLogin(newLoopbackAddr(), "login", "alice", "passcode", "wrong")
	}
	// The loop made three kinds of login attempts, ten of each kind. If the server had delayed one kind by a second per
	// attempt, the loop would have taken at least 10 s.
	if d := time.Since(start); tier.IsLong() && d > 9*time.Second {
		t.Errorf("10 good logins, 10 refusals of a version and 10 of other addresses took %v", d)
	}
	attackersWG.Wait()
	slices.Sort(delays)
	if delay := delays[len(delays)-10]; delay < 500*time.Millisecond {
		t.Errorf("20 of 30 refusals took less than %v", delay)
	}
	// The attacker's failed logins run concurrently, and their delays must not add up. If they did, the last ERROR
	// would arrive after about 25 seconds.
	if longestDelay := delays[len(delays)-1]; tier.IsLong() && longestDelay > 15*time.Second {
		t.Errorf("a refusal took %v", longestDelay)
	}
	if n := len(delays); n != 30 {
		t.Errorf("got %d responses", n)
	}
}

// TestUncheckedLoginIsNoFailure lets logins wait for a key set that never arrives. A client that leaves must end its
// wait. The others must be told to try again, and none of them may count as a failed login.
func TestUncheckedLoginIsNoFailure(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	issuer, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer issuer.Close()
	srv := startServer(t, func(c *connector.Config) {
		enableJWT(t, c)
		c.Auth.JWT.HMACSecret, c.Auth.JWT.PublicKeyFiles, c.Auth.JWT.JWKS = "", nil, "https://"+issuer.Addr().String()
	})
	connect := func(transport string) *rig.Client {
		c := srv.dial(rig.DialOptions{Listener: transport})
		c.SendCommand("CONNECT", "accept-version", "1.2", "passcode", newToken(t, nil))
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
	tier.Full(t)
	t.Parallel()
	// A check must outlast the arrival of the frames. The race detector makes it more than eight times as slow.
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), tier.Pick(8, 8))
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
			<-time.After(2 * time.Millisecond) // Let the server read the CONNECT alone. Either order must work.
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
	tier.Full(t)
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
	tier.Full(t)
	t.Parallel()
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
	start := time.Now()
	poll.True(t, "all slots", func() bool {
		var openClients []*rig.Client
		defer func() {
			for _, c := range openClients {
				_ = c.Close()
			}
		}()
		for range 10 {
			c := srv.dial(rig.DialOptions{})
			openClients = append(openClients, c)
			if _, err := c.Connect("1.2", "passcode", newToken(t, nil)); err != nil {
				return false
			}
		}
		return true
	})
	if d := time.Since(start); tier.IsLong() && d > 15*time.Second {
		t.Errorf("the slots were free after %v", d)
	}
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
