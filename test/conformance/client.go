package conformance

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// client is a STOMP connection that a script has opened.
type client struct {
	*stompclient.Conn
	name              string
	connected         bool
	expectsHeartbeats bool            // The script sent a heart-beat header, so the server may send heart-beats.
	isRabbitMQProfile bool            // The server header names RabbitMQ, so a MESSAGE may have redelivered:false.
	closed            bool            // The client or the server has closed the connection.
	seenMessageIDs    map[string]bool // The message-ids received so far.
	pushedBackFrame   *stompclient.Frame
	hiddenText        string // See Env.
}

// findClient returns the most recently opened connection with the given name.
func (r *runner) findClient(name string) (*client, error) {
	for _, c := range slices.Backward(r.clients) {
		if c.name == name {
			return c, nil
		}
	}
	return nil, fmt.Errorf("script: no connection %s", name)
}

// dialServer opens a script's connection with the given number, counted from 0.
func (e Env) dialServer(number int) (*stompclient.Conn, error) {
	server := e.Server
	if i := number % (1 + len(e.OtherNodes)); i > 0 {
		server = e.OtherNodes[i-1]
	}
	if e.UseWebSocket {
		return stompclient.DialWebSocket(server.WebSocketURL)
	}
	return stompclient.Dial(server.TCPAddr)
}

func (r *runner) dial(name string) (*client, error) {
	if c, err := r.findClient(name); err == nil && !c.closed {
		return nil, fmt.Errorf("script: connection %s is already open", name)
	}
	conn, err := r.env.dialServer(len(r.clients))
	if err != nil {
		return nil, err
	}
	c := &client{Conn: conn, name: name, seenMessageIDs: map[string]bool{}, hiddenText: r.env.HiddenText}
	r.clients = append(r.clients, c)
	return c, nil
}

// runConnStep runs a script step that uses a STOMP connection. steps usually holds a single step. Consecutive "<any"
// steps are passed together, because the frames that they expect may arrive in any order.
func (r *runner) runConnStep(steps []scriptStep) error {
	st := steps[0]
	if !strings.HasPrefix(st.verb, "<") {
		r.lastActionStart = time.Now()
		defer func() { r.lastActionEnd = time.Now() }()
	}
	switch st.verb {
	case "dial":
		_, err := r.dial(st.connName)
		return err
	case "connect":
		return r.connect(st)
	}
	c, err := r.findClient(st.connName)
	if err != nil {
		return err
	}
	switch st.verb {
	case "<", "<open":
		return r.expectFrame(c, st)
	case "<any":
		return r.expectAny(c, steps)
	case "<skip":
		return c.skipFrames(st.argWords[0])
	case "<none":
		return c.expectSilence(st.argWords[0])
	case "<beat":
		return r.expectHeartbeat(c, st)
	case "<close":
		c.closed = true
		return r.checkElapsed(st, c.ExpectClose(poll.Timeout))
	case "<end":
		return r.expectCloseOrError(c, st)
	default:
		return r.sendOrClose(c, st)
	}
}

// connect opens a connection, sends CONNECT, and expects CONNECTED with the requested version.
func (r *runner) connect(st scriptStep) error {
	c, err := r.dial(st.connName)
	if err != nil {
		return err
	}
	version, words := r.version, st.argWords
	if len(words) > 0 && slices.Contains(stompVersions, words[0]) {
		version, words = words[0], words[1:]
	}
	f, err := r.buildFrame(append([]string{"CONNECT"}, words...), "")
	if err != nil {
		return err
	}
	if version != "1.0" {
		f.Headers = append(f.Headers, stompclient.Header{Name: "accept-version", Value: version})
	}
	_, c.expectsHeartbeats = f.Lookup("heart-beat")
	if err := c.Send(f); err != nil {
		return err
	}
	got, err := c.readFrame()
	if err != nil {
		return err
	}
	if got.Command != "CONNECTED" || got.Get("version") != version {
		return fmt.Errorf("got %s, want CONNECTED with version:%s", got, version)
	}
	return nil
}

// buildFrame builds a frame from the words and the body of a step, and expands their variables.
func (r *runner) buildFrame(words []string, body string) (stompclient.Frame, error) {
	f := stompclient.Frame{Command: r.expand(words[0]), Body: []byte(r.expand(body))}
	for _, w := range words[1:] {
		if name, ok := strings.CutPrefix(w, "@"); ok {
			headers, err := r.ackHeaders(r.expand(name))
			if err != nil {
				return f, err
			}
			f.Headers = append(f.Headers, headers...)
			continue
		}
		h, err := ParseHeader(w)
		if err != nil {
			return f, err
		}
		f.Headers = append(f.Headers, stompclient.Header{Name: r.expand(h.Name), Value: r.expand(h.Value)})
	}
	return f, nil
}

