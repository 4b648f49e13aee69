package main

import (
	"net"
	"path/filepath"
	"testing"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

func TestReady(t *testing.T) {
	if err := notifyReady(cli.Process{}); err != nil {
		t.Errorf("nobody asks: got %v", err)
	}
	at := filepath.Join(t.TempDir(), "notify")
	p := cli.Process{Environ: []string{"NOTIFY_SOCKET=" + at}}
	if err := notifyReady(p); err == nil {
		t.Error("nobody listens: got no error")
	}
	manager, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: at, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer manager.Close()
	if err := notifyReady(p); err != nil {
		t.Fatal(err)
	}
	said := make([]byte, 100)
	if n, err := manager.Read(said); err != nil || string(said[:n]) != "READY=1" {
		t.Errorf("got %q, %v", said[:n], err)
	}
}
