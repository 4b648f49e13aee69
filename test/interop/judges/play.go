package judges

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/go-stomp/stomp/v3/frame"

	"github.com/natstomp/natstomp/test/conformance"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// Server is a broker against which a session can run.
type Server interface {
	// Address returns the host:port for STOMP over TCP.
	Address() string
	// Restart shuts the broker down cleanly and starts it again on the same store.
	Restart() error
}

// Play runs the scripted session against srv and returns the responses to each step. id replaces the placeholder ${id}
// in the steps.
//
// After each step, and again after each response, Play calls isComplete with the step's responses so far. If isComplete
// returns true, Play moves on to the next step. Otherwise Play waits for another response, and moves on if none arrives
// within the duration that isComplete returned.
func Play(s *ScriptedSession, srv Server, id string, isComplete func(step int, got []string) (bool, time.Duration)) ([][]string, error) {
	p := NewPlayer(s, srv, id)
	defer p.Close()
	responses := make([][]string, 0, len(s.Steps))
	for i, st := range s.Steps {
		if err := p.Run(st); err != nil {
			return responses, fmt.Errorf("%s: %w", st.sourceLine, err)
		}
		responses = append(responses, p.Collect(func(got []string) (bool, time.Duration) { return isComplete(i, got) }))
	}
	return responses, nil
}

// Player runs the steps of a session one at a time, for a caller that adds steps as it goes. Otherwise use [Play]. A
// Player is not safe for concurrent use.
type Player struct {
	session *ScriptedSession
	server  Server
	runID   string
	soon    string // the value of ${soon}, once a step has used it
	conns   map[string]*conn
	events  chan connEvent
	done    chan struct{}
	readers sync.WaitGroup

	messageIDs []string // The different message-ids that have arrived, in order.
}

// NewPlayer returns a player for the steps of s. id replaces the placeholder ${id}. The caller must Close the player.
func NewPlayer(s *ScriptedSession, srv Server, id string) *Player {
	return &Player{session: s, server: srv, runID: id, conns: map[string]*conn{}, events: make(chan connEvent), done: make(chan struct{})}
}

// conn is a client connection of a session. Its reader goroutine uses only nc and readDone. The player owns the other
// fields.
type conn struct {
	name              string
	nc                net.Conn
	readDone          chan struct{} // Closed when the reader reaches the end of the connection.
	version           string
	isClosed          bool
	lastMessageByBody map[string]*frame.Frame // The most recent MESSAGE for each body, and for each body@subscription.
}

// connEvent is a frame that a connection received. If err is set, it marks the end of that connection instead.
type connEvent struct {
	conn          *conn
	receivedFrame *frame.Frame
	err           error
}

// Close closes all connections.
func (p *Player) Close() {
	close(p.done)
	for _, c := range p.conns {
		_ = c.nc.Close() // The connection may already be closed.
	}
	p.readers.Wait()
}

func (p *Player) openConn(name string) (*conn, error) {
	nc, err := testnet.Dial(p.server.Address())
	if err != nil {
		return nil, err
	}
	if old := p.conns[name]; old != nil {
		old.isClosed = true
		_ = old.nc.Close()
	}
	c := &conn{name: name, nc: nc, readDone: make(chan struct{}), lastMessageByBody: map[string]*frame.Frame{}}
	p.conns[name] = c
	p.readers.Go(func() { p.readLoop(c) })
	return c, nil
}

func (p *Player) readLoop(c *conn) {
	read := frame.NewReader(c.nc).Read
	if slices.Contains(p.session.ExtraHeaders, "escapes") {
		read = readByVersion(c.nc)
	}
	for {
		f, err := read()
		if f == nil && err == nil { // A heart-beat.
			continue
		}
		if err != nil {
			close(c.readDone)
		}
		select {
		case p.events <- connEvent{c, f, err}:
		case <-p.done:
			return
		}
		if err != nil {
			return
		}
	}
}

// Collect returns the responses since its last call. isComplete works as for [Play]. Responses from different
// connections or subscriptions are ordered by [SortsBefore]. All other responses stay in order of arrival.
func (p *Player) Collect(isComplete func([]string) (bool, time.Duration)) []string {
	var got []string
	for {
		done, idleTimeout := isComplete(got)
		if done {
			return got
		}
		timer := time.NewTimer(idleTimeout)
		select {
		case e := <-p.events:
			timer.Stop()
			if line := p.formatEvent(e); line != "" {
				i := len(got)
				for i > 0 && SortsBefore(line, got[i-1]) {
					i--
				}
				got = slices.Insert(got, i, line)
			}
		case <-timer.C:
			return got
		}
	}
}

