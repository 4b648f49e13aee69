package interop_test

import (
	"bytes"
	"crypto/sha256"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// connectVariants lists the ways to connect that are tested for each library. The libraries limit the choice:
//   - go-stomp always sends the host header. stomp.py always sends it on 1.2, and by default omits it on 1.0 and 1.1.
//   - stomp.py cannot offer several versions at once. It sends CONNECT on 1.0, and otherwise defaults to STOMP.
//   - The JavaScript clients only send CONNECT, and @stomp/stompjs omits the host header by default.
var connectVariants = map[string][]connectVariant{
	"stomppy": {
		{Name: "1.0", Version: "1.0"},
		{Name: "1.0 login", Version: "1.0", Login: "ann", Passcode: "secret"},
		{Name: "1.1 STOMP without host", Version: "1.1"},
		{Name: "1.1 CONNECT", Version: "1.1", Command: "CONNECT", VirtualHost: "elsewhere.test"},
		{Name: "1.2 STOMP", Version: "1.2"},
		{Name: "1.2 CONNECT login", Version: "1.2", Command: "CONNECT", Login: "ann b.", Passcode: "sec:ret\\x", VirtualHost: "/"},
	},
	"gostomp": {
		{Name: "1.0", Version: "1.0"},
		{Name: "1.0 login", Version: "1.0", Login: "ann", Passcode: "secret"},
		{Name: "1.1", Version: "1.1", VirtualHost: "elsewhere.test"},
		{Name: "1.1 STOMP", Version: "1.1", Command: "STOMP"},
		{Name: "1.2 all versions offered"},
		{Name: "1.2 STOMP login", Version: "1.2", Command: "STOMP", Login: "ann b.", Passcode: "secret", VirtualHost: "/"},
	},
	"stompit":  javascriptConnectVariants,
	"stompjs":  javascriptConnectVariants,
	"chromium": javascriptConnectVariants,
}

var javascriptConnectVariants = []connectVariant{
	{Name: "1.0", Version: "1.0"},
	{Name: "1.0 login", Version: "1.0", Login: "ann", Passcode: "secret"},
	{Name: "1.1 without host", Version: "1.1"},
	{Name: "1.1 with host", Version: "1.1", VirtualHost: "elsewhere.test"},
	{Name: "1.2 without host, all versions offered"},
	{Name: "1.2 login", Version: "1.2", Login: "ann b.", Passcode: "sec:ret\\x", VirtualHost: "/"},
}

// defaultHeartBeats maps each client library to the heart-beat header that it must receive in CONNECTED. The values are
// the same as those that the libraries request by default.
var defaultHeartBeats = map[string]string{
	"stomppy": "0,0", "gostomp": "60000,60000", "stompit": "10000,10000", "stompjs": "10000,10000", "chromium": "10000,10000",
}

// TestConnect checks the headers of the CONNECTED frame for every library and connect variant.
func TestConnect(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	anonymousSessionPattern := regexp.MustCompile(`^stomp-[0-9a-f]{32}$`)
	for _, c := range allClients {
		t.Run(c.String(), func(t *testing.T) {
			t.Parallel()
			variants := connectVariants[c.String()]
			reportedEvents := c.start(t, srv, "connect", scenarioOptions{ConnectVariants: variants}).waitUntilFinished(t)
			for _, v := range variants {
				headers := reportedEvents.expectOne(t, "connected", v.Name).Headers
				version := v.Name[:3]
				if got := headers["version"]; got != version {
					t.Errorf("%s: version is %q, want %q", v.Name, got, version)
				}
				if got := headers["server"]; !strings.HasPrefix(got, "natstomp/") {
					t.Errorf("%s: server is %q, want natstomp/...", v.Name, got)
				}
				if got := headers["durability"]; got != "os" && got != "memory" { // See natstest.StoreDir.
					t.Errorf("%s: durability is %q, want os or memory", v.Name, got)
				}
				if got, want := headers["x-max-body"], strconv.Itoa(4<<20); got != want {
					t.Errorf("%s: x-max-body is %q, want %q", v.Name, got, want)
				}
				heartBeat, found := headers["heart-beat"]
				if version == "1.0" && found {
					t.Errorf("%s: heart-beat %q offered, 1.0 has none", v.Name, heartBeat)
				} else if want := defaultHeartBeats[c.String()]; version != "1.0" && heartBeat != want {
					t.Errorf("%s: heart-beat is %q, want %q", v.Name, heartBeat, want)
				}
				sessionID := headers["session"]
				switch v.Login {
				case "":
					if !anonymousSessionPattern.MatchString(sessionID) {
						t.Errorf("%s: session is %q, want stomp-<32 hex>", v.Name, sessionID)
					}
				case "ann b.":
					if sessionID != "ann_b_" {
						t.Errorf("%s: session is %q, want ann_b_", v.Name, sessionID)
					}
				default:
					if sessionID != v.Login {
						t.Errorf("%s: session is %q, want %q", v.Name, sessionID, v.Login)
					}
				}
				reportedEvents.expectOne(t, "disconnected", v.Name)
				if slices.Contains(webSocketClients, c) {
					checkUpgrade(t, reportedEvents, v.Name, "v"+strings.Replace(version, ".", "", 1)+".stomp")
				}
			}
			if errs := reportedEvents.filter("error", ""); len(errs) > 0 {
				t.Errorf("ERRORs came:\n%s", errs)
			}
		})
	}
}

// TestFanOut checks that subscribers of every STOMP version receive all messages of a topic in order.
func TestFanOut(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	const messageCount = 1000
	for _, c := range allClients {
		t.Run(c.String(), func(t *testing.T) {
			t.Parallel()
			ch := uniqueChannel(t)
			reportedEvents := c.start(t, srv, "fan_out", scenarioOptions{Channel: ch, MessageCount: messageCount}).waitUntilFinished(t)
			for _, version := range stompVersions {
				messages := reportedEvents.filter("message", "sub-"+version)
				checkBodies(t, messages, numberStrings(0, messageCount))
				for _, m := range messages {
					if got, want := m.Headers["destination"], "/topic/"+ch; got != want {
						t.Fatalf("destination is %q, want %q", got, want)
					}
					if got, found := m.Headers["ack"]; found {
						t.Fatalf("an ack header %q on ack:auto", got)
					}
					if got, want := m.Headers["content-length"], strconv.Itoa(len(m.Body)); got != want {
						t.Fatalf("content-length is %q, want %q", got, want)
					}
				}
			}
		})
	}
}

// checkBodies checks that the messages have exactly the wanted bodies, in order.
func checkBodies(t *testing.T, messages eventList, want []string) {
	t.Helper()
	got := messages.bodies()
	if slices.Equal(got, want) {
		return
	}
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			t.Errorf("message %d is %q, want %q; got %d, want %d messages:\n%s",
				i, got[i], want[i], len(got), len(want), messages)
			return
		}
	}
	t.Errorf("got %d messages, want %d: %.200q, want %.200q", len(got), len(want), got, want)
}

