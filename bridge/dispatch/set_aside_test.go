package dispatch

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/message"
)

// newSetAsideDispatcher returns a dispatcher that has set aside count batches for user. Each costs one second.
func newSetAsideDispatcher(t *testing.T, node *Node, name, user string, count int) (*dispatcher, *testChooser) {
	c := newTestChooser(t)
	c.now = time.Now()
	d := &dispatcher{chooser: c.chooser, node: node, info: &jetstream.ConsumerInfo{Stream: name, Name: "c"}}
	c.subscribe("first", 1, Options{Selector: "n = 0", User: user})
	for i := range uint64(count) {
		e := newTestEntry(i+1, "")
		e.size = setAsideBytesPerSecond
		c.add(e)
		c.expect("")
		d.setAside([]*entry{e})
	}
	return d, c
}

// TestQueuesOfOneUserShareSetAsideRate also checks that the fallback never overtakes a batch that has to wait.
func TestQueuesOfOneUserShareSetAsideRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		fallbacks := map[messageID]time.Time{}
		node := New(Config{Nack: func(ackSubject string, delay time.Duration) {
			info, _ := message.ParseAckSubject(ackSubject)
			if fallbacks[newMessageID(&info)] = time.Now().Add(delay); delay == 0 {
				delete(fallbacks, newMessageID(&info))
			}
		}})
		first, _ := newSetAsideDispatcher(t, node, "first", "eve", 100)
		second, _ := newSetAsideDispatcher(t, node, "second", "eve", 100)
		other, _ := newSetAsideDispatcher(t, node, "other", "bob", 100)
		for range 64 {
			time.Sleep(tickInterval)
			for _, d := range []*dispatcher{first, second, other} {
				d.now = time.Now()
				d.maintainSetAside()
			}
			for id, at := range fallbacks {
				if time.Until(at) < tickInterval {
					t.Fatalf("JetStream redelivers %+v by itself", id)
				}
			}
		}
		if first.setAsideCount != 69 || second.setAsideCount != 70 || other.setAsideCount != 40 {
			t.Errorf("%d, %d and %d messages are left, want 69, 70 and 40", first.setAsideCount, second.setAsideCount, other.setAsideCount)
		}
	})
}

func TestFruitlessRecallsAreChargedToUser(t *testing.T) {
	d, c := newSetAsideDispatcher(t, New(Config{Nack: func(string, time.Duration) {}}), "q", "eve", 250)
	for _, step := range []struct {
		name      string
		options   Options
		matches   int
		isDrained bool
		want      int
	}{
		{"the same selector", Options{Selector: "n = 0", User: "eve"}, 0, true, 0},
		{"new messages wait", Options{Selector: "n = 1", User: "eve"}, 0, false, 0},
		{"a new selector", Options{Selector: "n = 1", User: "eve"}, 0, true, 61},
		{"another new selector", Options{Selector: "n = 2", User: "eve"}, 0, true, 0},
		{"a selector that has matched", Options{Selector: "n = 3", User: "eve"}, 1, false, 16},
		{"a selector that has matched often", Options{Selector: "n = 4", User: "eve"}, 100, false, 60},
		{"another user", Options{Selector: "n = 1", User: "bob"}, 0, true, 61},
		{"no selector", Options{User: "eve"}, 0, false, 52},
	} {
		c.subscribe("new", 1, step.options)
		c.expect("")
		for range step.matches {
			c.consumers["new"].filter.addRecallCredit(&entry{size: setAsideBytesPerSecond})
		}
		count := 0
		for ; d.setAsideCount > 0; count++ {
			b := d.chooseRecall(step.isDrained)
			if b == nil {
				break
			}
			d.returnBatch(b)
		}
		if c.leave("new"); count != step.want {
			t.Errorf("%s: recalled %d batches, want %d", step.name, count, step.want)
		}
	}
}

// TestGroupWaitsForLostRecall loses a recall, as an election does. The group must wait until the fallback has passed.
func TestGroupWaitsForLostRecall(t *testing.T) {
	d, c := newSetAsideDispatcher(t, New(Config{Nack: func(string, time.Duration) {}}), "q", "", 0)
	c.send(1, "group=1", "group=1")
	c.expect("")
	d.setAside(c.entries(true)[:1])
	d.nackBatch(d.setAsideBatches[0], time.Hour)
	c.subscribe("a", 9, Options{})
	d.returnBatch(d.setAsideBatches[0])
	c.prune(c.now.Add(time.Hour), time.Minute, 1<<20)
	c.expect("")
	c.prune(c.now.Add(2*time.Hour), time.Minute, 1<<20)
	c.expect("a2")
}
