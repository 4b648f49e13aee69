package conformance

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// expectFrame reads the next frame and matches it against the step.
func (r *runner) expectFrame(c *client, st scriptStep) error {
	f, err := c.readFrame()
	if err != nil {
		return err
	}
	if err := r.checkElapsed(st, nil); err != nil {
		return err
	}
	return r.matchAndCaptureFrame(c, st, f)
}

// matchAndCaptureFrame matches f against the step and stores the captured header values. After an ERROR, it also
// expects the server to close the connection, unless the step is "<open".
func (r *runner) matchAndCaptureFrame(c *client, st scriptStep, f stompclient.Frame) error {
	got := message{f.Command, f.Headers, f.Body}
	capturedVars, err := r.match(st, got)
	if err != nil {
		if r.env.RewriteLine == nil {
			return fmt.Errorf("%w\n\tgot %s", err, f)
		}
		r.env.RewriteLine(st.line, r.rewriteLine(st, got))
	}
	for name, value := range capturedVars {
		r.scriptVars[name] = value
		r.ackTargets[name] = ackTarget{value, f.Get("subscription")}
	}
	if f.Command != "ERROR" || st.verb == "<open" {
		return nil
	}
	c.closed = true
	if err := c.ExpectClose(poll.Timeout); err != nil {
		return fmt.Errorf("after %s: %w", f, err)
	}
	return nil
}

// expectAny reads one frame for each of the steps. The frames may arrive in any order, but each must match a different
// step.
func (r *runner) expectAny(c *client, steps []scriptStep) error {
	for len(steps) > 0 {
		f, err := c.readFrame()
		if err != nil {
			return err
		}
		var mismatches []string
		matchIndex := -1
		for i, st := range steps {
			_, err := r.match(st, message{f.Command, f.Headers, f.Body})
			if err == nil {
				matchIndex = i
				break
			}
			mismatches = append(mismatches, err.Error())
		}
		if matchIndex < 0 {
			return fmt.Errorf("got %s, which matches none of %d lines:\n\t%s", f, len(steps), strings.Join(mismatches, "\n\t"))
		}
		if err := r.matchAndCaptureFrame(c, steps[matchIndex], f); err != nil {
			return err
		}
		steps = append(steps[:matchIndex:matchIndex], steps[matchIndex+1:]...)
	}
	return nil
}

// expectHeartbeat waits for a heart-beat. If the step has time bounds, such as [50ms,300ms], the time is measured from
// the start of this call.
func (r *runner) expectHeartbeat(c *client, st scriptStep) error {
	start := time.Now()
	if err := c.ReadHeartbeat(poll.Timeout); err != nil {
		return err
	}
	elapsed := time.Since(start)
	return checkTimeBounds(st, elapsed, elapsed)
}

// expectCloseOrError expects the server to close the connection, with or without an ERROR.
func (r *runner) expectCloseOrError(c *client, st scriptStep) error {
	c.closed = true
	f, err := c.Read(poll.Timeout)
	if err == nil {
		if f.Command != "ERROR" {
			return fmt.Errorf("got %s, want the connection to close", f)
		}
		if err = c.checkFrame(f); err == nil {
			err = c.ExpectClose(poll.Timeout)
		}
		return r.checkElapsed(st, err)
	}
	if errors.Is(err, stompclient.ErrInvalidFrame) || isTimeout(err) {
		return fmt.Errorf("waiting for the connection to close: %w", err)
	}
	return r.checkElapsed(st, nil)
}

func isTimeout(err error) bool {
	var t interface{ Timeout() bool }
	return errors.As(err, &t) && t.Timeout()
}

// checkElapsed checks that an expected event occurred within the step's time bounds, such as [1s,3s]. err is the result
// of waiting for the event. If it is not nil, checkElapsed returns it unchanged.
//
// The time counts from the last step that sent data or closed a connection. That step can itself take long on a busy
// machine, so checkElapsed measures from both its start and its end.
func (r *runner) checkElapsed(st scriptStep, err error) error {
	if err != nil {
		return err
	}
	now := time.Now()
	return checkTimeBounds(st, now.Sub(r.lastActionStart), now.Sub(r.lastActionEnd))
}

