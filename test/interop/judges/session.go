package judges

import (
	"fmt"
	"io/fs"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/test/conformance"
)

// The names of the brokers, in the order in which a session file lists their responses.
const (
	ActiveMQ = "activemq"
	RabbitMQ = "rabbitmq"
	Natstomp = "natstomp"
)

var brokerNames = []string{ActiveMQ, RabbitMQ, Natstomp}

// ScriptedSession is a parsed file from testdata: the steps of the clients and each broker's recorded responses.
type ScriptedSession struct {
	// Name is the file's path below testdata, without the extension.
	Name string
	// RequiresLogin is true if natstomp must check logins during this session, as RabbitMQ always does. Otherwise
	// natstomp accepts any login.
	RequiresLogin bool
	// ExtraHeaders lists the headers that this session compares although other sessions ignore them.
	ExtraHeaders []string
	// Profile is the profile with which natstomp runs, or "" for none.
	Profile string
	// ReferenceBrokers lists the brokers with which natstomp is compared. It is enough for natstomp to match one of
	// them. The default is ActiveMQ and RabbitMQ.
	ReferenceBrokers []string
	Steps            []*Step

	preambleLines []string // The comments and settings before the first step.
}

// Step is one client action in a session, with each broker's responses to it.
type Step struct {
	// ConnName is the name of the client connection that performs the step. It is empty if the step only waits or
	// restarts the server.
	ConnName string
	// Action is the kind of step, as written in the session file:
	//   - "connect" opens a connection and sends CONNECT.
	//   - ">" sends a frame, and ">>" sends raw bytes.
	//   - "half" closes the sending side of the socket, and "drop" closes the whole socket.
	//   - "wait" sleeps, and "server" restarts the broker.
	Action string
	Args   []string
	Body   string
	// Responses maps each broker's name to its response lines. See [FormatResponse].
	Responses map[string][]string
	// DifferenceReason explains why natstomp responds differently from the reference brokers. It comes from the step's
	// "why" line.
	DifferenceReason string

	sourceLine    string   // The step's line in the file.
	trailingLines []string // Comments and empty lines after the responses.
}

// String returns the step's line as it appears in the file.
func (st *Step) String() string { return st.sourceLine }

// RestartsServer reports whether the session restarts the broker. A session that does so needs its own broker instance.
func (s *ScriptedSession) RestartsServer() bool {
	return slices.ContainsFunc(s.Steps, func(st *Step) bool { return st.Action == "server" })
}

// stepsText returns the lines of all steps, which contain every value that the clients send.
func (s *ScriptedSession) stepsText() string {
	var text strings.Builder
	for _, st := range s.Steps {
		text.WriteString(st.sourceLine + "\n")
	}
	return text.String()
}

// ExpectsResponse reports whether every broker must respond to the step, because it connects or requests a receipt.
func (st *Step) ExpectsResponse() bool {
	return st.Action == "connect" || st.Action == ">" && (st.Args[0] == "CONNECT" || st.Args[0] == "STOMP" ||
		slices.ContainsFunc(st.Args, func(w string) bool { return strings.HasPrefix(w, "receipt:") }))
}

// Load parses all .txt files in fsys and returns the sessions in lexical order.
func Load(fsys fs.FS) ([]*ScriptedSession, error) {
	var sessions []*ScriptedSession
	err := fs.WalkDir(fsys, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || path.Ext(name) != ".txt" {
			return err
		}
		text, err := fs.ReadFile(fsys, name)
		if err != nil {
			return err
		}
		s, err := Parse(strings.TrimSuffix(name, ".txt"), string(text))
		sessions = append(sessions, s)
		return err
	})
	return sessions, err
}

var (
	stepLinePattern     = regexp.MustCompile(`^(?:([a-z])(?:(>>?) | (connect|half|drop)\b)|(wait|server) )`)
	responseLinePattern = regexp.MustCompile(`^\t([a-z ]+): (.*)$`)
)