// formatEvent returns the response line for an event. It returns "" for the end of a connection that is already known
// to be closed.
func (p *Player) formatEvent(e connEvent) string {
	c := e.conn
	switch {
	case e.err == nil:
	case c.isClosed:
		return ""
	case errors.Is(e.err, frame.ErrInvalidCommand), errors.Is(e.err, frame.ErrInvalidFrameFormat):
		return c.name + " " + e.err.Error()
	default:
		c.isClosed = true
		return c.name + " closed"
	}
	switch e.receivedFrame.Command {
	case frame.CONNECTED:
		c.version = e.receivedFrame.Header.Get("version")
	case frame.MESSAGE:
		body := string(e.receivedFrame.Body)
		c.lastMessageByBody[body] = e.receivedFrame
		c.lastMessageByBody[body+"@"+e.receivedFrame.Header.Get("subscription")] = e.receivedFrame
	}
	line := FormatResponse(c.version, p.numberMessageID(e.receivedFrame), p.session.ExtraHeaders, func(value string) bool {
		return strings.Contains(value, p.runID) || strings.Contains(p.session.stepsText(), value)
	})
	if p.soon != "" {
		line = strings.ReplaceAll(line, p.soon, "${soon}")
	}
	line = generatedExpiryPattern.ReplaceAllString(line, "originalExpiration:*")
	return c.name + "< " + p.replaceRunIDWithPlaceholder(line)
}

// generatedExpiryPattern matches the time that a broker has computed from a TTL, in the header of a dead letter.
var generatedExpiryPattern = regexp.MustCompile(`originalExpiration:\d{13}`)

// numberMessageID returns a copy of f whose message-id is #1 for the first ID of the session, #2 for the second, and so
// on. A recording thus shows which messages have the same ID.
func (p *Player) numberMessageID(f *frame.Frame) *frame.Frame {
	id, ok := f.Header.Contains(frame.MessageId)
	if !ok {
		return f
	}
	if !slices.Contains(p.messageIDs, id) {
		p.messageIDs = append(p.messageIDs, id)
	}
	f = f.Clone()
	f.Header.Set(frame.MessageId, fmt.Sprint("#", slices.Index(p.messageIDs, id)+1))
	return f
}

func (p *Player) replaceRunIDWithPlaceholder(s string) string {
	return strings.ReplaceAll(s, p.runID, "${id}")
}

// variablePattern matches the placeholders in a step. ${id} stands for the unique name of the run.
// ${a.one.ack}, for example, stands for the ack header of the latest MESSAGE with the body "one" on connection a.
var variablePattern = regexp.MustCompile(`\$\{([^{}]*)\}`)

// rawBackslash is the placeholder that is replaced only after the frame has been escaped.
const rawBackslash = "${backslash}"

func (p *Player) expandVariables(s string) string {
	return variablePattern.ReplaceAllStringFunc(s, func(v string) string {
		name := v[2 : len(v)-1]
		if name == "id" {
			return p.runID
		}
		if v == rawBackslash {
			return v
		}
		if name == "soon" {
			p.soon = cmp.Or(p.soon, strconv.FormatInt(time.Now().Add(time.Second).UnixMilli(), 10))
			return p.soon
		}
		parts := strings.Split(name, ".")
		if c := p.conns[parts[0]]; c != nil && len(parts) == 3 && c.lastMessageByBody[parts[1]] != nil {
			return c.lastMessageByBody[parts[1]].Header.Get(parts[2])
		}
		return "missing"
	})
}

// Run performs a step, and does not wait for its responses.
func (p *Player) Run(st *Step) error {
	switch st.Action {
	case "wait":
		d, err := time.ParseDuration(st.Args[0])
		time.Sleep(d)
		return err
	case "server":
		return p.server.Restart()
	}
	c := p.conns[st.ConnName]
	if c == nil || st.Action == "connect" {
		var err error
		if c, err = p.openConn(st.ConnName); err != nil {
			return err
		}
	}
	switch st.Action {
	case "connect":
		return p.send(c, slices.Concat(defaultConnectCommandAndHeaders, st.Args), "")
	case ">":
		return p.send(c, st.Args, st.Body)
	case ">>":
		_, _ = c.nc.Write([]byte(p.expandVariables(strings.Join(st.Args, " "))))
	case "half":
		return c.nc.(testnet.Conn).CloseWrite()
	case "drop":
		// Close only the sending side first, and wait for the server to close its side. This ensures that the server
		// has noticed the disconnect. Otherwise it could deliver the messages of later steps to this connection.
		c.isClosed = true
		_ = c.nc.(testnet.Conn).CloseWrite() // The call fails harmlessly if the server has already closed the connection.
		select {
		case <-c.readDone:
		case <-time.After(5 * time.Second):
		}
		return c.nc.Close()
	}
	return nil
}

// defaultConnectCommandAndHeaders holds the command and headers that a connect step sends. Sessions that test logins or
// versions spell out their own CONNECT frame instead.
var defaultConnectCommandAndHeaders = []string{frame.CONNECT, "accept-version:1.2", "host:/", "login:guest", "passcode:guest"}

func (p *Player) send(c *conn, commandAndHeaders []string, body string) error {
	f := stompclient.Frame{Command: commandAndHeaders[0], Body: []byte(p.expandVariables(body))}
	for _, w := range commandAndHeaders[1:] {
		h, err := conformance.ParseHeader(w)
		if err != nil {
			return err
		}
		f.Headers = append(f.Headers, stompclient.Header{Name: p.expandVariables(h.Name), Value: p.expandVariables(h.Value)})
	}
	// A write error is ignored, because the reader goroutine reports a closed connection.
	_, _ = c.nc.Write(bytes.ReplaceAll(f.Encode(c.version), []byte(rawBackslash), []byte(`\`)))
	return nil
}
