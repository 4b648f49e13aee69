package messaging_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// The tests in this file send frames without waiting for their RECEIPTs, so that the SENDs share transactions.

func configureExchange(c *connector.Config) {
	c.Destinations.Exchanges = []connector.Exchange{{Name: "x", Bindings: []connector.ExchangeBinding{
		{Key: "ab", To: []string{"/queue/a", "/queue/b", "/topic/t"}},
		{Key: "c", To: []string{"/queue/c"}},
	}}}
}

// encodeInARow returns the frames with their positions as receipt IDs.
func encodeInARow(frames ...stompclient.Frame) string {
	var text []byte
	for i, f := range frames {
		f.Headers = append(slices.Clip(f.Headers), stompclient.Header{Name: "receipt", Value: strconv.Itoa(i)})
		text = append(text, f.Encode("1.2")...)
	}
	return string(text)
}

func expectReceipts(c *rig.Client, count int) {
	for i := range count {
		c.ExpectReceipt(strconv.Itoa(i))
	}
}

// TestSendsInARowKeepTheirOrder alternates between all kinds of destination. The last frame is incomplete, which must
// not delay the others.
func TestSendsInARowKeepTheirOrder(t *testing.T) {
	t.Parallel()
	kinds := []struct {
		destination string
		reaches     string
		headers     []string
	}{
		{"/exchange/x/ab", "abt", nil},
		{"/queue/a", "a", nil},
		{"/topic/t", "t", nil},
		{"/queue/b,/queue/c", "bc", nil},
		{"/exchange/x/c", "c", nil},
		{"/queue/c,/topic/t", "ct", nil},
		{"/queue/d", "d", nil},
		{"/queue/e", "ee", []string{"AMQ_SCHEDULED_PERIOD", "1", "AMQ_SCHEDULED_REPEAT", "1"}},
	}
	for name, limit := range map[string]func(*connector.Config){
		"default limits": func(*connector.Config) {},
		"publish_window": func(c *connector.Config) { c.Limits.PublishWindow = 3 },
		"pending_bytes":  func(c *connector.Config) { c.Limits.Body, c.Limits.PendingBytes = 1<<10, 32<<10 },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			configure := func(c *connector.Config) {
				configureExchange(c)
				limit(c)
			}
			runOn(t, []deploymentKind{single, external, cluster}, realClock, configure, func(d *deployment) {
				subscriber, c := d.connect(0), d.connect(0)
				subscriber.Subscribe("s", "/topic/t")
				var frames []stompclient.Frame
				want := map[rune][]string{}
				for i := range 8 * len(kinds) {
					kind, body := kinds[i%len(kinds)], strconv.Itoa(i)
					if kind.headers != nil {
						body = "repeated" // Delayed copies have no order.
					}
					frames = append(frames, rig.Send(kind.destination, body, kind.headers...))
					for _, name := range kind.reaches {
						want[name] = append(want[name], body)
					}
				}
				c.SendRaw(encodeInARow(frames...) + "SEND\ndestination:/exch")
				expectReceipts(c, len(frames))
				for _, body := range want['t'] {
					subscriber.ExpectMessage(body)
				}
				for _, name := range "abcde" {
					d.node(0).expectQueue("/queue/"+string(name), want[name]...)
				}
			})
		})
	}
}

// TestSendsInARowAreStoredBeforeTheClose ends the connection right after its SENDs.
func TestSendsInARowAreStoredBeforeTheClose(t *testing.T) {
	t.Parallel()
	runOnBothServers(t, realClock, func(_ *testing.T, n *node) {
		bodies := numbered("m", 20)
		for i, last := range []string{"DISCONNECT\n\n\x00", "INVALID\n\n\x00"} {
			c, queue := n.connect(), fmt.Sprint("/queue/q", i)
			c.SendRaw(encodeInARow(sends(queue+",/queue/other", bodies...)...) + last)
			expectReceipts(c, len(bodies))
			n.expectQueue(queue, bodies...)
		}
	})
}

// TestRejectedSendInARow checks that a full queue rejects only the first SEND that does not fit, and that the frames
// after it have no effect.
func TestRejectedSendInARow(t *testing.T) {
	t.Parallel()
	runOnBothServers(t, realClock, func(t *testing.T, n *node) {
		const maxLength = 7
		n.connect().PublishWithReceipt("/queue/short", "first", "x-max-length", strconv.Itoa(1+maxLength), "x-overflow", "reject-publish")
		n.send("/queue/input", "job")
		subscriber, c, bodies := n.connect(), n.connect(), numbered("m", 20)
		subscriber.Subscribe("s", "/topic/t")
		c.Subscribe("s", "/queue/input", "ack", "client")
		ack := rig.Frame("ACK", "id", c.ExpectMessage("job").Get("ack"))
		c.SendRaw(encodeInARow(append(sends("/queue/long,/queue/short,/topic/t", bodies...), ack)...))
		expectReceipts(c, maxLength)
		if id := c.ExpectError("queue full").Get("receipt-id"); id != strconv.Itoa(maxLength) {
			t.Errorf("the ERROR is for SEND %s, want %d", id, maxLength)
		}
		n.send("/topic/t", "end")
		for _, body := range append(bodies[:maxLength:maxLength], "end") {
			subscriber.ExpectMessage(body)
		}
		n.expectQueue("/queue/long", bodies[:maxLength]...)
		n.expectQueue("/queue/input", "job")
	})
}

// TestDuplicatesInARow checks that each SEND has the result that it would have had alone.
func TestDuplicatesInARow(t *testing.T) {
	t.Parallel()
	runOnBothServers(t, realClock, func(t *testing.T, n *node) {
		c := n.connect()
		c.PublishWithReceipt("/queue/a", "old", "x-dedup-id", "old")
		const both = "/queue/a,/queue/b"
		steps := []struct{ destination, id, wantDuplicate string }{
			{both, "1", ""},
			{both, "old", ""},
			{both, "2", ""},
			{both, "2", ""},
			{"/queue/c", "2", ""},
			{"/queue/c", "2", "true"},
			{both, "1", ""},
			{both, "3", ""},
			{"/queue/a", "3", "true"},
			{"/queue/a,/topic/t", "3", "true"},
			{"/queue/a", "4", ""},
			{both, "4", ""},
			{both, "5", ""},
		}
		var frames []stompclient.Frame
		for _, step := range steps {
			frames = append(frames, rig.Send(step.destination, step.id, "x-dedup-id", step.id))
		}
		c.SendRaw(encodeInARow(frames...))
		for i, step := range steps {
			if f := c.ExpectFrame("RECEIPT"); f.Get("receipt-id") != strconv.Itoa(i) || f.Get("x-duplicate") != step.wantDuplicate {
				t.Errorf("got %s for SEND %d, want x-duplicate %q", f, i, step.wantDuplicate)
			}
		}
		n.expectQueue("/queue/a", "old", "1", "2", "3", "4", "5")
		n.expectQueue("/queue/b", "1", "old", "2", "3", "4", "5")
		n.expectQueue("/queue/c", "2")
	})
}