// Parse parses the text of one session. A syntax error names its line.
func Parse(name, text string) (*ScriptedSession, error) {
	s := &ScriptedSession{Name: name, ReferenceBrokers: []string{ActiveMQ, RabbitMQ}}
	for i, line := range strings.Split(strings.TrimSuffix(text, "\n"), "\n") {
		if err := s.AddLine(line); err != nil {
			return nil, fmt.Errorf("%s.txt:%d: %w", name, i+1, err)
		}
	}
	if len(s.preambleLines) == 0 || !strings.HasPrefix(s.preambleLines[0], "# ") {
		return nil, fmt.Errorf("%s.txt: the session must start with a comment that describes it", name)
	}
	return s, nil
}

// AddLine parses a line of a session file and appends it to the session.
func (s *ScriptedSession) AddLine(line string) error {
	var lastStep *Step
	if n := len(s.Steps); n > 0 {
		lastStep = s.Steps[n-1]
	}
	if m := responseLinePattern.FindStringSubmatch(line); m != nil && lastStep != nil {
		return lastStep.parseResponse(m[1], m[2])
	}
	m := stepLinePattern.FindStringSubmatch(line)
	switch {
	case m != nil:
		words, body, _, err := conformance.SplitLine(line[len(m[0]):])
		s.Steps = append(s.Steps, &Step{
			ConnName: m[1], Action: m[2] + m[3] + m[4], Args: words, Body: body, Responses: map[string][]string{}, sourceLine: line,
		})
		return err
	case lastStep == nil:
		s.preambleLines = append(s.preambleLines, line)
		return s.parseSetting(line)
	case line != "" && line[0] != '#':
		return fmt.Errorf("not a step, response or comment: %q", line)
	default:
		lastStep.trailingLines = append(lastStep.trailingLines, line)
	}
	return nil
}

// parseSetting parses a line that precedes the first step.
func (s *ScriptedSession) parseSetting(line string) error {
	switch brokerName, ok := strings.CutPrefix(line, "judge: "); {
	case ok && slices.Contains(s.ReferenceBrokers, brokerName):
		s.ReferenceBrokers = []string{brokerName}
	case line == "profile: "+ActiveMQ, line == "profile: "+RabbitMQ:
		s.Profile = strings.TrimPrefix(line, "profile: ")
		s.ReferenceBrokers = []string{s.Profile}
	case strings.HasPrefix(line, "compare: "):
		s.ExtraHeaders = strings.Fields(line)[1:]
	case line == "users":
		s.RequiresLogin = true
	case line != "" && line[0] != '#':
		return fmt.Errorf("not a step, setting or comment: %q", line)
	}
	return nil
}

// parseResponse parses an indented "label: text" line. The label is "why", "all", or a list of broker names.
func (st *Step) parseResponse(label, text string) error {
	if label == "why" {
		st.DifferenceReason = text
		return nil
	}
	names := strings.Fields(label)
	if label == "all" {
		names = brokerNames
	}
	for _, name := range names {
		if !slices.Contains(brokerNames, name) {
			return fmt.Errorf("unknown server %q", name)
		}
		st.Responses[name] = append(st.Responses[name], text)
	}
	return nil
}

// String returns the session in its file format.
func (s *ScriptedSession) String() string {
	lines := slices.Clone(s.preambleLines)
	for _, st := range s.Steps {
		lines = append(append(append(lines, st.sourceLine), st.responseLines()...), st.trailingLines...)
	}
	return strings.Join(lines, "\n") + "\n"
}

