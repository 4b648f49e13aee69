package messaging_test

import (
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestSetAsideMessagesAreRecalled leaves a backlog that no selector matches. A consumer that wants it must get each
// message once, and far sooner than at the thousand per second at which unwanted messages return.
func TestSetAsideMessagesAreRecalled(t *testing.T) {
	t.Parallel()
	const queue, count = "/queue/q", 12_000
	for name, tt := range map[string]struct {
		subscribeHeaders, sendHeaders []string
		otherLeaves, isOrdered        bool
	}{
		"selector":    {subscribeHeaders: []string{"selector", "color = 'blue'"}},
		"later plain": {otherLeaves: true},
		"group":       {subscribeHeaders: []string{"selector", "color = 'blue'"}, sendHeaders: []string{"JMSXGroupID", "g"}, isOrdered: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runOn(t, []deploymentKind{single, twoNodes}, fakeClock, func(c *connector.Config) { c.Queues.DispatchWindow = 2_000 }, func(d *deployment) {
				producer, other := d.connect(0), d.connect(0)
				other.Subscribe("red", queue, "selector", "color = 'red'")
				for i := range count {
					producer.SendFrame(rig.Send(queue, []byte(strconv.Itoa(i)), append([]string{"color", "blue"}, tt.sendHeaders...)...))
				}
				producer.PublishWithReceipt(queue, "last", "color", "red")
				if other.ExpectMessage("last"); tt.otherLeaves {
					other.SendWithReceipt("DISCONNECT")
				}
				time.Sleep(9 * time.Second)
				c, start, isReceived := d.connect(1), time.Now(), map[string]bool{}
				c.Subscribe("blue", queue, append([]string{"ack", "client-individual", "prefetch-count", "1000"}, tt.subscribeHeaders...)...)
				for i := range count {
					f := c.ExpectFrame("MESSAGE")
					body := string(f.Body)
					if isReceived[body] || f.Get("redelivered") == "true" || tt.isOrdered && body != strconv.Itoa(i) {
						d.Fatalf("delivery %d is repeated or out of order: %s", i, f)
					}
					if isReceived[body] = true; i%100 > 0 { // The fallback must not take the others away.
						c.SendCommand("ACK", "id", f.Get("ack"))
					}
				}
				if elapsed := time.Since(start); elapsed > time.Second {
					d.Errorf("the backlog took %v", elapsed)
				}
				time.Sleep(time.Minute)
				c.ExpectIdle()
			})
		})
	}
}
