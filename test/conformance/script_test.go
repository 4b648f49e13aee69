package conformance_test

import (
	"bufio"
	"io"
	"net"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/conformance"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

const scriptHeader = "# STOMP 1.2: a test.\nversions: 1.2\n"

// TestParse checks that Parse reads the comment and the settings of a script.
func TestParse(t *testing.T) {
	t.Parallel()
	s, err := conformance.Parse("g/n", "# STOMP 1.2,\n# two lines.\nversions: 1.0 1.1\nflags: --a b\nalone\ntimed\n\na connect\n"+
		"[1.1] a> SEND \"x:y z\" | \"b\\x00\"\nrepeat 2\n\ta<[1s,2s] MESSAGE\nend\n")
	if err != nil {
		t.Fatal(err)
	}
	if got, want := s.Doc, "STOMP 1.2, two lines."; got != want {
		t.Errorf("doc: got %q, want %q", got, want)
	}
	if got, want := strings.Join(s.Versions, " "), "1.0 1.1"; got != want {
		t.Errorf("versions: got %q, want %q", got, want)
	}
	if got, want := strings.Join(s.Flags, " "), "--a b"; got != want || !s.NeedsOwnServer {
		t.Errorf("flags: got %q, %v, want %q, true", got, s.NeedsOwnServer, want)
	}
}

// TestParseErrors checks that Parse rejects invalid scripts with an error that names the problem.
func TestParseErrors(t *testing.T) {
	t.Parallel()
	tests := map[string]struct{ text, want string }{
		"no comment":             {"versions: 1.2\na connect\n", "comment"},
		"no version":             {"# STOMP 1.2\na connect\n", "versions"},
		"unknown version":        {"# STOMP 1.2\nversions: 1.3\n", "1.3"},
		"unknown step":           {scriptHeader + "foo bar\n", "n.txt:3: unknown step"},
		"unknown verb":           {scriptHeader + "a foo\n", "unknown step"},
		"open repeat":            {scriptHeader + "repeat 2\na connect\n", "without end"},
		"stray end":              {scriptHeader + "end\n", "unknown step"},
		"bad quote":              {scriptHeader + `a> SEND "x` + "\n", "word"},
		"bad body":               {scriptHeader + `a> SEND | "x` + "\n", "body"},
		"bad version prefix":     {scriptHeader + "[1.4] a connect\n", "1.4"},
		"bad time window":        {scriptHeader + "a<[1x,2s] MESSAGE\n", "unit"},
		"too few words":          {scriptHeader + "a>\n", "needs 1 words"},
		"too few words for nats": {scriptHeader + "nats sub n\n", "needs 3 words"},
		"unmarked wait":          {scriptHeader + "wait 1ms\n", "must be marked timed"},
		"unmarked heart-beats":   {scriptHeader + "a beat 300ms 2\n", "must be marked timed"},
		"unmarked time window":   {scriptHeader + "repeat 1\na<[1s,9s] MESSAGE\nend\n", "must be marked timed"},
	}
	for name, tt := range tests {
		if _, err := conformance.Parse("n", tt.text); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%s: got %v, want it to contain %q", name, err, tt.want)
		}
	}
}

// fakeServer starts a server for one connection. It responds to each frame with the next of responses, and closes the
// connection after the last response.
func fakeServer(t *testing.T, responses ...string) *testserver.Server {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		c, err := l.Accept()
		if err != nil {
			return
		}
		br := bufio.NewReader(c)
		for _, response := range responses {
			if _, err := br.ReadString(0); err != nil {
				break
			}
			_, _ = io.WriteString(c, response) // The client may have failed and closed already.
		}
		_ = c.Close()
	}()
	t.Cleanup(func() {
		_ = l.Close()
		<-done
	})
	return &testserver.Server{TCPAddr: l.Addr().String()}
}

const (
	connectedFrame = "CONNECTED\nversion:1.2\n\n\x00\n"
	finalReceipt   = "RECEIPT\nreceipt-id:end-of-script\n\n\x00\n"
	messageFrame   = "MESSAGE\ndestination:/topic/a\nmessage-id:1\nsubscription:s\nack:1\nx:a\\cb\ncontent-length:2\n\nhi\x00\n"
	errorFrame     = "ERROR\nmessage:bad x\ncontent-type:text/plain;charset=utf-8\ncontent-length:5\n\nbad x\x00\n"
)