// checkTimeBounds returns an error if a measured time violates the step's time bounds. The measurement is imprecise:
// the true time lies between minElapsed and maxElapsed. The step's upper bound is checked only on the fake clock,
// because a busy machine can exceed it.
func checkTimeBounds(st scriptStep, maxElapsed, minElapsed time.Duration) error {
	if st.maxElapsed != 0 && (maxElapsed < st.minElapsed || bubble.IsActive() && minElapsed > st.maxElapsed) {
		return fmt.Errorf("arrived after %v to %v, want between %v and %v", minElapsed, maxElapsed, st.minElapsed, st.maxElapsed)
	}
	return nil
}

// errorContentType is the content-type of every ERROR. It includes the charset, because the stompit client library
// crashes on a content-type of just "text/plain".
const errorContentType = "text/plain;charset=utf-8"

// internalDetailsPattern matches text that an ERROR must not reveal: library errors, source locations and stream names.
var internalDetailsPattern = regexp.MustCompile(`nats: |\.go:\d|goroutine|runtime error|nil pointer|JetStream|Q_[A-Za-z0-9_-]+_[0-9a-f]{32}`)

// replacedColonPattern detects that one of the server's error messages was written with a colon. The server replaces
// each colon in an ERROR text with a question mark, which garbles the message. The pattern matches such a question mark
// after a word, unless a quoted value has started before it.
var replacedColonPattern = regexp.MustCompile(`^[^"]*\w\? `)

// checkFrame applies the rules that hold for every frame with f's command. The package comment lists them.
func (c *client) checkFrame(f stompclient.Frame) error {
	if err := c.checkHeartbeats(); err != nil {
		return err
	}
	switch f.Command {
	case "CONNECTED":
		if c.connected {
			return fmt.Errorf("a second CONNECTED: %s", f)
		}
		c.connected = true
		c.isRabbitMQProfile = strings.Contains(f.Get("server"), "RabbitMQ")
	case "RECEIPT":
		for _, h := range f.Headers {
			if h.Name != "receipt-id" && h.Name != "x-duplicate" {
				return fmt.Errorf("header %q on a RECEIPT", h.Name)
			}
		}
		if f.Get("receipt-id") == "" || len(f.Body) != 0 {
			return fmt.Errorf("a RECEIPT without its id or with a body: %s", f)
		}
	case "ERROR":
		switch text := f.Get("message"); {
		case text == "" || text != string(f.Body) && (text != "queue full" || !strings.HasPrefix(string(f.Body), text)):
			return fmt.Errorf("message header and body of an ERROR must be the same text: %s", f)
		case f.Get("content-type") != errorContentType:
			return fmt.Errorf("content-type of an ERROR: got %q, want %q", f.Get("content-type"), errorContentType)
		case strings.ContainsAny(text, ":\\"), replacedColonPattern.MatchString(text):
			return fmt.Errorf("the text of an ERROR has a colon, a backslash, or a colon that was replaced by ?: %s", f)
		case internalDetailsPattern.MatchString(text):
			return fmt.Errorf("an ERROR reveals internal details: %s", f)
		}
	default:
		return c.checkMessage(f)
	}
	return nil
}

func (c *client) checkMessage(f stompclient.Frame) error {
	id := f.Get("message-id")
	if ack, found := f.Lookup("ack"); found && f.HasStableID() {
		id = ack // Only the ack header names the delivery.
	}
	switch {
	case id == "" || f.Get("destination") == "":
		return fmt.Errorf("a MESSAGE without message-id or destination: %s", f)
	case c.seenMessageIDs[id]:
		return fmt.Errorf("message-id %q for the second time: %s", id, f)
	case strings.ContainsAny(id, ":\\\r\n"):
		return fmt.Errorf("a message-id that needs escaping: %s", f)
	}
	c.seenMessageIDs[id] = !strings.HasPrefix(id, "ID-")
	if ack, found := f.Lookup("ack"); found && ack != id {
		return fmt.Errorf("ack %q differs from message-id %q", ack, id)
	}
	if v, found := f.Lookup("redelivered"); found && v != "true" && (v != "false" || !c.isRabbitMQProfile) {
		return fmt.Errorf("got redelivered:%s, want true or no such header", v)
	}
	return nil
}

func (c *client) checkHeartbeats() error {
	if c.HeartbeatCount() > 0 && !c.expectsHeartbeats {
		return fmt.Errorf("%d line endings between frames, but the client asked for no heart-beats", c.HeartbeatCount())
	}
	return nil
}
