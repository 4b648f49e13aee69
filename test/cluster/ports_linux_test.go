package cluster_test

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestPortsFollowMajority checks that a node refuses TCP connections on all STOMP listeners until it has joined its
// cluster and while it has no majority, and that the same ports work as soon as it is ready.
func TestPortsFollowMajority(t *testing.T) {
	t.Parallel()
	routes, issuer := testnet.FreeAddresses(t, 3), rig.NewIssuer()
	cert, key := issuer.ServerCertFiles(t)
	node := testserver.StartClusterNode(t, "a", routes[0], routes,
		"--listeners-tls-address", "127.0.0.1:0", "--listeners-tls-cert-file", cert, "--listeners-tls-key-file", key)
	webSocketAddr := strings.TrimSuffix(strings.TrimPrefix(node.WebSocketURL, "ws://"), "/stomp")
	expectRefused := func(readiness string) {
		t.Helper()
		waitForReadiness(t, node, readiness)
		for _, addr := range []string{node.TCPAddr, node.TLSAddr, webSocketAddr} {
			if _, err := net.Dial("tcp", addr); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Fatalf("%s: connecting to %s returns %v, want a refused connection", readiness, addr, err)
			}
		}
	}
	connectToAll := func() *rig.Client {
		t.Helper()
		testserver.WaitUntilReady(t, node)
		tlsConn, tlsErr := tls.Dial("tcp", node.TLSAddr, issuer.ClientConfig())
		webSocket, webSocketErr := stompclient.DialWebSocket(node.WebSocketURL)
		if err := errors.Join(tlsErr, webSocketErr); err != nil {
			t.Fatal(err)
		}
		rig.NewClient(t, stompclient.NewConn(tlsConn)).Login()
		rig.NewClient(t, webSocket).Login()
		return rig.Connect(t, node.TCPAddr)
	}

	expectRefused("waiting for a majority")
	second := testserver.StartClusterNode(t, "b", routes[1], routes)
	expectRefused("a new cluster needs all of them")
	third := testserver.StartClusterNode(t, "c", routes[2], routes)
	client := connectToAll()

	second.Kill()
	third.Kill()
	client.ExpectError("cannot reach a majority")
	expectRefused("waiting for a majority")
	if err := second.Restart(); err != nil {
		t.Fatal(err)
	}
	connectToAll()
}
