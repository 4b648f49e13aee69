package message_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// natsLoopback sends messages through a real NATS server and receives them again.
type natsLoopback struct {
	t   *testing.T
	nc  *nats.Conn
	sub *nats.Subscription
}

func newNATSLoopback(t *testing.T) *natsLoopback {
	t.Helper()
	srv := natstest.Start(t, &server.Options{DontListen: true, MaxPayload: 2 << 20})
	lb := &natsLoopback{t: t}
	lb.nc, _ = natstest.Connect(t, "", nats.InProcessServer(srv))
	var err error
	if lb.sub, err = lb.nc.SubscribeSync("x"); err != nil {
		t.Fatal(err)
	}
	return lb
}

// roundTrip publishes the headers and body as a SEND would, and returns the MESSAGE frame that a client of version v
// decodes.
func (lb *natsLoopback) roundTrip(v frame.Version, body []byte, headers ...frame.Header) frame.Frame {
	lb.t.Helper()
	return lb.roundTripMsg(v, &nats.Msg{Subject: "x", Header: message.ToNATSHeader(headers), Data: body})
}

func (lb *natsLoopback) roundTripMsg(v frame.Version, m *nats.Msg) frame.Frame {
	lb.t.Helper()
	err := lb.nc.PublishMsg(m)
	if err == nil {
		m, err = lb.sub.NextMsg(poll.Timeout)
	}
	if err != nil {
		lb.t.Fatal(err)
	}
	encoded := message.AppendFrameTail([]byte("MESSAGE\n"), &message.DeliveryOptions{Version: v}, "/topic/x", m, &message.Metadata{Timestamp: 7})
	d := frame.NewDecoder(bytes.NewReader(encoded), frame.Limits{})
	d.SetVersion(v)
	var f frame.Frame
	if err := d.Decode(&f); err != nil {
		lb.t.Fatalf("%q: %v", encoded, err)
	}
	return f.Clone()
}

func header(name, value string) frame.Header {
	return frame.Header{Name: []byte(name), Value: []byte(value)}
}

// TestEveryHeaderSurvives checks with random headers that the conversion from STOMP to NATS and back changes none of
// them.
func TestEveryHeaderSurvives(t *testing.T) {
	t.Parallel()
	lb := newNATSLoopback(t)
	r := rand.New(rand.NewPCG(1, 2))
	names := []string{"a", "A", "x-y", "ü ö", "nats-ttl", "Nats-Rollup", "NATS-Msg-Id", "stomp-headers", "Stomp-Headers", "with:colon", "with space", "tab\t", "cr\rlf\n", "%41", "content-type", "expires", "timestamp", "priority", "traceparent"}
	valueFragments := []string{"", "x", " ", "\t", "\r", "\n", ":", "\\", "ü", "%", "+", "&", "=", "\x01", "\x7f", "\xff"}
	for range 300 {
		want := map[string]string{}
		var headers []frame.Header
		for range r.IntN(8) {
			name := names[r.IntN(len(names))]
			var value strings.Builder
			for range r.IntN(6) {
				value.WriteString(valueFragments[r.IntN(len(valueFragments))])
			}
			headers = append(headers, header(name, value.String()))
			if _, repeated := want[name]; !repeated {
				want[name] = value.String()
			}
		}
		if _, ok := want["timestamp"]; !ok {
			want["timestamp"] = "7"
		}
		f := lb.roundTrip(frame.V12, []byte("body"), headers...)
		got := map[string]string{}
		for _, h := range f.Headers {
			if name := string(h.Name); name != "destination" && name != "content-length" {
				got[name] = string(h.Value)
			}
		}
		if fmt.Sprint(got) != fmt.Sprint(want) {
			t.Fatalf("sent %q\ngot  %q", want, got)
		}
	}
}

