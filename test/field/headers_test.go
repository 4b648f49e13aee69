package field_test

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

var (
	messagesPerPath = flag.Int("headers", 60, "messages per path in TestHeadersSurviveEveryPath, at most 900")
	headerSeed      = flag.Uint64("seed", 0, "seed of the random headers; 0 picks a random seed")
)

// stompVersions lists the STOMP versions of the receivers.
var stompVersions = []string{"1.0", "1.1", "1.2"}

// deliveryPath is one route that a message can take through NATS from a sender to a receiver.
type deliveryPath struct {
	name string
	// connectReceiver connects a receiver with the given STOMP version.
	connectReceiver func(r *headerTest, version string) *rig.Client
	// destinationForVersion returns the destination to which the test sends messages for one receiver. There is one
	// receiver for each STOMP version. If several receivers have the same destination, each of them gets every message.
	destinationForVersion func(version string) string
	// extraSendHeaders holds the extra SEND headers that make a message take this path, as alternating names and
	// values.
	extraSendHeaders []string
	isTransacted     bool // If isTransacted is set, the test sends all messages in one transaction.
}

// sharedDest returns a function for deliveryPath.destinationForVersion that gives all STOMP versions the same
// destination.
func sharedDest(destination string) func(string) string {
	return func(string) string { return destination }
}

// perVersionDest returns a function for deliveryPath.destinationForVersion that appends the STOMP version to
// destination.
func perVersionDest(destination string) func(string) string {
	return func(version string) string { return destination + "/v" + strings.ReplaceAll(version, ".", "") }
}

// newSubscriberFactory returns a function that connects a receiver and subscribes it to destination. headerPairs holds
// extra SUBSCRIBE headers as alternating names and values.
func newSubscriberFactory(destination func(string) string, headerPairs ...string) func(*headerTest, string) *rig.Client {
	return func(r *headerTest, version string) *rig.Client {
		c := rig.ConnectVersion(r.t, r.srv.TCPAddr, version, "client-id", version)
		c.SendWithReceipt("SUBSCRIBE", append([]string{"id", "s", "destination", destination(version)}, headerPairs...)...)
		return c
	}
}

var deliveryPaths = []deliveryPath{
	{name: "topic", destinationForVersion: sharedDest("/topic/props/a"), connectReceiver: newSubscriberFactory(sharedDest("/topic/props/a"))},
	{name: "wildcard", destinationForVersion: sharedDest("/topic/props/b/c"), connectReceiver: newSubscriberFactory(sharedDest("/topic/props/b/*"))},
	{name: "wide wildcard", destinationForVersion: sharedDest("/topic/props/d"), connectReceiver: newSubscriberFactory(sharedDest("/topic/*/d"))},
	{name: "group", destinationForVersion: perVersionDest("/topic/props/g"), connectReceiver: newSubscriberFactory(perVersionDest("/topic/props/g"), "x-group", "g")},
	{name: "stored topic", destinationForVersion: sharedDest("/topic-store/props/a"), connectReceiver: newSubscriberFactory(sharedDest("/topic-store/props/a"))},
	{name: "durable", destinationForVersion: sharedDest("/topic-store/props/b"), connectReceiver: newSubscriberFactory(sharedDest("/topic-store/props/b"), "durable-subscription-name", "d")},
	{name: "topic that is stored", destinationForVersion: sharedDest("/topic/kept/a"), connectReceiver: newSubscriberFactory(sharedDest("/topic/kept/a"))},
	{name: "queue", destinationForVersion: perVersionDest("/queue/props/a"), connectReceiver: newSubscriberFactory(perVersionDest("/queue/props/a"))},
	{name: "queue, delayed", destinationForVersion: perVersionDest("/queue/props/b"), connectReceiver: newSubscriberFactory(perVersionDest("/queue/props/b")), extraSendHeaders: []string{"x-delay", "1"}},
	{name: "queue, with an id", destinationForVersion: perVersionDest("/queue/props/c"), connectReceiver: newSubscriberFactory(perVersionDest("/queue/props/c")), extraSendHeaders: []string{"x-dedup-id", ""}},
	{name: "queue, expiring", destinationForVersion: perVersionDest("/queue/props/d"), connectReceiver: newSubscriberFactory(perVersionDest("/queue/props/d")), extraSendHeaders: []string{"expiration", "600000"}},
	{name: "queue, transaction", destinationForVersion: perVersionDest("/queue/props/e"), connectReceiver: newSubscriberFactory(perVersionDest("/queue/props/e")), isTransacted: true},
	{name: "stored topic, transaction", destinationForVersion: sharedDest("/topic-store/props/c"), connectReceiver: newSubscriberFactory(sharedDest("/topic-store/props/c")), isTransacted: true},
	{name: "topic, transaction", destinationForVersion: sharedDest("/topic/props/t"), connectReceiver: newSubscriberFactory(sharedDest("/topic/props/t")), isTransacted: true},
	{
		name: "browser", destinationForVersion: perVersionDest("/queue/props/f"), extraSendHeaders: []string{"x-delay", "0"},
		connectReceiver: func(r *headerTest, version string) *rig.Client {
			return rig.ConnectVersion(r.t, r.srv.TCPAddr, version)
		},
	},
	{
		name: "query", destinationForVersion: perVersionDest("/query/props/a"), connectReceiver: newSubscriberFactory(perVersionDest("/query/props/a")),
		extraSendHeaders: []string{"reply-to", "/reply/none"},
	},
	{
		name: "command", destinationForVersion: perVersionDest("/command/props/a"), connectReceiver: newSubscriberFactory(perVersionDest("/command/props/a")),
		extraSendHeaders: []string{"reply-to", "/reply/none"},
	},
	{name: "reply to a query", destinationForVersion: perVersionDest("/query/props/b"), connectReceiver: newRequesterFactory("/reply/mine", "/query/props/b")},
	{name: "reply to a temporary queue", destinationForVersion: perVersionDest("/queue/props/r"), connectReceiver: newRequesterFactory("/temp-queue/mine", "/queue/props/r")},
}

