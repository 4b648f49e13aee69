package conformance

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// Env describes the server and the transport for a run.
type Env struct {
	// Server is the server under test. A script may stop it only if the script has the "alone" setting, which gives it
	// a server of its own.
	Server *testserver.Server
	// OtherNodes are the other nodes of Server's cluster. The connections of a script go to all nodes in turn.
	OtherNodes []*testserver.Server
	// UseWebSocket makes the script run over WebSocket instead of TCP.
	UseWebSocket bool
	// IDSuffix is appended to the script variable ${id}, which scripts use in destination names. Different suffixes
	// keep two runs of the same script on one server from sharing destinations. IDSuffix may be empty.
	IDSuffix string
	// HiddenText, unless it is empty, must not occur in any frame that a client receives, except in the NATS subject
	// that the header x-subject shows.
	HiddenText string
	// RewriteLine, if not nil, is called for each frame that does not match its expectation, and the run then
	// continues. It receives the line number, counted from 0, and a replacement line that would match.
	RewriteLine func(line int, text string)
}

// runner holds the state of one run of a script in one STOMP version.
type runner struct {
	env              Env
	script           *Script
	version          string
	scriptVars       map[string]string
	undefinedVarName string // The name of an undefined variable that the script has used, if any.
	ackTargets       map[string]ackTarget
	clients          []*client
	lastActionStart  time.Time // When the last step that sent data or closed a connection began.
	lastActionEnd    time.Time // When the last step that sent data or closed a connection returned.

	nc   *nats.Conn
	subs map[string]*nats.Subscription
}

// ackTarget holds the message-id and subscription headers of a received MESSAGE, so that a later step can ack or nack
// it.
type ackTarget struct{ id, subscription string }

// Run runs the script in one STOMP version. It stops at the first failure and returns an error that names the line.
func Run(env Env, s *Script, version string) error {
	r := &runner{
		env: env, script: s, version: version,
		scriptVars: map[string]string{
			"version": version, "id": runID(s.Name, version, env.IDSuffix),
			"hour": strconv.FormatInt(time.Now().Add(time.Hour).UnixMilli(), 10),
			"soon": strconv.FormatInt(time.Now().Add(time.Second).UnixMilli(), 10),
		},
		ackTargets: map[string]ackTarget{},
		subs:       map[string]*nats.Subscription{},
	}
	defer r.closeAll()
	if err := r.runSteps(s.steps); err != nil {
		return err
	}
	return r.disconnectAll()
}

var nonAlphanumeric = regexp.MustCompile(`[^a-z0-9]+`)

// runID returns the value of the script variable ${id}, which makes the destination names of a run unique. For the
// script "ack/client-one" in STOMP 1.2, the value is "ack-client-one-v12" followed by suffix.
func runID(name, version, suffix string) string {
	return nonAlphanumeric.ReplaceAllString(name, "-") + "-v" + strings.ReplaceAll(version, ".", "") + suffix
}

// closeAll closes all STOMP and NATS connections of the run.
func (r *runner) closeAll() {
	for _, c := range r.clients {
		_ = c.Close() // The script may have closed the connection already.
	}
	if r.nc != nil {
		r.nc.Close()
	}
}

// disconnectAll disconnects the sessions that are still open. It returns an error if any of them has an unread frame.
func (r *runner) disconnectAll() error {
	for _, c := range r.clients {
		if err := c.disconnect(); err != nil {
			return fmt.Errorf("%s.txt: disconnecting %s: %w", r.script.Name, c.name, err)
		}
	}
	return nil
}

func (r *runner) runSteps(steps []scriptStep) error {
	for i := 0; i < len(steps); i++ {
		st := steps[i]
		if !r.appliesToVersion(st) {
			continue
		}
		stepGroup := []scriptStep{st}
		for st.verb == "<any" && i+1 < len(steps) && steps[i+1].verb == "<any" && steps[i+1].connName == st.connName {
			i++
			if r.appliesToVersion(steps[i]) {
				stepGroup = append(stepGroup, steps[i])
			}
		}
		err := r.runStep(stepGroup)
		if bubble.IsActive() {
			bubble.Settle()
		}
		if err == nil && r.undefinedVarName != "" {
			err = fmt.Errorf("script: unknown variable %s", r.undefinedVarName)
		}
		if err != nil {
			var nestedErr *stepError
			if errors.As(err, &nestedErr) {
				return err
			}
			return &stepError{r.script, st.line, err}
		}
	}
	return nil
}

func (r *runner) appliesToVersion(st scriptStep) bool {
	return st.onlyVersions == nil || slices.Contains(st.onlyVersions, r.version)
}

// stepError adds the script's name and the failed line to an error.
type stepError struct {
	script *Script
	line   int
	err    error
}

func (e *stepError) Error() string {
	return fmt.Sprintf("%s.txt:%d: %s\n\t%v", e.script.Name, e.line+1, strings.TrimSpace(e.script.lines[e.line]), e.err)
}

func (e *stepError) Unwrap() error { return e.err }

// runStep runs a step of the script. steps usually holds a single step. Consecutive "<any" steps are passed together,
// because the frames that they expect may arrive in any order.
func (r *runner) runStep(steps []scriptStep) error {
	st := steps[0]
	if st.connName != "" {
		return r.runConnStep(steps)
	}
	switch st.verb {
	case "repeat":
		return r.runRepeat(st)
	case "wait":
		d, err := time.ParseDuration(st.argWords[0])
		time.Sleep(d)
		return err
	case "warning":
		return r.runWarningStep(st)
	case "server":
		return r.runServerStep(st.argWords[0])
	default:
		return r.runNATSClientStep(st)
	}
}

func (r *runner) runRepeat(st scriptStep) error {
	n, err := strconv.Atoi(st.argWords[0])
	if err != nil {
		return err
	}
	for i := range n {
		r.scriptVars["i"] = strconv.Itoa(i)
		if err := r.runSteps(st.repeatedSteps); err != nil {
			return fmt.Errorf("iteration %d of a repeat: %w", i, err)
		}
	}
	return nil
}

func (r *runner) runServerStep(action string) error {
	if !r.script.NeedsOwnServer {
		return errors.New("script: a server step needs the alone setting")
	}
	r.lastActionStart = time.Now()
	r.lastActionEnd = r.lastActionStart
	if r.nc != nil && action != "term" {
		r.nc.Close()
		r.nc = nil
	}
	switch action {
	case "term":
		return r.env.Server.Terminate()
	case "kill":
		r.env.Server.Kill()
		return r.restartServer()
	case "restart":
		if err := r.env.Server.Stop(); err != nil {
			return err
		}
		return r.restartServer()
	case "stop":
		return r.env.Server.Stop()
	case "start":
		return r.restartServer()
	default:
		return fmt.Errorf("script: unknown server step %q", action)
	}
}

// restartServer starts the stopped server and waits until it is ready. A cluster node needs some time to become ready.
func (r *runner) restartServer() error {
	if err := r.env.Server.Restart(); err != nil {
		return err
	}
	return r.env.Server.WaitReady(poll.Timeout)
}