func TestBrokerHeadersCannotBeForged(t *testing.T) {
	t.Parallel()
	lb := newNATSLoopback(t)
	brokerHeaders := []string{
		"message-id", "subscription", "ack", "destination", "content-length", "receipt", "transaction", "redelivered",
		"session", "server", "heart-beat", "login", "passcode", "x-delivery-count", "x-seq", "x-dead-letter-reason",
		"x-error", "x-error-code", "x-executed", "x-deadline", "x-stream-offset", "JMSXUserID", "_AMQ_VALIDATED_USER",
		message.SenderConnHeader,
	}
	var headers []frame.Header
	for _, name := range brokerHeaders {
		headers = append(headers, header(name, "forged"))
	}
	nativeMsg := nats.NewMsg("x")
	formEncodedHeaders := ""
	for _, name := range brokerHeaders {
		nativeMsg.Header[name] = []string{"forged"}
		formEncodedHeaders += "&" + name + "=forged"
	}
	nativeMsg.Header["Stomp-Headers"] = []string{formEncodedHeaders + "&ok=1&bad%zz=2&nul=%00&%00=x"}
	nativeMsg.Header["Nats-Expected-Stream"] = []string{"S"}
	for _, f := range []frame.Frame{lb.roundTrip(frame.V12, nil, headers...), lb.roundTripMsg(frame.V12, nativeMsg)} {
		for _, h := range f.Headers {
			name := string(h.Name)
			if string(h.Value) == "forged" || strings.HasPrefix(name, "Nats-") || strings.HasPrefix(name, "bad") || name == "nul" {
				t.Errorf("header %s:%s reached the client", name, h.Value)
			}
		}
	}
}

func TestUnrepresentableHeadersAreLeftOut(t *testing.T) {
	t.Parallel()
	lb := newNATSLoopback(t)
	tests := []struct {
		version frame.Version
		want    string
	}{
		{frame.V10, "plain"},
		{frame.V11, "plain lf co:lon"},
		{frame.V12, "plain lf cr co:lon"},
	}
	for _, tt := range tests {
		f := lb.roundTrip(tt.version, nil, header("plain", "a"), header("lf", "a\nb"), header("cr", "a\rb"), header("co:lon", "v"))
		var got []string
		for _, name := range []string{"plain", "lf", "cr", "co:lon"} {
			if _, ok := f.Lookup(name); ok {
				got = append(got, name)
			}
		}
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s: got %q, want %q", tt.version, got, tt.want)
		}
	}
}

func TestNoHeaderBlockWithoutHeaders(t *testing.T) {
	if got := message.ToNATSHeader([]frame.Header{header("receipt", "1"), header("content-length", "1")}); got != nil {
		t.Errorf("got headers %v", got)
	}
}

func TestBinaryBodiesSurvive(t *testing.T) {
	t.Parallel()
	lb := newNATSLoopback(t)
	allBytes := make([]byte, 256)
	for i := range allBytes {
		allBytes[i] = byte(i)
	}
	for _, body := range [][]byte{{}, allBytes, bytes.Repeat(allBytes, 4_096)} {
		if got := lb.roundTrip(frame.V12, body).Body; !bytes.Equal(got, body) {
			t.Errorf("sent %d bytes, got %d bytes with different content", len(body), len(got))
		}
	}
}

// TestParseAckSubject checks that ParseAckSubject agrees with the parser of nats.go and does not allocate.
func TestParseAckSubject(t *testing.T) {
	for _, tt := range []struct {
		reply string
		ok    bool
	}{
		{"$JS.ACK.S.c.1.2.3.1700000000123456789.4", true},
		{"$JS.ACK.STREAM.d_0123.18446744073709551615.22.33.1700000000000000000.0", true},
		{"$JS.ACK._.hash.S.c.1.2.3.1700000000123456789.4", true},
		{"$JS.ACK.domain.hash.S.c.7.8.9.1700000000123456789.10.random", true},
		{"", false},
		{"_INBOX.x.y", false},
		{"$JS.ACK.", false},
		{"$JS.ACK.S.c.1.2.3.4", false},
		{"$JS.ACK.h.S.c.1.2.3.4.5", false},
		{"$JS.FC.S.c.1.2.3.1700000000123456789.4", false},
	} {
		info, ok := message.ParseAckSubject(tt.reply)
		if ok != tt.ok {
			t.Errorf("%q: got %v, want %v", tt.reply, ok, tt.ok)
		}
		meta, err := (&nats.Msg{Reply: tt.reply, Sub: &nats.Subscription{}}).Metadata()
		if err != nil && tt.ok {
			t.Fatalf("%q: %v", tt.reply, err)
		}
		if !ok {
			continue
		}
		got := nats.MsgMetadata{
			Sequence:     nats.SequencePair{Consumer: info.ConsumerSequence, Stream: info.Sequence},
			NumDelivered: info.DeliveryCount, NumPending: info.NumPending, Timestamp: info.StoredAt, Consumer: info.Consumer,
		}
		want := *meta
		want.Stream, want.Domain = "", ""
		if got != want {
			t.Errorf("%q: got %+v, want %+v", tt.reply, got, want)
		}
	}
	if got := testing.AllocsPerRun(100, func() { message.ParseAckSubject("$JS.ACK.S.c.1.2.3.1700000000123456789.4") }); got > 0 {
		t.Errorf("got %v allocations, want 0", got)
	}
}
