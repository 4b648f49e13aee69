package field_test

import (
	"math/rand/v2"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// forgedValue is the value that the native publisher puts into headers that only the broker may set.
const forgedValue = "forged"

// brokerSetHeaderNames lists the headers that only the broker may set.
var brokerSetHeaderNames = strings.Fields(`message-id subscription ack destination content-length receipt transaction redelivered session server
	heart-beat login passcode x-delivery-count x-seq x-dead-letter-reason x-dead-letter-from x-error x-error-code x-error-text x-executed x-deadline`)

// affectsStorage reports whether JetStream may act on the header when it stores a message. Such a header can make
// JetStream reject the message. The tests expect every message to arrive, so they do not send these headers.
func affectsStorage(name string) bool {
	return strings.HasPrefix(strings.ToLower(name), "nats-") && !slices.Contains([]string{
		"Nats-Sequence", "Nats-Time-Stamp", "Nats-Subject", "Nats-Stream", "Nats-Num-Pending", "Nats-Last-Sequence", "Nats-Pin-Id",
		"Nats-Stomp-Origin", "Nats-Pending-Messages", "Nats-Service-Error-x", "Nats-Last-Consumer",
	}, name)
}

// randomNativeHeaders returns the headers of a hostile native publisher.
func randomNativeHeaders(r *rand.Rand) nats.Header {
	h := nats.Header{}
	for range r.IntN(10) {
		name := brokerSetHeaderNames[r.IntN(len(brokerSetHeaderNames))]
		value := forgedValue
		if r.IntN(2) == 0 {
			name, value = randomNativeHeaderName(r), randomText(r, r.IntN(40))
		}
		if r.IntN(4) == 0 && len(name) > 1 {
			value = []string{"404", "503", "100", "204", "1"}[r.IntN(5)]
			name = []string{"Status", "Description", "Nats-Sequence", "Nats-Pin-Id", "Nats-Num-Pending", "Nats-Time-Stamp", "Nats-Subject"}[r.IntN(7)]
		}
		if !affectsStorage(name) {
			h[name] = append(h[name], strings.NewReplacer("\r", "", "\n", "").Replace(value))
		}
	}
	if r.IntN(2) == 0 {
		h["Stomp-Headers"] = []string{randomPackedHeaders(r)}
	}
	return h
}

// randomNativeHeaderName returns a header name that nats.go accepts.
func randomNativeHeaderName(r *rand.Rand) string {
	name := specialHeaderNames[r.IntN(len(specialHeaderNames))]
	if affectsStorage(name) || r.IntN(2) == 0 {
		return "x-" + strconv.Itoa(r.IntN(1000))
	}
	return name
}

// randomPackedHeaders returns a forged value for Stomp-Headers, the NATS header into which natstomp packs the headers
// that NATS cannot carry. The value contains malformed entries, broker headers, and bytes that would break a frame.
func randomPackedHeaders(r *rand.Rand) string {
	var encodedPairs []string
	for range r.IntN(6) {
		name, value := randomText(r, r.IntN(6))+"\x00", randomText(r, r.IntN(20))+"\x00\n\n\x00ERROR\n"
		switch r.IntN(4) {
		case 0:
			name, value = brokerSetHeaderNames[r.IntN(len(brokerSetHeaderNames))], forgedValue
		case 1:
			name, value = "y"+randomText(r, 3), randomText(r, 10)
		case 2:
			encodedPairs = append(encodedPairs, strings.NewReplacer("\r", "", "\n", "").Replace(randomText(r, 10))+"%zz&=&%")
			continue
		}
		encodedPairs = append(encodedPairs, url.QueryEscape(name)+"="+url.QueryEscape(value))
	}
	return strings.Join(encodedPairs, "&")
}

// nativeDeliveryPath is one route on which a message from a native client reaches a STOMP client.
type nativeDeliveryPath struct {
	name, destination, subject   string
	isBrowse, isRequest, isReply bool
}

// TestNativeHeadersAreHarmless uses a native NATS client to publish hostile headers on every messaging pattern. STOMP
// clients of every version must receive well-formed frames with the original body. No forged value may appear in a
// header that only the broker may set.
func TestNativeHeadersAreHarmless(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t, "--rpc-stomp-responders")
	seed := *headerSeed
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("-seed %d", seed)
	for i, route := range []nativeDeliveryPath{
		{name: "topic", destination: "/topic/native/a", subject: "native.a"},
		{name: "wildcard", destination: "/topic/native/b/*", subject: "native.b.c"},
		{name: "stored topic", destination: "/topic-store/native/a", subject: "stomp.store.native.a"},
		{name: "queue", destination: "/queue/native/a", subject: "stomp.queue.native.a"},
		{name: "browser", destination: "/queue/native/b", subject: "stomp.queue.native.b", isBrowse: true},
		{name: "request", destination: "/query/native/a", subject: "stomp.query.native.a", isRequest: true},
		{name: "reply", destination: "/reply/a", subject: "stomp.command.native.b", isReply: true},
	} {
		for _, version := range stompVersions {
			t.Run(route.name+"/"+version, func(t *testing.T) {
				route.checkDelivery(t, srv, version, rand.New(rand.NewPCG(seed, uint64(i))))
			})
		}
	}
}

