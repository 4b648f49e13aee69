package soak_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestForgedHeaders sends every header that the broker or NATS reserves, to a topic and to a queue. It checks that a
// client cannot set the broker's headers, and that NATS control headers reach the subscriber unchanged without NATS
// acting on them.
func TestForgedHeaders(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t)
	nc, js := natstest.Connect(t, srv.NATSURL)
	nativeSub, err := nc.SubscribeSync("forged")
	if err != nil {
		t.Fatal(err)
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	brokerSetHeaders := []string{
		"message-id", "subscription", "ack", "redelivered", "session", "server", "heart-beat", "login", "passcode",
		"x-delivery-count", "x-seq", "x-dead-letter-reason", "x-error", "x-error-code", "x-executed", "x-deadline",
	}
	natsHeaders := []string{
		"Nats-Rollup", "nats-rollup", "Nats-Msg-Id", "NATS-MSG-ID", "Nats-Expected-Stream", "Nats-Expected-Last-Sequence",
		"Nats-Expected-Last-Msg-Id", "Nats-TTL", "Nats-Schedule", "Nats-Batch-Id", "Nats-Trace-Dest", "Nats-Marker-Reason",
		"Nats-Stomp-Origin", "Nats-Stomp-User", "Nats-Stomp-Id", "Stomp-Headers", "stomp-headers",
	}
	var headers []string
	for _, name := range brokerSetHeaders {
		headers = append(headers, name, "forged")
	}
	for _, name := range natsHeaders {
		headers = append(headers, name, "all")
	}
	c := rig.Connect(t, srv.TCPAddr)
	c.SendFrameWithReceipt(rig.Subscribe("t", "/topic/forged"))
	c.SendFrameWithReceipt(rig.Subscribe("q", "/queue/forged", "ack", "client"))
	const count = 5
	for n := range count {
		for _, destination := range []string{"/topic/forged", "/queue/forged"} {
			f := rig.Send(destination, fmt.Append(nil, n), headers...)
			c.SendFrame(f)
		}
	}
	for range 2 * count {
		f := c.ExpectFrame("MESSAGE")
		checkForgedHeaders(t, f, natsHeaders)
	}
	for range count {
		m, err := nativeSub.NextMsg(poll.Timeout)
		if err != nil {
			t.Fatal(err)
		}
		for name := range m.Header {
			if strings.HasPrefix(strings.ToLower(name), "nats-") {
				t.Errorf("a client's SEND has the NATS header %s:%q", name, m.Header[name])
			}
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	s, err := js.Stream(ctx, rig.QueueStream("forged"))
	if err != nil {
		t.Fatal(err)
	}
	if got := s.CachedInfo().State; got.Msgs != count || got.LastSeq != count {
		t.Errorf("the queue holds %d messages of %d, want %d of %d: NATS acted on a client's header", got.Msgs, got.LastSeq, count, count)
	}
}

// checkForgedHeaders checks that f has no forged broker header, and that it has all natsHeaders unchanged.
func checkForgedHeaders(t *testing.T, f stompclient.Frame, natsHeaders []string) {
	t.Helper()
	for _, h := range f.Headers {
		if h.Value == "forged" {
			t.Errorf("the broker's header %s came from a client: %s", h.Name, f)
		}
	}
	for _, name := range natsHeaders {
		if got := f.Get(name); got != "all" {
			t.Errorf("header %s is %q, want all: %s", name, got, f)
		}
	}
}

// TestUnrepresentableHeaders sends headers that some STOMP versions cannot encode. It checks that each subscriber
// receives the headers that its version can encode, unchanged, and none of the others.
func TestUnrepresentableHeaders(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t)
	sender := rig.Connect(t, srv.TCPAddr)
	values := map[string]string{
		"plain": "a", "spaces": " a ", "colon": "a:b", "backslash": `a\nb\c`, "lf": "a\nb:c", "cr": "a\rb", "crlf": "a\r\nx-injected:1\r\n\r\nbody",
		"utf8": "Grüße", "co:lon": "v", "empty": "", "tab": "\ta",
	}
	omittedHeadersByVersion := map[string][]string{"1.0": {"lf", "cr", "crlf", "co:lon"}, "1.1": {"cr", "crlf"}, "1.2": nil}
	var headers []string
	for name, value := range values {
		headers = append(headers, name, value)
	}
	for _, destination := range []string{"/topic/unfit", "/queue/unfit"} {
		for version, omitted := range omittedHeadersByVersion {
			c := rig.ConnectVersion(t, srv.TCPAddr, version)
			c.SendFrameWithReceipt(rig.Subscribe("u", destination))
			sender.SendFrameWithReceipt(rig.Send(destination, []byte("body"), headers...))
			f := c.ExpectFrame("MESSAGE")
			for _, name := range omitted {
				if got, found := f.Lookup(name); found {
					t.Errorf("%s, %s: header %q arrived as %q", destination, version, name, got)
				}
			}
			for name, want := range values {
				if got, found := f.Lookup(name); found && got != want || !found && !slices.Contains(omitted, name) {
					t.Errorf("%s, %s: header %q is %q (%t), want %q", destination, version, name, got, found, want)
				}
			}
			if got, found := f.Lookup("x-injected"); found || string(f.Body) != "body" {
				t.Errorf("%s, %s: a header was injected, %q: %s", destination, version, got, f)
			}
			_ = c.Close()
		}
	}
}

// TestNativeSpecialBytes publishes from NATS with subjects and headers that contain bytes that STOMP cannot encode. It
// checks that subscribers of every version still receive well-formed frames, with unchanged bodies and no injected
// headers.
func TestNativeSpecialBytes(t *testing.T) {
	tier.Long(t)
	srv := testserver.Start(t)
	versions := []string{"1.0", "1.1", "1.2"}
	conns := map[string]*rig.Client{}
	for _, version := range versions {
		c := rig.ConnectVersion(t, srv.TCPAddr, version)
		c.SendFrameWithReceipt(rig.Subscribe("tail", "/topic/octets/>"))
		c.SendFrameWithReceipt(rig.Subscribe("wide", "/topic/>"))
		c.SendFrameWithReceipt(rig.Subscribe("queue", "/queue/octets-"+strings.ReplaceAll(version, ".", "-")))
		conns[version] = c
	}
	natsConn := dialRawNATS(t, srv)
	subjects := []string{
		"octets.plain", "octets.a:b", `octets.a\b`, "octets.\x01", "octets.\x7f", "octets.\xff\xfe", "octets.a/b", "octets.\u2028",
		"octets." + strings.Repeat("x", 600), "octets.a*b", "octets.\x00", "stomp.queue.octets-1-0", "stomp.queue.octets-1-1", "stomp.queue.octets-1-2",
	}
	headerBlocks := []string{
		"", "X: a\r\n", "X: a\x00b\r\n", "X: a\rb\r\n", "X: a\nx-second: 1\r\n", "X:a:b\r\n", "a:b: c\r\n", "X\x00: a\r\n", ": a\r\n", "X: \xff\r\n",
		"Stomp-Headers: a%00b=c&x%0d%0ax-injected=1&%zz&=1&destination=forged\r\n", "content-length: 0\r\n", "destination: forged\r\n",
		"X: " + strings.Repeat("y", 50_000) + "\r\n", strings.Repeat("X: a\r\n", 1_000),
	}
	for _, subject := range subjects {
		for _, block := range headerBlocks {
			natsConn.publish(t, subject, block, "body\x00of\n\nit")
		}
	}
	natsConn.publish(t, "octets.end", "", "end")
	for version, c := range conns {
		if err := readSpecialMessages(c.Conn); err != nil {
			t.Errorf("%s: %v", version, err)
		}
	}
}

// readSpecialMessages reads until both topic subscriptions have received the end marker and the queue subscription has
// received its 15 messages.
func readSpecialMessages(c *stompclient.Conn) error {
	countsBySubscription := map[string]int{}
	for endMessageCount := 0; endMessageCount < 2 || countsBySubscription["queue"] < 15; {
		f, err := c.Expect("MESSAGE", poll.Timeout) // Expect rejects malformed frames.
		if err != nil {
			return fmt.Errorf("after %v: %w", countsBySubscription, err)
		}
		countsBySubscription[f.Get("subscription")]++
		switch body := string(f.Body); {
		case body == "end":
			endMessageCount++
		case body != "body\x00of\n\nit":
			return fmt.Errorf("a body changed: %s", f)
		}
		if _, found := f.Lookup("x-injected"); found || strings.Contains(f.Get("destination"), "forged") {
			return fmt.Errorf("a native publisher wrote a header: %s", f)
		}
	}
	if minMessages := 15; countsBySubscription["tail"] < minMessages || countsBySubscription["wide"] < minMessages {
		return fmt.Errorf("got %v, want at least the %d of a plain subject on each topic", countsBySubscription, minMessages)
	}
	return nil
}

// rawNATSConn is a NATS connection that writes protocol text without validating it.
type rawNATSConn struct{ conn net.Conn }

func dialRawNATS(t *testing.T, srv *testserver.Server) rawNATSConn {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(srv.NATSURL, "nats://"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	c := rawNATSConn{conn}
	c.write(t, "CONNECT {\"verbose\":false,\"pedantic\":false,\"headers\":true,\"no_responders\":false}\r\n")
	return c
}

func (c rawNATSConn) write(t *testing.T, text string) {
	t.Helper()
	if _, err := c.conn.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}
}

// publish sends one message. If headerBlock is not empty, it is sent verbatim as the message's headers.
func (c rawNATSConn) publish(t *testing.T, subject, headerBlock, body string) {
	t.Helper()
	if headerBlock == "" {
		c.write(t, fmt.Sprintf("PUB %s %d\r\n%s\r\n", subject, len(body), body))
		return
	}
	headerBlock = "NATS/1.0\r\n" + headerBlock + "\r\n"
	c.write(t, fmt.Sprintf("HPUB %s %d %d\r\n%s%s\r\n", subject, len(headerBlock), len(headerBlock)+len(body), headerBlock, body))
}