// TestRunPasses checks that each kind of expectation accepts the responses that match it.
func TestRunPasses(t *testing.T) {
	t.Parallel()
	tests := map[string]struct {
		steps     string
		responses []string
	}{
		"connect only":             {"a connect", []string{connectedFrame, finalReceipt}},
		"message":                  {"a connect\na> SEND\na< MESSAGE destination:~TOPIC x:a:b !y message-id:$m | hi\na> ACK @m", []string{connectedFrame, messageFrame, "", finalReceipt}},
		"pattern":                  {"a connect\na> SEND\na< MESSAGE x:=~^a.b$ destination:* message-id:1 subscription:s ack:1 content-length:2 !* | ~h", []string{connectedFrame, messageFrame, finalReceipt}},
		"error":                    {"a connect\na> SEND\na< ERROR message:~bad", []string{connectedFrame, errorFrame}},
		"any order":                {"a connect\na> SEND\na<any RECEIPT receipt-id:1\na<any MESSAGE | hi", []string{connectedFrame, messageFrame + "RECEIPT\nreceipt-id:1\n\n\x00\n", finalReceipt}},
		"skip":                     {"a connect\na> SEND\na<skip MESSAGE\na< RECEIPT receipt-id:1", []string{connectedFrame, messageFrame + "RECEIPT\nreceipt-id:1\n\n\x00\n", finalReceipt}},
		"step for another version": {"a connect\n[1.1] a< MESSAGE\na<none 10ms", []string{connectedFrame, finalReceipt}},
		"end":                      {"a connect\na> SEND\na<end [0s,9s]", []string{connectedFrame, errorFrame}},
		"close":                    {"a connect\na> SEND\na<close", []string{connectedFrame, ""}},
		"repeat":                   {"a connect\na> SEND\nrepeat 2\na< RECEIPT receipt-id:${i}\nend", []string{connectedFrame, "RECEIPT\nreceipt-id:0\n\n\x00\nRECEIPT\nreceipt-id:1\n\n\x00\n", finalReceipt}},
		"repetition":               {"a connect\na> SEND\na< RECEIPT receipt-id:${3*ab}", []string{connectedFrame, "RECEIPT\nreceipt-id:ababab\n\n\x00\n", finalReceipt}},
		"heart-beats":              {"a connect heart-beat:0,1\na> SEND\na<beat", []string{connectedFrame, "\n", finalReceipt}},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			s, err := conformance.Parse("n", scriptHeader+"timed\n"+tt.steps+"\n")
			if err != nil {
				t.Fatal(err)
			}
			if err := conformance.Run(conformance.Env{Server: fakeServer(t, tt.responses...)}, s, "1.2"); err != nil {
				t.Error(err)
			}
		})
	}
}