// responseLines formats the step's responses and its reason for the session file. Brokers with identical responses
// share their lines.
func (st *Step) responseLines() []string {
	var lines []string
	listedBrokers := map[string]bool{}
	for i, name := range brokerNames {
		if listedBrokers[name] {
			continue
		}
		var agreeingBrokers []string
		for _, other := range brokerNames[i:] {
			if slices.Equal(st.Responses[name], st.Responses[other]) {
				agreeingBrokers, listedBrokers[other] = append(agreeingBrokers, other), true
			}
		}
		label := strings.Join(agreeingBrokers, " ")
		if len(agreeingBrokers) == len(brokerNames) {
			label = "all"
		}
		for _, response := range st.Responses[name] {
			lines = append(lines, "\t"+label+": "+response)
		}
	}
	if st.DifferenceReason != "" {
		lines = append(lines, "\twhy: "+st.DifferenceReason)
	}
	return lines
}

// WithDisconnects returns a copy of the session with an extra DISCONNECT step for each connection that natstomp leaves
// open.
func (s *ScriptedSession) WithDisconnects() *ScriptedSession {
	openConns := map[string]bool{}
	for _, st := range s.Steps {
		for _, response := range st.Responses[Natstomp] {
			connName, content, _ := strings.Cut(response, " ")
			if strings.HasPrefix(content, "CONNECTED") {
				openConns[connName[:1]] = true
			}
			if content == "closed" {
				delete(openConns, connName)
			}
		}
		if st.Action == "drop" || st.Action == "half" {
			delete(openConns, st.ConnName)
		}
	}
	extendedSession := *s
	for _, conn := range slices.Sorted(maps.Keys(openConns)) {
		extendedSession.Steps = append(extendedSession.Steps[:len(extendedSession.Steps):len(extendedSession.Steps)], &Step{
			ConnName: conn, Action: ">", Args: []string{"DISCONNECT", "receipt:end"}, sourceLine: "final DISCONNECT of " + conn,
			Responses: map[string][]string{Natstomp: {conn + "< RECEIPT receipt-id:end", conn + " closed"}},
		})
	}
	return &extendedSession
}

// CheckDifferenceReasons checks that the session file explains each difference between natstomp and the other brokers.
// A step needs an explanation (a "why" line) if natstomp's responses match none of the reference brokers.
// CheckDifferenceReasons returns one error for each missing and each unnecessary explanation.
//
// Once a "why" line explains that natstomp closes a connection, later steps on that connection need no explanation.
func (s *ScriptedSession) CheckDifferenceReasons() []error {
	var errs []error
	// closedConnsWithReason holds the connections that natstomp has closed in a step that has a "why" line.
	closedConnsWithReason := map[string]bool{}
	for _, st := range s.Steps {
		if st.Action == "connect" {
			delete(closedConnsWithReason, st.ConnName)
		}
		natstompResponses := st.Responses[Natstomp]
		differsFromOtherBrokers := !slices.ContainsFunc(s.ReferenceBrokers, func(brokerName string) bool {
			return ResponsesMatch(natstompResponses, withoutConnections(st.Responses[brokerName], closedConnsWithReason))
		})
		switch {
		case st.Action == "connect" && slices.ContainsFunc(brokerNames, func(name string) bool { return st.Responses[name] == nil }):
			errs = append(errs, fmt.Errorf("%s: a broker has no response, so the session must be recorded", st))
		case differsFromOtherBrokers && st.DifferenceReason == "":
			errs = append(errs, fmt.Errorf("%s: natstomp differs from all reference brokers, but the step has no why line", st))
		case !differsFromOtherBrokers && st.DifferenceReason != "":
			errs = append(errs, fmt.Errorf("%s: natstomp matches a reference broker, but the step has a why line", st))
		case differsFromOtherBrokers:
			for _, response := range natstompResponses {
				if connName, isClosed := strings.CutSuffix(response, " closed"); isClosed {
					closedConnsWithReason[connName] = true
				}
			}
		}
	}
	return errs
}

// withoutConnections returns a copy of responses without the responses on the given connections.
func withoutConnections(responses []string, excludedConnNames map[string]bool) []string {
	return slices.DeleteFunc(slices.Clone(responses), func(a string) bool { return excludedConnNames[a[:1]] })
}
