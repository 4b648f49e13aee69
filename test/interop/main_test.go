package interop_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

func TestMain(m *testing.M) {
	rig.Main(m, closeBrowser,
		// go-stomp's Unsubscribe leaks this goroutine when it misses the signal that the subscription has closed.
		goleak.IgnoreAnyFunction("github.com/go-stomp/stomp/v3.waitWithTimeout.func1"),
		// It leaks this one if a test is skipped before SUBSCRIBE has been sent.
		goleak.IgnoreAnyFunction("github.com/go-stomp/stomp/v3.(*Subscription).readLoop"))
}

// allClients lists the client libraries that run every scenario. The client in Chromium is the same library as
// stompJSClient, so only the long tier has both.
var allClients = append([]clientLibrary{stompPyClient{}, goStompClient{}, stompitClient, stompJSClient}, tier.Pick(nil, []clientLibrary{chromium})...)

var (
	javascriptClients = []clientLibrary{stompitClient, stompJSClient, chromium}
	webSocketClients  = []clientLibrary{stompJSClient, chromium}
)

// A clientLibrary runs scenarios with one library.
type clientLibrary interface {
	String() string
	// start launches the scenario and returns without waiting for it to finish.
	start(t *testing.T, srv *testserver.Server, scenario string, o scenarioOptions) *scenarioSession
}

// scenarioOptions holds the parameters of a scenario. Each scenario uses only some of them. The JSON names must match
// those that testdata/stomp_client.py reads.
type scenarioOptions struct {
	Version            string            `json:"version,omitempty"` // Defaults to 1.2.
	Channel            string            `json:"channel,omitempty"` // Used in /queue/<channel> and /topic/<channel>.
	Destination        string            `json:"destination,omitempty"`
	ReplyTo            string            `json:"reply,omitempty"`
	AckMode            string            `json:"ack,omitempty"`
	AckModes           []string          `json:"modes,omitempty"`
	MessageCount       int               `json:"count,omitempty"`
	ConsumerCount      int               `json:"consumers,omitempty"`
	UnackedCount       int               `json:"unacked,omitempty"`
	IdleMS             int               `json:"idle_ms,omitempty"`
	HeartBeatMS        int               `json:"beat_ms,omitempty"`
	ConnectVariants    []connectVariant  `json:"variants,omitempty"`
	InvalidActions     []invalidAction   `json:"invalid_actions,omitempty"`
	Bodies             [][]byte          `json:"bodies,omitempty"`
	Headers            []headerPair      `json:"headers,omitempty"`
	Messages           []outgoingMessage `json:"messages,omitempty"`
	WebSocketChunkSize int               `json:"chunk,omitempty"`  // Characters per WebSocket message; 0 sends each frame as one message.
	SendBinaryOnly     bool              `json:"binary,omitempty"` // Send only binary WebSocket messages.
}

// A connectVariant is a combination of version, command and credentials with which a client connects.
type connectVariant struct {
	Name        string `json:"name"`
	Version     string `json:"version"` // If empty, the client offers every version that it supports.
	Command     string `json:"command,omitempty"`
	Login       string `json:"login,omitempty"`
	Passcode    string `json:"passcode,omitempty"`
	VirtualHost string `json:"host,omitempty"`
}

// An invalidAction is a client action that the server must reject with an ERROR frame.
type invalidAction struct {
	Name        string `json:"name"`
	Operation   string `json:"verb"`
	Destination string `json:"destination,omitempty"`
}

// A headerPair is the name and value of a header. Headers are passed as a list of pairs because a name may repeat.
type headerPair [2]string

// An outgoingMessage is a message for a scenario to send.
type outgoingMessage struct {
	Body    []byte       `json:"body"`
	Headers []headerPair `json:"headers,omitempty"`
}

