package gateway_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/gateway"
	"github.com/natstomp/natstomp/router"
)

const maxPayload = 1_000

// parseAll describes the operations in r, followed by the final error. It checks their conversion to headers.
func parseAll(t *testing.T, r io.Reader) (results []string) {
	decoder := frame.NewDecoder(r, frame.Limits{})
	for {
		var op gateway.Operation
		err := decoder.Scan(func(input []byte) (size int, err error) {
			if size, err = op.Parse(input, maxPayload); len(results) == 0 {
				size, err = op.ParseConnect(input, maxPayload)
			}
			if size > 4096+maxPayload+2 {
				t.Fatalf("the parser asks for %d bytes", size)
			}
			return size, err
		})
		if err != nil {
			e := clienterr.From(err)
			isEOF := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
			if !isEOF && clienterr.IsInternal(e) || strings.Count(gateway.FinalError(e, true), "\n") != 1 {
				t.Fatalf("invalid error %q", err)
			}
			return append(results, err.Error())
		}
		results = append(results, fmt.Sprint(op))
		var f frame.Frame
		_, f.Headers, _ = gateway.ParseOptions(op.Body, true, 100)
		f.Headers, _ = gateway.AppendMessageHeaders(f.Headers, op.Header, frame.Limits{})
		f.Headers, _ = gateway.AppendGroupHeaders(f.Headers, string(op.Group), false, 0)
		_ = gateway.ApplyJetStreamOptions(&f)
		_ = gateway.ParseAck(&f, append([]byte(gateway.AckPrefix), op.Subject...), op.Body)
		for _, h := range f.Headers {
			if !frame.Representable(frame.V12, h.Name, h.Value) || string(h.Name) == "destination" || string(h.Name) == "receipt" {
				t.Fatalf("the client has set the header %q", h)
			}
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, seed := range []string{
		"PING\r\n\r\npong\nUNSUB 1 2\r\n", "PUB a b 7\r\n-NAK 5s\r\n", "SUB a.* selector=%00&b=c 1\r\nSUB a selector=&destination=b 2\r\n", "PUB a 99999999999999999999\r\n",
		"HPUB a 24 25\r\nNATS/1.0 503\r\n\x00a: bc\r\n\r\nx\r\n", "HPUB a 22 22\r\nNATS/1.0\r\nreceipt:\r\n\r\n\r\n",
	} {
		f.Add([]byte("\r\n" + `CONNECT {"user":"a:b"}` + "\r\n" + seed))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		whole, pieces := parseAll(t, bytes.NewReader(input)), parseAll(t, iotest.OneByteReader(bytes.NewReader(input)))
		if !slices.Equal(whole, pieces) {
			t.Fatalf("got %q in one read, and %q byte by byte", whole, pieces)
		}
	})
}

var defaultRouter, _ = router.New(config.DefaultDestinations())

var encoder = gateway.Encoder{Options: &gateway.Options{AcceptsHeaders: true}, Subjects: &router.GatewaySubjects{Router: defaultRouter}, ID: "7"}

// FuzzEncode checks that no sender can break the stream of a subscriber.
func FuzzEncode(f *testing.F) {
	f.Add("a b..c", "reply-to", "/reply/a 1\r\nPING", "\r\n", false)
	f.Add("a", "a\r\n\r\nb", "", "", false)
	f.Add("a", "timestamp", "1 2", "", true)
	f.Fuzz(func(t *testing.T, topic, name, value, body string, needsAck bool) {
		if strings.Contains(topic, "\x00") || name == "destination" || strings.HasPrefix(name, "Nats-Stomp-") {
			return // Package message never encodes these.
		}
		tail := frame.AppendHeader(frame.AppendHeader(nil, frame.V12, "destination", "/topic/"+topic), frame.V12, name, value)
		head, gotBody, _ := encoder.AppendHead(nil, frame.AppendBody(tail, []byte(body)), map[bool]string{true: "A-1-"}[needsAck], 1)
		line, header, _ := strings.Cut(string(head), "\r\n")
		fields, sizes := strings.Split(line, " "), []string{strconv.Itoa(len(header) + len(body))}
		if header != "" {
			sizes = slices.Insert(sizes, 0, strconv.Itoa(len(header)))
			if h, err := nats.DecodeHeadersMsg([]byte(header)); err != nil || len(h) != 1 {
				t.Fatalf("invalid headers in %q: %v", head, err)
			}
		}
		n := len(fields) - len(sizes)
		if strings.ContainsAny(line, "\t\r\n") || n > 4 || fields[2] != "7" || !slices.Equal(fields[n:], sizes) || string(gotBody) != body {
			t.Fatalf("invalid message %q with the body %q", head, gotBody)
		}
	})
}

func TestMessagesDoNotAllocate(t *testing.T) {
	var op gateway.Operation
	input, buf := []byte("PUB a.b 2\r\nhi\r\n"), make([]byte, 0, 1_000)
	tail := frame.AppendBody([]byte("destination:/queue/a.b\nx-delivery-count:1\nx-seq:2\ntimestamp:3\n"), []byte("hi"))
	if n := testing.AllocsPerRun(10, func() {
		_, _ = op.Parse(input, maxPayload)
		encoder.AppendHead(buf, tail, "A-1-", 1)
	}); n > 0 {
		t.Errorf("got %v allocations", n)
	}
}
