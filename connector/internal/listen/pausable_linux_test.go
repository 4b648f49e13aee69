package listen_test

import (
	"errors"
	"net"
	"syscall"
	"testing"

	"github.com/natstomp/natstomp/connector/internal/listen"
)

func TestPausable(t *testing.T) {
	first, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	p, address := listen.NewPausable(first), first.Addr().String()
	defer func() { _ = p.Close() }()
	acceptErrs := make(chan error)
	go func() {
		for err := error(nil); err == nil; acceptErrs <- err {
			var nc net.Conn
			if nc, err = p.Accept(); err == nil {
				err = nc.Close()
			}
		}
	}()
	expectRefused := func(want error) {
		t.Helper()
		if _, err := net.Dial("tcp", address); !errors.Is(err, syscall.ECONNREFUSED) || !errors.Is(p.Err(), want) {
			t.Fatalf("Dial returns %v and Err %v, want a refused connection and %v", err, p.Err(), want)
		}
	}
	expectRefused(listen.ErrPaused)
	if _, err := (&net.Dialer{LocalAddr: p.Addr()}).Dial("tcp", "127.0.0.1:1"); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("a connection from the reserved port got %v, want EADDRINUSE", err)
	}

	other, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(p.Resume(), other.Close()); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("Resume returns %v while another socket listens, want EADDRINUSE", err)
	}
	expectRefused(syscall.EADDRINUSE)

	for range 2 {
		if err := errors.Join(p.Resume(), p.Resume(), p.Err()); err != nil {
			t.Fatal(err)
		}
		nc, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(<-acceptErrs, nc.Close()); err != nil {
			t.Fatal(err)
		}
		p.Pause()
		expectRefused(listen.ErrPaused)
	}

	if err := errors.Join(p.Close(), <-acceptErrs); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Accept returns %v after Close, want net.ErrClosed", err)
	}
	p.Pause()
	if err := p.Resume(); err != nil {
		t.Error(err)
	}
	expectRefused(net.ErrClosed)
}