// ackHeaders returns the headers with which an ACK or NACK identifies a message in the current STOMP version.
// captureName is the script variable in which an earlier step saved the message-id, such as m in "message-id:$m".
func (r *runner) ackHeaders(captureName string) ([]stompclient.Header, error) {
	target, ok := r.ackTargets[captureName]
	if !ok {
		return nil, fmt.Errorf("script: no message was captured as %s", captureName)
	}
	switch r.version {
	case "1.0":
		return []stompclient.Header{{Name: "message-id", Value: target.id}}, nil
	case "1.1":
		return []stompclient.Header{{Name: "message-id", Value: target.id}, {Name: "subscription", Value: target.subscription}}, nil
	default:
		return []stompclient.Header{{Name: "id", Value: target.id}}, nil
	}
}

// sendOrClose runs a step that writes to the connection or closes it.
func (r *runner) sendOrClose(c *client, st scriptStep) error {
	switch st.verb {
	case ">":
		f, err := r.buildFrame(st.argWords, st.body)
		if err != nil {
			return err
		}
		if _, found := f.Lookup("heart-beat"); found {
			c.expectsHeartbeats = true
		}
		return c.Send(f)
	case ">>":
		raw := r.expand(strings.Join(st.argWords, " "))
		c.expectsHeartbeats = c.expectsHeartbeats || strings.Contains(raw, "heart-beat:")
		return c.Write([]byte(raw))
	case ">1":
		for _, b := range []byte(r.expand(strings.Join(st.argWords, " "))) {
			if err := c.Write([]byte{b}); err != nil {
				return err
			}
		}
		return nil
	case "beat":
		return c.sendHeartbeats(st.argWords[0], st.argWords[1])
	case "half":
		tcp, ok := c.NetConn().(testnet.Conn)
		if !ok {
			return errors.New("not a TCP connection")
		}
		return tcp.CloseWrite()
	case "reset":
		c.closed = true
		return c.Reset()
	default:
		c.closed = true
		return c.Close()
	}
}

// sendHeartbeats runs a script step such as "a beat 100ms 5", which sends 5 heart-beats, one every 100 ms. The
// arguments are the interval and the count as written in the script.
func (c *client) sendHeartbeats(intervalText, countText string) error {
	interval, err := time.ParseDuration(intervalText)
	if err != nil {
		return err
	}
	count, err := strconv.Atoi(countText)
	if err != nil {
		return err
	}
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for range count {
		<-tick.C
		if err := c.Write([]byte("\n")); err != nil {
			return err
		}
	}
	return nil
}

// readFrame returns the next frame. It returns an error if the frame breaks one of the general rules in checkFrame.
func (c *client) readFrame() (stompclient.Frame, error) {
	if c.pushedBackFrame != nil {
		f := *c.pushedBackFrame
		c.pushedBackFrame = nil
		return f, nil
	}
	f, err := c.Read(poll.Timeout)
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded):
		return f, fmt.Errorf("no frame arrived within %v", poll.Timeout)
	case err != nil:
		return f, fmt.Errorf("reading the next frame: %w", err)
	case c.hiddenText != "" && bytes.Count(f.Encode("1.2"), []byte(c.hiddenText)) > strings.Count(f.Get("x-subject"), c.hiddenText):
		return f, fmt.Errorf("a frame contains %q: %s", c.hiddenText, f)
	}
	return f, c.checkFrame(f)
}

// expectSilence returns an error if a frame or a heart-beat arrives, or the connection closes, within the duration.
func (c *client) expectSilence(duration string) error {
	timeout, err := time.ParseDuration(duration)
	if err != nil {
		return err
	}
	initialHeartbeatCount := c.HeartbeatCount()
	f, err := c.Read(timeout)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		if n := c.HeartbeatCount() - initialHeartbeatCount; n > 0 {
			return fmt.Errorf("got %d heart-beats, want silence", n)
		}
		return nil
	}
	if err != nil {
		return fmt.Errorf("want silence on an open connection: %w", err)
	}
	return fmt.Errorf("got %s, want silence", f)
}

// skipFrames discards frames with the given command. The first other frame is left for the next readFrame call.
func (c *client) skipFrames(command string) error {
	for {
		f, err := c.readFrame()
		if err != nil {
			return err
		}
		if f.Command != command {
			c.pushedBackFrame = &f
			return nil
		}
	}
}

// disconnect sends DISCONNECT if the session is still open. It expects the RECEIPT as the next frame, followed by the
// close of the connection.
func (c *client) disconnect() error {
	if c.closed {
		return nil
	}
	c.closed = true
	if !c.connected {
		return c.Close()
	}
	if err := c.Send(stompclient.New("DISCONNECT", "receipt", "end-of-script")); err != nil {
		return err
	}
	f, err := c.readFrame()
	if err != nil {
		return err
	}
	if f.Command != "RECEIPT" || f.Get("receipt-id") != "end-of-script" {
		return fmt.Errorf("got %s, which the script does not expect, want the RECEIPT of DISCONNECT", f)
	}
	return c.ExpectClose(poll.Timeout)
}
