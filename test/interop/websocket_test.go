package interop_test

import (
	"bytes"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// checkUpgrade checks that the WebSocket handshake negotiated the given subprotocol and no extensions.
func checkUpgrade(t *testing.T, reportedEvents eventList, connName, subprotocol string) {
	t.Helper()
	upgradeHeaders := reportedEvents.expectOne(t, "upgraded", connName).Headers
	if got := upgradeHeaders["protocol"]; got != subprotocol {
		t.Errorf("%s: the subprotocol is %q, want %q", connName, got, subprotocol)
	}
	if got := upgradeHeaders["extensions"]; got != "" {
		t.Errorf("%s: extensions are %q, want none", connName, got)
	}
}

// TestWebSocketMessages checks that the server accepts STOMP frames split across text or binary WebSocket messages. The
// server must send each frame as a single message: text if it is valid UTF-8, and binary otherwise.
func TestWebSocketMessages(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	allBytes := make([]byte, 256)
	for i := range allBytes {
		allBytes[i] = byte(i)
	}
	smallBodies := [][]byte{[]byte("h\u00e9llo \u4e16\u754c"), {}, []byte("\x00"), allBytes}
	allBodies := append([][]byte{[]byte(strings.Repeat("1 MiB of \u4e16\u754c\n", 1<<20/16))}, smallBodies...)
	for _, tt := range []struct {
		name      string
		chunkSize int
		binary    bool
		bodies    [][]byte
	}{
		{"whole", 0, false, allBodies},
		{"binary only", 0, true, allBodies},
		{"pieces of 8 KiB", 8192, false, allBodies},
		{"single characters", 1, false, smallBodies},
	} {
		forEachGivenClient(t, webSocketClients, []string{tt.name}, func(t *testing.T, c clientLibrary, _ string) {
			reportedEvents := c.start(t, srv, "bodies", scenarioOptions{
				Channel: strings.ReplaceAll(uniqueChannel(t), "_", "-"), Bodies: tt.bodies, WebSocketChunkSize: tt.chunkSize, SendBinaryOnly: tt.binary,
			}).waitUntilFinished(t)
			got := reportedEvents.filter("message", "client")
			if len(got) != 2*len(tt.bodies) {
				t.Fatalf("%d messages, want %d", len(got), 2*len(tt.bodies))
			}
			for i, m := range got {
				want := tt.bodies[i%len(tt.bodies)]
				if !bytes.Equal(m.Body, want) {
					t.Errorf("message %d has %d bytes %.40q, want %d %.40q", i, len(m.Body), m.Body, len(want), want)
				}
				wantMessageType := "binary"
				if utf8.Valid(want) {
					wantMessageType = "text"
				}
				if m.Text != wantMessageType {
					t.Errorf("message %d, %.40q, came in a %s message, want %s", i, want, m.Text, wantMessageType)
				}
			}
		})
	}
}

// TestOrigin checks that a page in a real browser can connect only if its origin is allowed.
func TestOrigin(t *testing.T) {
	t.Parallel()
	requireChromium(t)
	b, err := sharedBrowser()
	if err != nil {
		t.Fatal(err)
	}
	loopbackOriginClient, foreignOriginClient := chromium, chromium
	foreignOriginClient.pageHostName = crossOriginHostName
	for _, tt := range []struct {
		name                                      string
		args                                      []string
		allowedOriginClient, rejectedOriginClient browserClient
	}{
		{"default", nil, loopbackOriginClient, foreignOriginClient},
		{"listed", []string{"--listeners-ws-origins", "http://" + b.addressForHost(crossOriginHostName)}, foreignOriginClient, loopbackOriginClient},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			srv := testserver.Start(t, tt.args...)
			reportedEvents := tt.allowedOriginClient.start(t, srv, "publish_after_subscribe", scenarioOptions{Channel: uniqueChannel(t), MessageCount: 3}).waitUntilFinished(t)
			checkBodies(t, reportedEvents.filter("message", "subscriber"), numberStrings(0, 3))

			reportedEvents = tt.rejectedOriginClient.start(t, srv, "refused", scenarioOptions{}).waitUntilFinished(t)
			reportedEvents.expectOne(t, "refused", "client")
			if closeReason := reportedEvents.expectOne(t, "disconnected", "client").Text; closeReason != "close 1006" {
				t.Errorf("the connection ended with %q, want close 1006", closeReason)
			}
			for _, kind := range []string{"upgraded", "connected"} {
				if got := reportedEvents.filter(kind, ""); len(got) > 0 {
					t.Errorf("a refused page was %s:\n%s", kind, got)
				}
			}
		})
	}
}

// oldBrowserClients are the legacy libraries that older web applications still use.
var oldBrowserClients = []clientLibrary{stompJS2Client, webstompClient}

var (
	stompJS2Client = browserClient{name: "stompjs2", npmPackage: stompJS2Package}
	webstompClient = browserClient{name: "webstomp", npmPackage: webstompPackage}
)

// TestOldBrowserClients runs a subset of the scenarios with the legacy libraries stompjs 2 and webstomp-client. Each
// library is tested with only one STOMP version. stompjs 2 always uses the same version, and webstomp-client takes its
// version from the WebSocket subprotocol that the server selects.
func TestOldBrowserClients(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	for _, tt := range []struct {
		client               browserClient
		version, subprotocol string
	}{
		{stompJS2Client, "1.1", "v11.stomp"},
		{webstompClient, "1.2", "v12.stomp"},
	} {
		tests := map[string]func(*testing.T, *testserver.Server, clientLibrary, string){
			"ack modes": testAckModes, "transactions": testTransactions, "errors": testErrors,
			"publish_after_subscribe": func(t *testing.T, srv *testserver.Server, c clientLibrary, version string) {
				reportedEvents := c.start(t, srv, "publish_after_subscribe", scenarioOptions{Channel: uniqueChannel(t), MessageCount: 20}).waitUntilFinished(t)
				checkBodies(t, reportedEvents.filter("message", "subscriber"), numberStrings(0, 20))
				checkUpgrade(t, reportedEvents, "subscriber", tt.subprotocol)
				if got := reportedEvents.expectOne(t, "connected", "subscriber").Headers["version"]; got != version {
					t.Errorf("version is %q, want %q", got, version)
				}
			},
		}
		for name, test := range tests {
			t.Run(tt.client.name+"/"+name, func(t *testing.T) {
				t.Parallel()
				test(t, srv, tt.client, tt.version)
			})
		}
	}
}
