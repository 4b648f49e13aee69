package connector_test

import (
	"crypto/tls"
	"net"
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/connector/internal/listen"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// recordingListener sends each connection that it accepts to a channel.
type recordingListener struct {
	net.Listener
	acceptedConns chan *net.TCPConn
}

func (l recordingListener) Accept() (net.Conn, error) {
	nc, err := l.Listener.Accept()
	if err == nil {
		l.acceptedConns <- nc.(*net.TCPConn)
	}
	return nc, err
}

// TestKeepAliveOnWrappedSocket checks that TCP keep-alive is configured on the socket even if the listener wraps it in
// other connection types. Regression test for rabbitmq/rabbitmq-stomp#124.
func TestKeepAliveOnWrappedSocket(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, nil)
	keyPair, err := tls.LoadX509KeyPair(rig.Authority().ServerCertFiles(t))
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	acceptedConns := make(chan *net.TCPConn, 1)
	wrappedListener := tls.NewListener(listen.WithStallTimeout(recordingListener{l, acceptedConns}, poll.Timeout), &tls.Config{Certificates: []tls.Certificate{keyPair}, MinVersion: tls.VersionTLS12})
	go func() { _ = s.Serve(wrappedListener) }() // Serve returns when the server stops.
	nc, err := tls.Dial("tcp", l.Addr().String(), rig.Authority().ClientConfig())
	if err != nil {
		t.Fatal(err)
	}
	c := rig.NewClient(t, stompclient.NewConn(nc))
	c.Login()
	raw, err := (<-acceptedConns).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	for option, want := range map[int]int{syscall.TCP_KEEPIDLE: 15, syscall.TCP_KEEPINTVL: 15, 6: 3} { // 6 is TCP_KEEPCNT.
		got := -1
		if err := raw.Control(func(fd uintptr) {
			got, err = syscall.GetsockoptInt(int(fd), syscall.IPPROTO_TCP, option)
		}); err != nil || got != want {
			t.Errorf("option %d: got %d, %v, want %d", option, got, err, want)
		}
	}
}
