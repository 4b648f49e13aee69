package operate_test

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"go.opentelemetry.io/otel/attribute"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// traceparent returns the W3C traceparent header of a sampled span whose trace id and span id are both n.
func traceparent(n int) string { return fmt.Sprintf("00-%032x-%016x-01", n, n) }

// tracedNodes is a pair of in-process nodes that record their spans in memory.
type tracedNodes struct {
	firstNode, secondNode *rig.Server
	natsURL               string
	spans                 *tracetest.InMemoryExporter
}

func startTracedNodes(t *testing.T) *tracedNodes {
	t.Helper()
	n := &tracedNodes{spans: tracetest.NewInMemoryExporter()}
	tracing := connector.Tracing{Provider: sdktrace.NewTracerProvider(sdktrace.WithSyncer(n.spans))}
	n.firstNode = rig.Start(t, func(c *connector.Config) {
		c.Tracing, c.NATS.Embedded.Listen, c.NATS.Embedded.StoreDir = tracing, "127.0.0.1:0", natstest.StoreDir(t)
		c.Queues.Settings = []connector.QueueSetting{{Queue: "small", MaxBytes: 5 << 20}}
	})
	n.natsURL = "nats://" + n.firstNode.Status().NATS.ClientAddress
	n.secondNode = rig.Start(t, func(c *connector.Config) {
		c.NATS = connector.DefaultConfig().NATS
		c.Tracing, c.NATS.URL, c.RPC.StompResponders = tracing, n.natsURL, true
	})
	poll.Until(t, n.secondNode.Ready)
	return n
}

// expectSpans waits until a span has exactly the child spans in want. traceparentHeader is the traceparent header that
// identifies the parent span. Each element of want describes one child by its name, destination, tracestate and error,
// separated by spaces. The elements must be sorted.
func (n *tracedNodes) expectSpans(t *testing.T, traceparentHeader string, want ...string) {
	t.Helper()
	poll.Until(t, func() error {
		var got []string
		for _, s := range n.spans.GetSpans() {
			if fmt.Sprintf("00-%s-%s-01", s.SpanContext.TraceID(), s.Parent.SpanID()) != traceparentHeader {
				continue
			}
			attributes := attribute.NewSet(s.Attributes...)
			destination, _ := attributes.Value("messaging.destination.name")
			got = append(got, strings.Join(strings.Fields(fmt.Sprintln(s.Name, destination.AsString(), s.SpanContext.TraceState(), s.Status.Description)), " "))
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			return fmt.Errorf("below %s: got %q, want %q", traceparentHeader, got, want)
		}
		return nil
	})
}

// TestTraceAcrossNodes checks that the send span on one node and the deliver span on another belong to the sender's
// trace, and that the receiver gets the trace headers unchanged.
func TestTraceAcrossNodes(t *testing.T) {
	t.Parallel()
	n := startTracedNodes(t)
	sender, receiver := rig.Connect(t, n.firstNode.ListenerAddr("tcp")), rig.Connect(t, n.secondNode.ListenerAddr("tcp"))
	destinations := []string{"/topic/a", "/queue/a", "/topic-store/a"}
	for _, destination := range destinations {
		receiver.Subscribe(destination, destination)
	}
	for i := 1; i <= 12; i++ {
		destination, name := destinations[i%3], []string{"traceparent", "Traceparent"}[i%2]
		sender.SendFrameWithReceipt(rig.Send(destination, "x", name, traceparent(i), "tracestate", "ot=th:8"))
		if f := receiver.ExpectMessage("x"); f.Get(name) != traceparent(i) || f.Get("tracestate") != "ot=th:8" {
			t.Errorf("got %s, want the headers as they were sent", f)
		}
		n.expectSpans(t, traceparent(i), "stomp deliver "+destination+" ot=th:8", "stomp send "+destination+" ot=th:8")
	}

	sender.SendFrameWithReceipt(rig.Send("/queue/a,/topic/a", "both", "traceparent", traceparent(101)))
	receiver.ExpectMessage("both")
	receiver.ExpectMessage("both")
	n.expectSpans(t, traceparent(101), "stomp deliver /queue/a", "stomp deliver /topic/a", "stomp send /queue/a,/topic/a")

	nc, _ := natstest.Connect(t, n.natsURL)
	if err := nc.PublishMsg(&nats.Msg{Subject: "a", Data: []byte("native"), Header: nats.Header{"Traceparent": {traceparent(102)}}}); err != nil {
		t.Fatal(err)
	}
	receiver.ExpectMessage("native")
	n.expectSpans(t, traceparent(102), "stomp deliver /topic/a")

	receiver.Subscribe("q", "/query/a")
	sender.Subscribe("r", "/reply/r")
	sender.SendFrame(rig.Send("/query/a", "?", "reply-to", "/reply/r", "correlation-id", "1", "traceparent", traceparent(103)))
	replyTo := receiver.ExpectMessage("?").Get("reply-to")
	receiver.SendFrame(rig.Send(replyTo, "!", "traceparent", traceparent(104)))
	sender.ExpectMessage("!")
	n.expectSpans(t, traceparent(103), "stomp deliver /query/a", "stomp send /query/a")
	n.expectSpans(t, traceparent(104), "stomp deliver /reply/r", "stomp send "+replyTo)
}