// newRequesterFactory returns a function that connects a client and makes it send requests to requestDest. The test
// later replies to these requests and checks the headers of the replies that the client receives.
func newRequesterFactory(replyTo, requestDest string) func(*headerTest, string) *rig.Client {
	return func(r *headerTest, version string) *rig.Client {
		c := rig.ConnectVersion(r.t, r.srv.TCPAddr, version)
		c.SendWithReceipt("SUBSCRIBE", "id", "s", "destination", replyTo)
		destination := perVersionDest(requestDest)(version)
		r.sender.SendWithReceipt("SUBSCRIBE", "id", destination, "destination", destination)
		r.replyAddresses[destination] = nil
		for n := range r.messageCount {
			c.SendFrame(stompclient.New("SEND", "destination", destination, "reply-to", replyTo, "timeout", "30000").WithBody([]byte(strconv.Itoa(n))))
		}
		for range r.messageCount {
			r.replyAddresses[destination] = append(r.replyAddresses[destination], r.sender.ExpectFrame("MESSAGE").Get("reply-to"))
		}
		return c
	}
}

// headerTest sends messages with random headers on one delivery path.
type headerTest struct {
	t            *testing.T
	srv          *testserver.Server
	rng          *rand.Rand
	messageCount int
	sender       *rig.Client
	// replyAddresses maps each request destination to the reply-to headers of its requests, in order of arrival.
	replyAddresses map[string][]string
}

// TestHeadersSurviveEveryPath checks that application headers arrive byte for byte on every messaging pattern (topic,
// queue and so on). A header may be missing only if the receiver's STOMP version cannot represent it.
//
// Some messages carry NATS control headers, such as Nats-Msg-Id. If NATS acted on these headers, messages could be
// lost, so the test also checks that every message arrives exactly once.
func TestHeadersSurviveEveryPath(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t, "--rpc-stomp-responders", "--destinations-stored-topics", "/topic/kept/>", "--limits-durables", "0",
		"--limits-rpc-pending", "1000000")
	seed := *headerSeed
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("-seed %d", seed)
	for i, route := range deliveryPaths {
		t.Run(route.name, func(t *testing.T) {
			ht := &headerTest{
				t: t, srv: srv, rng: rand.New(rand.NewPCG(seed, uint64(i))), messageCount: *messagesPerPath,
				sender: rig.Connect(t, srv.TCPAddr), replyAddresses: map[string][]string{},
			}
			ht.checkDeliveryPath(route)
		})
	}
}