// uniqueChannel returns a slash-separated channel name that is built from the test's name and the given suffixes.
func uniqueChannel(t *testing.T, suffixes ...any) string {
	t.Helper()
	name := "interop"
	for _, part := range append([]any{t.Name()}, suffixes...) {
		for _, token := range strings.FieldsFunc(fmt.Sprint(part), func(r rune) bool { return r == '/' || r == '.' }) {
			name += "/" + strings.ReplaceAll(strings.ToLower(token), "#", "-")
		}
	}
	return name
}

// forEachClient runs test as a parallel subtest for every client library and its versionsToRun.
func forEachClient(t *testing.T, versions []string, test func(t *testing.T, c clientLibrary, version string)) {
	t.Helper()
	forEachGivenClient(t, allClients, versions, test)
}

// forEachGivenClient runs test as a parallel subtest for each of the given clients and its versionsToRun.
func forEachGivenClient(t *testing.T, clients []clientLibrary, versions []string, test func(t *testing.T, c clientLibrary, version string)) {
	t.Helper()
	for _, c := range clients {
		for _, version := range versionsToRun(c, versions) {
			t.Run(c.String()+"/"+version, func(t *testing.T) {
				t.Parallel()
				test(t, c, version)
			})
		}
	}
}

// versionsToRun returns the versions in which a scenario runs. Outside the long tier, a library that needs a process or
// a browser runs only the newest.
func versionsToRun(c clientLibrary, versions []string) []string {
	if _, isInProcess := c.(goStompClient); isInProcess || tier.IsLong() {
		return versions
	}
	return []string{slices.Max(versions)}
}

// A scenarioEvent records an action or observation of a scenario, such as a received frame.
type scenarioEvent struct {
	Kind      string            `json:"event"`
	ConnName  string            `json:"connection"` // The name that the scenario gave to the connection.
	ElapsedMS float64           `json:"ms"`         // Milliseconds since the scenario started.
	Headers   map[string]string `json:"headers"`
	Body      []byte            `json:"body"`
	Text      string            `json:"text"`
}

func (e scenarioEvent) String() string {
	truncatedEvent := e
	if len(e.Body) > 64 {
		truncatedEvent.Text = fmt.Sprintf("%s[%d bytes]", e.Text, len(e.Body))
		truncatedEvent.Body = e.Body[:64]
	}
	headers, err := json.Marshal(truncatedEvent.Headers)
	if err != nil {
		headers = []byte(err.Error())
	}
	return fmt.Sprintf("%6.0f ms %s %s %s %q %s", e.ElapsedMS, e.ConnName, e.Kind, headers, truncatedEvent.Body, truncatedEvent.Text)
}

// eventList lists the events of a scenario. The events of each connection are in the order in which they occurred.
type eventList []scenarioEvent

// filter returns the events of the given kind on the named connection. An empty connName matches every connection.
func (es eventList) filter(kind, connName string) eventList {
	var out eventList
	for _, e := range es {
		if e.Kind == kind && (connName == "" || e.ConnName == connName) {
			out = append(out, e)
		}
	}
	return out
}

// bodies returns the body of each event as a string.
func (es eventList) bodies() []string {
	out := make([]string, 0, len(es))
	for _, e := range es {
		out = append(out, string(e.Body))
	}
	return out
}

// expectOne returns the event of the given kind on the named connection. It fails the test unless there is exactly one.
func (es eventList) expectOne(t *testing.T, kind, connName string) scenarioEvent {
	t.Helper()
	matches := es.filter(kind, connName)
	if len(matches) != 1 {
		t.Fatalf("%d events %s of %s, want 1; all:\n%s", len(matches), kind, connName, es)
	}
	return matches[0]
}

func (es eventList) String() string {
	var b strings.Builder
	for i, e := range es {
		if i == 60 {
			fmt.Fprintf(&b, "  ... and %d more\n", len(es)-i)
			break
		}
		fmt.Fprintf(&b, "  %s\n", e)
	}
	return b.String()
}

// numberStrings returns the integers in the range [from, to) as decimal strings.
func numberStrings(from, to int) []string {
	out := make([]string, 0, to-from)
	for n := from; n < to; n++ {
		out = append(out, fmt.Sprint(n))
	}
	return out
}