// TestTraceSamplingAndErrors checks that a message that is not sampled has no span, and that the span of a failed SEND
// records the error.
func TestTraceSamplingAndErrors(t *testing.T) {
	t.Parallel()
	n := startTracedNodes(t)
	c := rig.Connect(t, n.firstNode.ListenerAddr("tcp"))
	c.Subscribe("s", "/topic/a")
	body := "traceparent:" + traceparent(1) + "\n"
	for _, headers := range [][]string{nil, {"traceparent", "nonsense"}, {"traceparent", strings.TrimSuffix(traceparent(1), "1") + "0"}} {
		c.SendFrame(rig.Send("/topic/a", body, headers...))
		c.ExpectMessage(body)
	}
	largeBody := bytes.Repeat([]byte("x"), 3<<20)
	c.SendFrameWithReceipt(rig.Send("/queue/small", largeBody))
	c.SendFrame(rig.Send("/queue/small", largeBody, "traceparent", traceparent(2)))
	c.ExpectError("queue full")
	n.expectSpans(t, traceparent(2), "stomp send /queue/small queue full")
	c = rig.Connect(t, n.firstNode.ListenerAddr("tcp"))
	c.SendFrame(rig.Send("/queue/\xff/*", "x", "traceparent", traceparent(3)))
	n.expectSpans(t, traceparent(3), "stomp send /queue/?/* "+c.ExpectFrame("ERROR").Get("message"))
	if got := len(n.spans.GetSpans()); got != 2 {
		t.Errorf("got %d spans, want those of the two failed SENDs", got)
	}
}

// TestTraceExport checks that natstomp exports spans to tracing.endpoint, honors the OpenTelemetry environment
// variables, and exports neither message bodies nor application headers.
func TestTraceExport(t *testing.T) {
	var exportedSpans rig.Log
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/traces" && r.Header.Get("Tenant") == "shop" {
			_, _ = io.Copy(&exportedSpans, r.Body)
		}
	}))
	t.Cleanup(collector.Close)
	t.Setenv("OTEL_BSP_SCHEDULE_DELAY", "20")
	t.Setenv("OTEL_EXPORTER_OTLP_HEADERS", "tenant=shop")
	srv := testserver.Start(t, "--tracing-endpoint", collector.URL)
	c := rig.Connect(t, srv.TCPAddr)
	c.Subscribe("s", "/topic/exported")
	c.SendFrame(rig.Send("/topic/exported", "private", "note", "private", "traceparent", fmt.Sprintf("00-%x-%x-01", "id of this trace", "a parent")))
	c.ExpectMessage("private")
	for _, text := range []string{"stomp send", "stomp deliver", "/topic/exported", "id of this trace", "a parent", "service.name"} {
		poll.True(t, "the collector has "+text, func() bool { return strings.Contains(exportedSpans.String(), text) })
	}
	if strings.Contains(exportedSpans.String(), "private") {
		t.Errorf("got %q, want neither body nor headers", exportedSpans.String())
	}
	for _, invalidEndpoint := range []string{"collector:4318", "http://ann:private@collector"} {
		if out, err := srv.Command("check-config", "--tracing-endpoint", invalidEndpoint); err == nil || !strings.Contains(out, "tracing.endpoint") || strings.Contains(out, "private") {
			t.Errorf("%s: got %v, %s, want an error without the password", invalidEndpoint, err, out)
		}
	}
}
