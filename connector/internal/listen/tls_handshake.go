package listen

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"syscall"
	"time"
	"unicode"
)

// plaintextReplyTimeout is how long a client that connected without TLS has to read the error response.
const plaintextReplyTimeout = 500 * time.Millisecond

// Listen returns a listener that serves TLS on the connections of l, and takes ownership of l. Call it only once.
//
// Accept returns a *tls.Conn whose handshake is complete. Handshakes are limited in number and duration, and failures
// are logged with their reason. A client that sends plaintext STOMP or HTTP gets an error saying that the port requires
// TLS. Close aborts the handshakes in progress.
func (t *TLS) Listen(l net.Listener) net.Listener {
	config := t.config()
	hl := newHandshakeListener(l, func(ctx context.Context, nc net.Conn) (net.Conn, error) {
		if t.NATSInfo != nil {
			_, _ = io.WriteString(nc, t.NATSInfo()) // If this fails, so does the handshake.
		}
		tlsConn := tls.Server(nc, config)
		if err := tlsConn.HandshakeContext(ctx); err != nil {
			t.logHandshakeError(nc, err)
			t.replyToPlaintext(err)
			return nil, err
		}
		return tlsConn, nil
	})
	hl.wg.Go(func() { t.watchFiles(hl.closing.Done()) })
	return hl
}

// logHandshakeError logs a failed handshake. A peer that just connects and disconnects, like a load balancer's health
// check, is logged at debug level only.
func (t *TLS) logHandshakeError(nc net.Conn, err error) {
	log, remoteAddr := t.connLogger(nc), nc.RemoteAddr().String()
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, net.ErrClosed) {
		log.Debug("client disconnected during tls handshake", "remote", remoteAddr)
		return
	}
	log.Info("tls handshake failed", "remote", remoteAddr, "err", sanitizeError(err))
}

// sanitizeError returns the text of err on one line, with terminal control characters replaced.
func sanitizeError(err error) string {
	if recordErr, ok := errors.AsType[tls.RecordHeaderError](err); ok && recordErr.Conn != nil {
		return "the client connected without TLS"
	}
	return strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return '?'
		}
		return r
	}, err.Error())
}

// The responses to a client that connects without TLS: a STOMP ERROR frame or an HTTP response.
const (
	tlsRequiredText         = "this port requires TLS; connect with TLS or use another port"
	tlsRequiredFrame        = "ERROR\nmessage:" + tlsRequiredText + "\ncontent-type:text/plain;charset=utf-8\ncontent-length:60\n\n" + tlsRequiredText + "\x00\n"
	tlsRequiredHTTPResponse = "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n" + tlsRequiredText + "\n"
)

// replyToPlaintext sends an error response if err shows that the client sent plaintext STOMP or HTTP. It then gives the
// client time to read the response.
func (t *TLS) replyToPlaintext(err error) {
	var recordErr tls.RecordHeaderError
	if !errors.As(err, &recordErr) || recordErr.Conn == nil {
		return
	}
	response := ""
	firstBytes := strings.TrimLeft(string(recordErr.RecordHeader[:]), "\r\n")
	for _, protocol := range []struct{ prefix, response string }{
		{"CONNECT", tlsRequiredFrame}, {"STOMP", tlsRequiredFrame}, {"GET /", tlsRequiredHTTPResponse}, {"POST ", tlsRequiredHTTPResponse}, {"HEAD ", tlsRequiredHTTPResponse}, {"OPTIONS", tlsRequiredHTTPResponse},
	} {
		if strings.HasPrefix(protocol.prefix, firstBytes) {
			response = protocol.response
			break
		}
	}
	if t.NATSInfo != nil {
		response = "-ERR 'Secure Connection - TLS Required'\r\n"
	}
	if response == "" {
		return
	}
	_ = recordErr.Conn.SetDeadline(time.Now().Add(plaintextReplyTimeout)) // Fails only on a closed socket.
	if _, err := io.WriteString(recordErr.Conn, response); err != nil {
		return
	}
	if halfCloser, ok := recordErr.Conn.(interface{ CloseWrite() error }); ok {
		_ = halfCloser.CloseWrite() // Fails only on a closed socket.
	}
	// Read and discard the client's remaining input. Closing a socket with unread input sends a TCP reset, which could
	// keep the client from reading the error response.
	_, _ = io.Copy(io.Discard, io.LimitReader(recordErr.Conn, 64<<10))
}