// TestBodies checks that binary, empty and large bodies arrive unchanged.
func TestBodies(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	forEachClient(t, stompVersions, func(t *testing.T, c clientLibrary, version string) { testBodies(t, srv, c, version) })
}

// TestFragments checks that clients reassemble a message that the server splits into several WebSocket frames, even if
// a split falls inside a multi-byte character.
func TestFragments(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t, "--listeners-ws-max-frame", "128B")
	forEachGivenClient(t, webSocketClients, []string{"1.2"}, func(t *testing.T, c clientLibrary, version string) { testBodies(t, srv, c, version) })
}

// testBodies sends various bodies to a topic and a queue and checks that they arrive unchanged.
func testBodies(t *testing.T, srv *testserver.Server, c clientLibrary, version string) {
	t.Helper()
	allBytes := make([]byte, 256)
	for i := range allBytes {
		allBytes[i] = byte(i)
	}
	largeBody := bytes.Repeat([]byte("\x00\n\r\x00MESSAGE\n\n\xff\xfe:\\c"), 1<<20/16)[:1<<20]
	bodies := [][]byte{allBytes, {}, largeBody, []byte("\x00"), []byte("\n"), []byte("h\u00e9llo \u4e16\u754c")}
	ch := uniqueChannel(t)
	reportedEvents := c.start(t, srv, "bodies", scenarioOptions{Version: version, Channel: ch, Bodies: bodies}).waitUntilFinished(t)
	for _, prefix := range []string{"/topic/", "/queue/"} {
		var got [][]byte
		for _, m := range reportedEvents.filter("message", "") {
			if m.Headers["destination"] != prefix+ch {
				continue
			}
			got = append(got, m.Body)
			if length := m.Headers["content-length"]; length != strconv.Itoa(len(m.Body)) {
				t.Errorf("content-length is %q for a body of %d", length, len(m.Body))
			}
			if contentType := m.Headers["content-type"]; contentType != "application/octet-stream" {
				t.Errorf("content-type is %q, want application/octet-stream", contentType)
			}
		}
		if len(got) != len(bodies) {
			t.Fatalf("%d messages on %s, want %d", len(got), prefix+ch, len(bodies))
		}
		for i, want := range bodies {
			if !bytes.Equal(got[i], want) {
				t.Errorf("%s body %d: %d bytes with SHA-256 %x, want %d with %x",
					prefix, i, len(got[i]), sha256.Sum256(got[i]), len(want), sha256.Sum256(want))
			}
		}
	}
}

