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
)

// answerTime is how long somebody who does not speak TLS has to read that he should.
const answerTime = 500 * time.Millisecond

// Listen returns a listener that serves TLS on the connections of l, and owns l; call it once. Its Accept returns connections, each a
// *tls.Conn, whose handshake is done. Handshakes are bounded in number and time, and failed ones logged with their reason;
// somebody who speaks STOMP or HTTP in clear is told that this port speaks TLS. Close ends what is under way.
func (t *TLS) Listen(l net.Listener) net.Listener {
	config := t.Config()
	p := prepare(l, func(ctx context.Context, nc net.Conn) (net.Conn, error) {
		secure := tls.Server(nc, config)
		if err := secure.HandshakeContext(ctx); err != nil {
			t.report(nc, err)
			redirect(err)
			return nil, err
		}
		return secure, nil
	})
	p.work.Go(func() { t.follow(p.done) })
	return p
}

// report logs a failure. Who only looks whether somebody listens, as load balancers do each second, is no failure.
func (t *TLS) report(nc net.Conn, err error) {
	log, remote := t.about(nc), nc.RemoteAddr().String()
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, net.ErrClosed) {
		log.Debug("tls handshake given up", "remote", remote)
		return
	}
	log.Info("tls handshake failed", "remote", remote, "err", reasonOf(err))
}

// reasonOf is an error on one line, with nothing in it that a terminal acts on.
func reasonOf(err error) string {
	var plain tls.RecordHeaderError
	if errors.As(err, &plain) && plain.Conn != nil {
		return "the client does not speak TLS"
	}
	return strings.Map(func(r rune) rune {
		if r < ' ' || r >= 0x7f && r < 0xa0 {
			return '?'
		}
		return r
	}, err.Error())
}

// What somebody is told who speaks in clear. STOMP's ERROR, and an answer of HTTP.
const (
	plainText  = "this port speaks TLS: connect with TLS, or to another port"
	plainError = "ERROR\nmessage:" + plainText + "\ncontent-type:text/plain;charset=utf-8\ncontent-length:58\n\n" + plainText + "\x00\n"
	plainHTTP  = "HTTP/1.0 400 Bad Request\r\nContent-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n" + plainText + "\n"
)

// redirect answers who speaks in clear, and lets him read it.
func redirect(err error) {
	var plain tls.RecordHeaderError
	if !errors.As(err, &plain) || plain.Conn == nil {
		return
	}
	answer := ""
	begin := strings.TrimLeft(string(plain.RecordHeader[:]), "\r\n")
	for _, known := range []struct{ begin, answer string }{
		{"CONNECT", plainError}, {"STOMP", plainError}, {"GET /", plainHTTP}, {"POST ", plainHTTP}, {"HEAD ", plainHTTP}, {"OPTIONS", plainHTTP},
	} {
		if strings.HasPrefix(known.begin, begin) {
			answer = known.answer
			break
		}
	}
	if answer == "" {
		return
	}
	_ = plain.Conn.SetDeadline(time.Now().Add(answerTime)) // Fails only on a closed socket.
	if _, err := io.WriteString(plain.Conn, answer); err != nil {
		return
	}
	if half, ok := plain.Conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // Fails only on a closed socket.
	}
	_, _ = io.Copy(io.Discard, io.LimitReader(plain.Conn, 64<<10)) // A close before that would reset, and lose the answer.
}