func (p nativeDeliveryPath) checkDelivery(t *testing.T, srv *testserver.Server, version string, r *rand.Rand) {
	nc, js := natstest.Connect(t, srv.NATSURL)
	versionToken := "v" + strings.ReplaceAll(version, ".", "")
	destination, subject := p.destination, p.subject
	if !p.isReply {
		destination, subject = strings.Replace(destination, "native", "native/"+versionToken, 1), strings.Replace(subject, "native", "native."+versionToken, 1)
	}
	c := rig.ConnectVersion(t, srv.TCPAddr, version)
	if p.isBrowse {
		c.SendWithReceipt("SEND", "destination", destination) // The first SEND to a queue creates the queue.
		consumer := rig.ConnectVersion(t, srv.TCPAddr, version)
		consumer.SendWithReceipt("SUBSCRIBE", "id", "all", "destination", destination)
		consumeOnlyMessage(t, consumer)
		_ = consumer.Close()
	} else {
		c.SendWithReceipt("SUBSCRIBE", "id", "s", "destination", destination)
	}
	const messageCount = 60
	headers := make([]nats.Header, messageCount)
	for n := range headers {
		headers[n] = randomNativeHeaders(r)
	}
	if p.isReply {
		p.replyWithHeaders(t, nc, c, subject, headers)
	} else {
		for n, h := range headers {
			m := &nats.Msg{Subject: subject, Header: h, Data: []byte(strconv.Itoa(n))}
			if p.isRequest {
				m.Reply = nc.NewInbox()
			}
			var err error
			if p.isBrowse { // A queue browser sees only stored messages, so wait until JetStream has stored the message.
				_, err = js.PublishMsg(t.Context(), m)
			} else {
				err = nc.PublishMsg(m)
			}
			if err != nil {
				t.Fatal(err)
			}
		}
		if err := nc.Flush(); err != nil {
			t.Fatal(err)
		}
	}
	if p.isBrowse {
		c.SendFrame(stompclient.New("SUBSCRIBE", "id", "s", "destination", destination, "browser", "true"))
	}
	receivedBodies := map[string]bool{}
	for range messageCount {
		f := c.ExpectFrame("MESSAGE") // ExpectFrame also fails the test if the frame is malformed.
		n, err := strconv.Atoi(string(f.Body))
		if err != nil || n >= messageCount || receivedBodies[string(f.Body)] {
			t.Fatalf("got %s, want each message once", f)
		}
		receivedBodies[string(f.Body)] = true
		for _, h := range f.Headers {
			if slices.Contains(brokerSetHeaderNames, h.Name) && h.Value == forgedValue {
				t.Errorf("header %s has the forged value: %s", h.Name, f)
			}
		}
		if f.Get("subscription") != "s" || !strings.HasPrefix(f.Get("destination"), "/") {
			t.Errorf("got %s, want its own destination and subscription", f)
		}
	}
	if p.isBrowse {
		// After the last message of the queue, the server sends a browsing client one more MESSAGE, with the header
		// browser:end.
		c.ExpectFrame("MESSAGE")
	}
	c.SendWithReceipt("SEND", "destination", "/topic/barrier/"+versionToken)
}

// consumeOnlyMessage reads the only message of the queue and unsubscribes.
func consumeOnlyMessage(t *testing.T, c *rig.Client) {
	t.Helper()
	c.ExpectFrame("MESSAGE")
	c.SendWithReceipt("UNSUBSCRIBE", "id", "all")
}

// replyWithHeaders sends one request from c for each element of headers, and replies to it from a native client with
// those headers.
func (p nativeDeliveryPath) replyWithHeaders(t *testing.T, nc *nats.Conn, c *rig.Client, subject string, headers []nats.Header) {
	t.Helper()
	sub, err := nc.QueueSubscribeSync(subject, t.Name())
	if err != nil {
		t.Fatal(err)
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	for range headers {
		c.SendFrame(stompclient.New("SEND", "destination", "/command/native/b", "reply-to", "/reply/a"))
	}
	for n, h := range headers {
		m, err := sub.NextMsg(poll.Timeout)
		if err != nil {
			t.Fatal(err)
		}
		if err := m.RespondMsg(&nats.Msg{Header: h, Data: []byte(strconv.Itoa(n))}); err != nil {
			t.Fatal(err)
		}
	}
	if err := sub.Unsubscribe(); err != nil {
		t.Fatal(err)
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
}
