package interop_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// An errorCase is an invalid action and the ERROR frame that it must cause.
type errorCase struct {
	invalidAction

	wantErrorSubstring string   // A substring of the ERROR frame's message header.
	skippedClientNames []string // The libraries that cannot perform the action.
}

var errorCases = []errorCase{
	{invalidAction{"reserved topic", "send", "/topic/stomp/x"}, "/topic/stomp/x", nil},
	{invalidAction{"wildcard in SEND", "send", "/topic/a/*"}, "/topic/a/*", nil},
	{invalidAction{"no channel", "send", "/queue/"}, "/queue/", nil},
	{invalidAction{"foreign prefix", "send", "/exchange/amq.other/a"}, "/exchange/", nil},
	{invalidAction{"wildcard on dead letters", "subscribe", "/queue/dlq/>"}, "/queue/dlq/>", nil},
	{invalidAction{"empty token", "subscribe", "/topic/a//b"}, "/topic/a//b", nil},
	{invalidAction{"composite", "subscribe", "/queue/a,/topic/b"}, "/queue/a,/topic/b", nil},
	{invalidAction{"acked twice", "ack twice", ""}, "ACK", nil},
	{invalidAction{"transaction open", "begin twice", ""}, "tx-1", []string{"gostomp"}},
	{invalidAction{"no common version", "connect", "9.9"}, "version", []string{"gostomp", "stompjs2", "webstomp"}},
}

// TestErrors makes every client library perform invalid actions. For each action, the library must receive a
// descriptive ERROR frame before the connection closes. The test also fails if an ERROR has a content-type of exactly
// text/plain, because that value crashes the stompit library.
func TestErrors(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	forEachClient(t, stompVersions, func(t *testing.T, c clientLibrary, version string) { testErrors(t, srv, c, version) })
}

func testErrors(t *testing.T, srv *testserver.Server, c clientLibrary, version string) {
	cases := slices.DeleteFunc(slices.Clone(errorCases), func(f errorCase) bool {
		return slices.Contains(f.skippedClientNames, c.String())
	})
	o := scenarioOptions{Version: version, Channel: uniqueChannel(t)}
	for _, f := range cases {
		o.InvalidActions = append(o.InvalidActions, f.invalidAction)
	}
	reportedEvents := c.start(t, srv, "errors", o).waitUntilFinished(t)
	for _, f := range cases {
		e := reportedEvents.expectOne(t, "error", f.Name)
		errorText := e.Headers["message"]
		if !strings.Contains(errorText, f.wantErrorSubstring) {
			t.Errorf("%s: the text %q does not name %q", f.Name, errorText, f.wantErrorSubstring)
		}
		checkErrorBody(t, c, version, f.invalidAction, e)
		if got, want := e.Headers["content-type"], "text/plain;charset=utf-8"; got != want {
			t.Errorf("%s: content-type is %q, want %q", f.Name, got, want)
		}
		if disconnectEvent := reportedEvents.expectOne(t, "disconnected", f.Name); disconnectEvent.ElapsedMS < e.ElapsedMS {
			t.Errorf("%s: the client was disconnected before the ERROR", f.Name)
		}
		checkReceiptID(t, reportedEvents, f.Name, e)
		if f.Operation == "connect" {
			serverVersions := strings.Split(e.Headers["version"], ",")
			slices.Sort(serverVersions)
			if !slices.Equal(serverVersions, stompVersions) {
				t.Errorf("%s: version lists %q, want %q", f.Name, serverVersions, stompVersions)
			}
			reportedEvents.expectOne(t, "refused", f.Name)
			if connectedEvents := reportedEvents.filter("connected", f.Name); len(connectedEvents) > 0 {
				t.Errorf("%s: connected\n%s", f.Name, connectedEvents)
			}
		}
	}
}

// checkErrorBody checks that the body of an ERROR frame has the same text as its "message" header. It takes into
// account that some libraries decode headers incorrectly. It skips the stompit library, which does not expose the body.
func checkErrorBody(t *testing.T, c clientLibrary, version string, action invalidAction, e scenarioEvent) {
	t.Helper()
	if c == clientLibrary(stompitClient) {
		return
	}
	if action.Operation == "connect" {
		version = "1.0" // An ERROR in response to CONNECT has unescaped headers, as in STOMP 1.0.
	}
	header := headerPair{"message", strings.TrimRight(string(e.Body), "\n")}
	if got, want := e.Headers["message"], quirksByClient[c.String()].transformOnReceive(version, header)[1]; got != want {
		t.Errorf("%s: the header message is %q, the body %q", action.Name, got, e.Body)
	}
}

// checkReceiptID checks that the ERROR frame carries the receipt id of the rejected frame, and that no RECEIPT was sent
// for that frame.
func checkReceiptID(t *testing.T, reportedEvents eventList, connName string, e scenarioEvent) {
	t.Helper()
	for _, request := range reportedEvents.filter("asked", connName) {
		if strings.HasPrefix(request.Text, "bad-") && e.Headers["receipt-id"] != request.Text {
			t.Errorf("%s: receipt-id is %q, want %q", connName, e.Headers["receipt-id"], request.Text)
		}
	}
	for _, receipt := range reportedEvents.filter("receipt", connName) {
		if strings.HasPrefix(receipt.Headers["receipt-id"], "bad-") {
			t.Errorf("%s: a RECEIPT for the refused frame", connName)
		}
	}
}
