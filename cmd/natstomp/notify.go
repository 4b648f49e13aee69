package main

import (
	"net"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// ready tells the service manager that has started the process, if one did and asks for it, that clients can come: see sd_notify(3).
func notifyReady(p cli.Process) error {
	at := p.Getenv("NOTIFY_SOCKET")
	if at == "" {
		return nil
	}
	c, err := net.Dial("unixgram", at)
	if err != nil {
		return err
	}
	defer c.Close()
	_, err = c.Write([]byte("READY=1"))
	return err
}
