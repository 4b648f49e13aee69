package client

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"time"
)

// probeTimeout is how long a port that did not answer as it should may take to answer to something else.
const probeTimeout = 2 * time.Second

// protocolPrefixes are what servers say to somebody who speaks STOMP to them, or before he does, by how it begins.
var protocolPrefixes = []struct{ begins, name string }{
	{"CONNECTED\n", "STOMP"},
	{"ERROR\n", "STOMP"},
	{"HTTP/", "HTTP"},
	{"INFO {", "NATS"},
	{"SSH-", "SSH"},
	{"AMQP", "AMQP"},
	{"-ERR unknown command", "Redis"},
	{"-DENIED Redis", "Redis"},
	{"-NOAUTH", "Redis"},
	{"220 ", "SMTP or FTP"},
}

// detectProtocol returns which protocol a server speaks on an address, or "" if that does not show. It needs connections of its own, so that
// it does not matter what was tried before.
func detectProtocol(ctx context.Context, address string) string {
	brief, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	// This first: such a port may tell a CONNECT in clear what it wants.
	nc, err := (&tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}}).DialContext(brief, "tcp", address) //nolint:gosec // It is sent nothing.
	if err == nil {
		_ = nc.Close() // Nothing is lost with it.
	}
	if alert := tls.AlertError(0); err == nil || errors.As(err, &alert) {
		return "TLS"
	}
	return detectPlaintextProtocol(ctx, address)
}

// detectPlaintextProtocol is speaks for a server that says so by itself, or when it is told a CONNECT.
func detectPlaintextProtocol(ctx context.Context, address string) string {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	nc, err := (&net.Dialer{}).DialContext(ctx, "tcp", address)
	if err != nil {
		return ""
	}
	defer func() { _ = nc.Close() }() // Nothing is lost with it.
	end, _ := ctx.Deadline()
	if nc.SetDeadline(end) != nil {
		return ""
	}
	if _, err := io.WriteString(nc, "CONNECT\naccept-version:1.2\n\n\x00"); err != nil {
		return ""
	}
	said := make([]byte, 0, 64)
	for len(said) < cap(said) {
		n, err := nc.Read(said[len(said):cap(said)])
		said = said[:len(said)+n]
		if name := protocolOf(said); name != "" || err != nil {
			return name
		}
	}
	return ""
}

func protocolOf(said []byte) string {
	for _, p := range protocolPrefixes {
		if bytes.HasPrefix(said, []byte(p.begins)) {
			return p.name
		}
	}
	if len(said) > 12 && string(said[4:13]) == "\x01ActiveMQ" {
		return "OpenWire"
	}
	return ""
}

// explainDialError returns what is wrong with a connection to t that failed with err: that the server speaks something else, if so.
func (t *Target) explainDialError(ctx context.Context, err error) error {
	var refused *serverError
	if ctx.Err() != nil || errors.As(err, &refused) {
		return err
	}
	wanted, name := map[string]string{"tcp": "STOMP", "tls": "TLS", "ws": "HTTP", "wss": "TLS"}[t.URL.Scheme], detectProtocol(ctx, t.URL.Host)
	if name == "" || name == wanted {
		return err
	}
	if name == "STOMP" {
		return fmt.Errorf("%s speaks STOMP without TLS and WebSocket: write tcp://%s", t.URL.Host, t.URL.Host)
	}
	hint := ""
	switch name {
	case "HTTP":
		hint = fmt.Sprintf("; STOMP over WebSocket has a URL such as ws://%s/stomp", t.URL.Host)
	case "TLS":
		hint = fmt.Sprintf("; STOMP over TLS has a URL such as tls://%s", t.URL.Host)
	}
	return fmt.Errorf("%s speaks %s, not STOMP; natstomp listens on 61613 by default%s", t.URL.Host, name, hint)
}
