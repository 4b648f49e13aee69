package main

import (
	"net"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// notifyReady tells systemd that the server is ready for clients; see sd_notify(3). It does nothing unless
// NOTIFY_SOCKET is set.
func notifyReady(p cli.Process) error {
	socketPath := p.Getenv("NOTIFY_SOCKET")
	if socketPath == "" {
		return nil
	}
	c, err := net.Dial("unixgram", socketPath)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Write([]byte("READY=1"))
	return err
}