// TestRunFails checks that Run reports three kinds of failure: a frame that does not match the script, a frame that
// breaks a rule for all frames, and a mistake in the script itself.
func TestRunFails(t *testing.T) {
	t.Parallel()
	receipt := "RECEIPT\nreceipt-id:1\n\n\x00\n"
	respondWith := func(response string) []string { return []string{connectedFrame, response, finalReceipt} }
	tests := map[string]struct {
		steps     string
		responses []string
		want      string
	}{
		"wrong version":             {"a connect 1.1", respondWith(""), "want CONNECTED with version:1.1"},
		"stray frame at end":        {"a connect\na> SEND", respondWith(messageFrame), "does not expect"},
		"not closed":                {"a connect\na> SEND\na< ERROR", respondWith(errorFrame + receipt), "want the connection to close"},
		"wrong command":             {"a connect\na> SEND\na< ERROR", respondWith(receipt), "command: got RECEIPT, want ERROR"},
		"wrong value":               {"a connect\na> SEND\na< MESSAGE x:y | hi", respondWith(messageFrame), `n.txt:6: a< MESSAGE`},
		"missing header":            {"a connect\na> SEND\na< MESSAGE y:* | hi", respondWith(messageFrame), `"y" is missing`},
		"present header":            {"a connect\na> SEND\na< MESSAGE !x | hi", respondWith(messageFrame), `"x:a:b" must be absent`},
		"other headers":             {"a connect\na> SEND\na< MESSAGE x:* !* | hi", respondWith(messageFrame), `is not expected`},
		"wrong body":                {"a connect\na> SEND\na< MESSAGE", respondWith(messageFrame), `body: got "hi", want ""`},
		"wrong substring":           {"a connect\na> SEND\na< MESSAGE | ~hu", respondWith(messageFrame), `contain "hu"`},
		"no match":                  {"a connect\na> SEND\na< MESSAGE x:=~^b | hi", respondWith(messageFrame), `want a match`},
		"captured value":            {"a connect\na> SEND\na< RECEIPT receipt-id:$v\na< MESSAGE x:$v | hi", respondWith(receipt + messageFrame), `want "1"`},
		"any order":                 {"a connect\na> SEND\na<any RECEIPT receipt-id:1\na<any MESSAGE | hi", respondWith(messageFrame + errorFrame), "matches none of 1"},
		"unknown variable":          {"a connect\na> SEND x:${v}", respondWith(""), "unknown variable ${v}"},
		"unknown capture":           {"a connect\na> ACK @m", respondWith(""), "captured as m"},
		"unknown connection":        {"b> SEND", respondWith(""), "no connection b"},
		"id twice":                  {"a connect\na> SEND\nrepeat 2\na< MESSAGE | hi\nend", respondWith(messageFrame + messageFrame), "for the second time"},
		"too early":                 {"a connect\na> SEND\na<[1h,2h] MESSAGE | hi", respondWith(messageFrame), "between 1h0m0s and 2h0m0s"},
		"silence broken":            {"a connect\na> SEND\na<none 20s", respondWith(messageFrame), "want silence"},
		"close during silence":      {"a connect\na> SEND\na<none 20s", []string{connectedFrame, ""}, "on an open connection"},
		"heart-beat during silence": {"a connect heart-beat:0,0\na> SEND\na<none 50ms", []string{connectedFrame + "\n", "", finalReceipt}, "1 heart-beats, want silence"},
		"unrequested heart-beat":    {"a connect\na> SEND\na< RECEIPT receipt-id:1", respondWith("\n" + receipt), "no heart-beats"},
		"closed early":              {"a connect\na> SEND\na< RECEIPT", []string{connectedFrame, ""}, "EOF"},
		"frame before close":        {"a connect\na> SEND\na<close", []string{connectedFrame, receipt}, "want the connection to close"},
		"ack differs":               {"a connect\na> SEND\na< MESSAGE | hi", respondWith(strings.Replace(messageFrame, "ack:1", "ack:2", 1)), "differs from message-id"},
		"no message-id":             {"a connect\na> SEND\na< MESSAGE | hi", respondWith(strings.Replace(messageFrame, "message-id:1\n", "", 1)), "without message-id"},
		"ERROR without text":        {"a connect\na> SEND\na< ERROR", []string{connectedFrame, strings.Replace(errorFrame, "message:bad x", "message:bad y", 1)}, "the same text"},
		"ERROR type":                {"a connect\na> SEND\na<end", []string{connectedFrame, strings.Replace(errorFrame, ";charset=utf-8", "", 1)}, "content-type"},
		"RECEIPT with extra header": {"a connect\na> SEND\na< RECEIPT", respondWith("RECEIPT\nreceipt-id:1\nx:y\n\n\x00\n"), `header "x" on a RECEIPT`},
		"server not alone":          {"server kill", respondWith(""), "alone"},
	}
	for name, tt := range tests {
		t.Run(name, func(t *testing.T) {
			s, err := conformance.Parse("n", scriptHeader+"timed\n"+tt.steps+"\n")
			if err != nil {
				t.Fatal(err)
			}
			err = conformance.Run(conformance.Env{Server: fakeServer(t, tt.responses...)}, s, "1.2")
			if err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want it to contain %q", err, tt.want)
			}
		})
	}
}

// TestRewrite checks that Run calls Env.RewriteLine when a frame does not match the script, and passes a corrected
// script line that matches the frame.
func TestRewrite(t *testing.T) {
	t.Parallel()
	s, err := conformance.Parse("n", scriptHeader+"a connect\na> SEND\n  a< MESSAGE x:* destination:/topic/b !ack y:1 | ho\n")
	if err != nil {
		t.Fatal(err)
	}
	var got string
	env := conformance.Env{Server: fakeServer(t, connectedFrame, messageFrame, finalReceipt), RewriteLine: func(line int, text string) {
		if line != 4 {
			t.Errorf("line: got %d, want 4", line)
		}
		got = text
	}}
	if err := conformance.Run(env, s, "1.2"); err != nil {
		t.Error(err)
	}
	if want := "  a< MESSAGE x:* destination:/topic/a ack:1 !y | hi"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
