package client

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

// probeTimeout limits each attempt to find out which protocol a port uses.
const probeTimeout = 2 * time.Second

// protocolByResponsePrefix maps the first five bytes that a server sends in plain text to its protocol.
var protocolByResponsePrefix = map[string]string{"CONNE": "STOMP", "ERROR": "STOMP", "HTTP/": "HTTP", "INFO ": "NATS"}

// explainDialError checks whether a connection failed because the port speaks a different protocol than the URL says.
// If so, it returns an error that names the port's protocol. Otherwise it returns err unchanged.
func (t *Target) explainDialError(ctx context.Context, err error) error {
	if ctx.Err() != nil || errors.As(err, new(*ServerError)) {
		return err
	}
	expectedProtocol := map[string]string{"tcp": "STOMP", "tls": "TLS", "ws": "HTTP", "wss": "TLS"}[t.URL.Scheme]
	address, hint := t.URL.Host, ""
	detectedProtocol := detectProtocol(ctx, address)
	switch detectedProtocol {
	case "", expectedProtocol:
		return err
	case "STOMP":
		return fmt.Errorf("%s serves STOMP over plain TCP; use tcp://%s", address, address)
	case "HTTP":
		hint = fmt.Sprintf("; for STOMP over WebSocket, use ws://%s/stomp", address)
	case "TLS":
		hint = fmt.Sprintf("; for STOMP over TLS, use tls://%s", address)
	}
	return fmt.Errorf("%s speaks %s, not STOMP (the default STOMP port is 61613)%s", address, detectedProtocol, hint)
}

// detectProtocol probes address on new connections and returns "TLS", "STOMP", "HTTP", "NATS", or "" if it does not
// recognize the protocol.
func detectProtocol(ctx context.Context, address string) string {
	// Try TLS before plain text. natstomp's TLS listener replies to a plain-text CONNECT with a plain-text ERROR frame.
	// If plain text were tried first, that listener would look like a STOMP port without TLS.
	tlsCtx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	dialer := tls.Dialer{Config: &tls.Config{InsecureSkipVerify: true}} //nolint:gosec // The probe sends no data.
	conn, err := dialer.DialContext(tlsCtx, "tcp", address)
	if err == nil {
		_ = conn.Close()
	}
	if err == nil || errors.As(err, new(tls.AlertError)) {
		return "TLS"
	}
	ctx, cancel = context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	if conn, err = new(net.Dialer).DialContext(ctx, "tcp", address); err != nil {
		return ""
	}
	defer conn.Close()
	// Send a CONNECT frame and read the first five bytes of the response into responsePrefix. Errors need no handling:
	// after an error, responsePrefix is too short to match any known protocol.
	var responsePrefix strings.Builder
	deadline, _ := ctx.Deadline()
	_ = conn.SetDeadline(deadline)
	_, _ = io.WriteString(conn, "CONNECT\naccept-version:1.2\n\n\x00")
	_, _ = io.CopyN(&responsePrefix, conn, 5)
	return protocolByResponsePrefix[responsePrefix.String()]
}