func (ht *headerTest) checkDeliveryPath(route deliveryPath) {
	receivers, versionsByDestination := map[string]*rig.Client{}, map[string][]string{}
	for _, version := range stompVersions {
		receivers[version] = route.connectReceiver(ht, version)
		destination := route.destinationForVersion(version)
		versionsByDestination[destination] = append(versionsByDestination[destination], version)
	}
	if slices.Contains(route.extraSendHeaders, "/reply/none") {
		ht.sender.SendWithReceipt("SUBSCRIBE", "id", "none", "destination", "/reply/none")
	}
	sentHeaders := make([][]stompclient.Header, ht.messageCount)
	for n := range sentHeaders {
		sentHeaders[n] = randomHeaders(ht.rng)
	}
	for destination := range maps.Keys(versionsByDestination) {
		ht.send(route, destination, sentHeaders)
	}
	for version, c := range receivers {
		if route.name == "browser" {
			c.SendFrame(stompclient.New("SUBSCRIBE", "id", "s", "destination", route.destinationForVersion(version), "browser", "true"))
		}
		receivedNumbers := map[int]bool{}
		for range sentHeaders {
			f := c.ExpectFrame("MESSAGE")
			n, err := strconv.Atoi(strings.TrimSuffix(string(f.Body), "\x00end"))
			if err != nil || n >= len(sentHeaders) || receivedNumbers[n] {
				ht.t.Fatalf("%s: got %s, want each message once", version, f)
			}
			receivedNumbers[n] = true
			got, want := applicationHeaders(f), representableHeaders(version, sentHeaders[n])
			for i := 0; i < len(route.extraSendHeaders); i += 2 {
				// The test added route.extraSendHeaders only to choose the delivery path. The server need not forward
				// these headers, so leave them out of the comparison.
				delete(got, route.extraSendHeaders[i])
			}
			if !maps.Equal(got, want) {
				ht.t.Fatalf("%s, message %d: %s", version, n, describeDifference(got, want))
			}
		}
	}
}

// send sends one message to destination for each element of headerLists.
func (ht *headerTest) send(route deliveryPath, destination string, headerLists [][]stompclient.Header) {
	if route.isTransacted {
		ht.sender.SendWithReceipt("BEGIN", "transaction", "t")
	}
	for n, headers := range headerLists {
		f := stompclient.New("SEND", "destination", destination)
		f.Headers = append(f.Headers, headers...)
		for i := 0; i < len(route.extraSendHeaders); i += 2 {
			value := route.extraSendHeaders[i+1]
			if route.extraSendHeaders[i] == "x-dedup-id" {
				value = destination + strconv.Itoa(n)
			}
			f.Headers = append(f.Headers, stompclient.Header{Name: route.extraSendHeaders[i], Value: value})
		}
		if addresses, isReply := ht.replyAddresses[destination]; isReply {
			f.Headers[0].Value = addresses[n]
		}
		if route.isTransacted {
			f.Headers = append(f.Headers, stompclient.Header{Name: "transaction", Value: "t"})
		}
		ht.sender.SendFrame(f.WithBody([]byte(strconv.Itoa(n) + "\x00end")))
	}
	if route.isTransacted {
		ht.sender.SendWithReceipt("COMMIT", "transaction", "t")
	}
	ht.sender.SendWithReceipt("SEND", "destination", "/topic/barrier")
}

// describeDifference describes the first header that differs between got and want.
func describeDifference(got, want map[string]string) string {
	for _, name := range slices.Sorted(maps.Keys(want)) {
		if value, found := got[name]; !found || value != want[name] {
			return fmt.Sprintf("header %q: got %q (%t), want %q", name, value, found, want[name])
		}
	}
	for _, name := range slices.Sorted(maps.Keys(got)) {
		if _, wasSent := want[name]; !wasSent {
			return fmt.Sprintf("header %q, which was not sent: %q", name, got[name])
		}
	}
	return ""
}

// protocolHeaders lists the headers that the broker sets or interprets.
var protocolHeaders = []string{
	"subscription", "message-id", "destination", "content-length", "x-seq", "timestamp", "x-delivery-count", "redelivered",
	"reply-to", "x-deadline", "expires", "x-executed",
}

// applicationHeaders returns the headers of a MESSAGE without the protocol headers.
func applicationHeaders(f stompclient.Frame) map[string]string {
	got := map[string]string{}
	for _, h := range f.Headers {
		if !slices.Contains(protocolHeaders, h.Name) {
			got[h.Name] = h.Value
		}
	}
	return got
}

// representableHeaders returns the headers that the given STOMP version can represent. If a name is repeated, only its
// first occurrence counts.
func representableHeaders(version string, headers []stompclient.Header) map[string]string {
	want := map[string]string{}
	seenNames := map[string]bool{}
	for _, h := range headers {
		if seenNames[h.Name] {
			continue
		}
		seenNames[h.Name] = true
		switch text := h.Name + h.Value; {
		case version != "1.2" && strings.Contains(text, "\r"):
		case version == "1.0" && (strings.Contains(text, "\n") || strings.Contains(h.Name, ":")):
		default:
			want[h.Name] = h.Value
		}
	}
	return want
}

