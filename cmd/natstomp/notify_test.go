package main

import (
	"net"
	"path/filepath"
	"testing"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

func TestNotifyReady(t *testing.T) {
	if err := notifyReady(cli.Process{}); err != nil {
		t.Errorf("without NOTIFY_SOCKET: got %v", err)
	}
	socketPath := filepath.Join(t.TempDir(), "notify")
	p := cli.Process{Environ: []string{"NOTIFY_SOCKET=" + socketPath}}
	if err := notifyReady(p); err == nil {
		t.Error("missing socket: got no error")
	}
	systemdSocket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socketPath, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer systemdSocket.Close()
	if err := notifyReady(p); err != nil {
		t.Fatal(err)
	}
	buf := make([]byte, 100)
	if n, err := systemdSocket.Read(buf); err != nil || string(buf[:n]) != "READY=1" {
		t.Errorf("got %q, %v", buf[:n], err)
	}
}