// TestReceipts checks that a client receives every receipt that it requests, in order.
func TestReceipts(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	forEachClient(t, stompVersions, func(t *testing.T, c clientLibrary, version string) {
		reportedEvents := c.start(t, srv, "receipts", scenarioOptions{Version: version, Channel: uniqueChannel(t)}).waitUntilFinished(t)
		var requestedReceipts, got []string
		for _, e := range reportedEvents.filter("asked", "client") {
			requestedReceipts = append(requestedReceipts, e.Text)
		}
		for _, e := range reportedEvents.filter("receipt", "client") {
			got = append(got, e.Headers["receipt-id"])
		}
		if len(requestedReceipts) < 11 {
			t.Fatalf("only %d receipts asked for: %q", len(requestedReceipts), requestedReceipts)
		}
		if !slices.Equal(got, requestedReceipts) {
			t.Errorf("receipts are\n%q, want, in this order,\n%q", got, requestedReceipts)
		}
		reportedEvents.expectOne(t, "disconnected", "client")
	})
}

// TestSubscriptionActiveAfterReceipt checks that a subscription receives a message that is published right after the
// SUBSCRIBE was confirmed.
func TestSubscriptionActiveAfterReceipt(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	const messageCount = 50
	forEachClient(t, []string{"1.2"}, func(t *testing.T, c clientLibrary, version string) {
		reportedEvents := c.start(t, srv, "publish_after_subscribe", scenarioOptions{Version: version, Channel: uniqueChannel(t), MessageCount: messageCount}).waitUntilFinished(t)
		checkBodies(t, reportedEvents.filter("message", "subscriber"), numberStrings(0, messageCount))
	})
}

// TestHeartBeat checks that an idle connection stays open, and exchanges heart-beats in both directions except on 1.0.
func TestHeartBeat(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t, "--limits-heartbeat", "4s")
	const idleMS = 10_000 // The server closes a silent connection after two intervals.
	sessionsByName := make(map[string]*scenarioSession)
	for _, c := range allClients {
		for _, version := range versionsToRun(c, stompVersions) {
			name := c.String() + "/" + version
			sessionsByName[name] = c.start(t, srv, "heart_beat",
				scenarioOptions{Version: version, Channel: uniqueChannel(t, name), IdleMS: idleMS, HeartBeatMS: 4000})
		}
	}
	for name, s := range sessionsByName {
		t.Run(name, func(t *testing.T) {
			reportedEvents := s.waitUntilFinished(t)
			heartBeatHeader, found := reportedEvents.expectOne(t, "connected", "client").Headers["heart-beat"]
			heartBeatCounts := reportedEvents.expectOne(t, "idled", "client").Headers
			receivedBeats, receivedParseErr := strconv.Atoi(heartBeatCounts["in"])
			sentBeats, sentParseErr := strconv.Atoi(heartBeatCounts["out"])
			if receivedParseErr != nil || sentParseErr != nil {
				t.Fatalf("no counts: %v", heartBeatCounts)
			}
			if strings.HasSuffix(name, "1.0") {
				if found || receivedBeats != 0 {
					t.Errorf("heart-beat %q and %d beats on 1.0, want none", heartBeatHeader, receivedBeats)
				}
			} else {
				if heartBeatHeader != "4000,4000" {
					t.Errorf("heart-beat is %q, want 4000,4000", heartBeatHeader)
				}
				if receivedBeats == 0 || sentBeats == 0 {
					t.Errorf("%d beats from the server and %d from the client, want both", receivedBeats, sentBeats)
				}
			}
			checkBodies(t, reportedEvents.filter("message", "client"), []string{"still here"})
		})
	}
}

// TestNoHeartBeat checks that the server offers no heart-beats to a client that disables them, and that this client can
// stay idle. This is a regression test: go-stomp, the library that Telegraf uses, used to close such idle connections.
// Set NATSTOMP_IDLE (for example to 60s) for a longer idle period.
func TestNoHeartBeat(t *testing.T) {
	t.Parallel()
	idleDuration := 3 * time.Second
	if text := os.Getenv("NATSTOMP_IDLE"); text != "" {
		var err error
		if idleDuration, err = time.ParseDuration(text); err != nil {
			t.Fatal(err)
		}
	}
	srv := testserver.Start(t, "--limits-heartbeat", "200ms")
	for _, c := range allClients {
		t.Run(c.String(), func(t *testing.T) {
			t.Parallel()
			idleSession := c.start(t, srv, "heart_beat", scenarioOptions{Version: "1.2", Channel: uniqueChannel(t), IdleMS: int(idleDuration.Milliseconds())})
			select {
			case <-idleSession.done:
			case <-time.After(idleDuration):
			}
			reportedEvents := idleSession.waitUntilFinished(t)
			if got := reportedEvents.expectOne(t, "connected", "client").Headers["heart-beat"]; got != "0,0" {
				t.Errorf("heart-beat is %q, want 0,0", got)
			}
			if heartBeatCounts := reportedEvents.expectOne(t, "idled", "client").Headers; heartBeatCounts["in"] != "0" || heartBeatCounts["out"] != "0" {
				t.Errorf("%s beats from the server and %s from the client, want none", heartBeatCounts["in"], heartBeatCounts["out"])
			}
			checkBodies(t, reportedEvents.filter("message", "client"), []string{"still here"})
		})
	}
}