// randomHeaders returns up to 11 random headers. Some names are repeated.
func randomHeaders(r *rand.Rand) []stompclient.Header {
	var headers []stompclient.Header
	for range r.IntN(12) {
		h := stompclient.Header{Name: randomName(r), Value: randomValue(r)}
		if len(headers) > 0 && r.IntN(8) == 0 {
			h.Name = headers[r.IntN(len(headers))].Name
		}
		headers = append(headers, h)
	}
	return headers
}

// specialHeaderNames lists header names that the server might wrongly interpret instead of passing them on. Most have a
// meaning in NATS, in HTTP or in other brokers. Others differ from natstomp's own headers only in letter case.
var specialHeaderNames = strings.Fields(`Nats-Rollup Nats-Msg-Id Nats-TTL Nats-Expected-Stream Nats-Expected-Last-Sequence Nats-Expected-Last-Msg-Id
	Nats-Expected-Last-Subject-Sequence Nats-Schedule Nats-Schedule-Target Nats-Batch-Id Nats-Batch-Sequence Nats-Batch-Commit Nats-Incr
	Nats-Marker-Reason Nats-Service-Error Nats-Service-Error-Code Nats-Sequence Nats-Time-Stamp Nats-Subject Nats-Stream Nats-Num-Pending
	Nats-Pin-Id Nats-Stomp-Origin Nats-Request-Info Nats-Trace-Dest Nats- Stomp-Headers Status Description traceparent tracestate
	content-type content-encoding Content-Length Destination Message-Id SUBSCRIPTION Receipt Redelivered X-Seq X-Error X-Delay Expires
	Transaction X-Dedup-Id JMSXGroupSeq JMSType persistent priority type correlation-id Reply-To Host Timeout a b`)

func randomName(r *rand.Rand) string {
	switch r.IntN(6) {
	case 0:
		return specialHeaderNames[r.IntN(len(specialHeaderNames))]
	case 1: // Change the case of random letters.
		mixedCase := []byte(specialHeaderNames[r.IntN(len(specialHeaderNames))])
		name := string(mixedCase)
		for i, c := range mixedCase {
			if r.IntN(2) == 0 && (c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z') {
				mixedCase[i] = c ^ 0x20
			}
		}
		if slices.Contains(reservedHeaderNames, string(mixedCase)) {
			return name
		}
		return string(mixedCase)
	default:
		return "x" + randomText(r, 1+r.IntN(12))
	}
}

// reservedHeaderNames lists names that an application cannot use for its own data.
var reservedHeaderNames = []string{
	"content-length", "destination", "message-id", "subscription", "receipt", "redelivered", "x-seq", "x-error", "x-delay", "expires",
	"transaction", "x-dedup-id", "correlation-id", "reply-to", "timeout",
}

func randomValue(r *rand.Rand) string {
	switch r.IntN(8) {
	case 0:
		return ""
	case 1: // Return a value that NATS could interpret, such as a status code or a duration.
		natsControlValues := []string{"100", "204", "404", "409", "423", "503", "all", "sub", "1s", "1", "@at 2020-01-01T00:00:00Z", "0", "-1", "STORE"}
		return natsControlValues[r.IntN(len(natsControlValues))]
	case 2:
		return randomText(r, 200+r.IntN(2000))
	case 3:
		whitespace := []string{" ", "\t", "\r", "\n", "\r\n", "\r\n\r\n", "  "}
		return whitespace[r.IntN(len(whitespace))] + randomText(r, r.IntN(10)) + whitespace[r.IntN(len(whitespace))]
	default:
		return randomText(r, 1+r.IntN(30))
	}
}

// randomText returns n random characters other than NUL: ASCII letters, control characters, characters that are special
// in some encoding, other Unicode characters, and bytes that are not valid UTF-8.
func randomText(r *rand.Rand, n int) string {
	var b strings.Builder
	for range n {
		switch r.IntN(8) {
		case 0:
			b.WriteByte(byte(1 + r.IntN(31)))
		case 1:
			b.WriteString(string(":\\%+&=;, \"'\r\n/"[r.IntN(14)]))
		case 2:
			b.WriteRune(rune(0x80 + r.IntN(0x2000)))
		case 3:
			b.WriteRune(rune(0x10000 + r.IntN(0x1000)))
		case 4:
			b.WriteByte(byte(0x7f + r.IntN(0x81)))
		default:
			b.WriteByte(byte('a' + r.IntN(26)))
		}
	}
	return b.String()
}
