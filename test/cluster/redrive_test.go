package cluster_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/testserver"
)

// TestRedriveBetweenTwoCalls ends a natstomp by SIGKILL before each of the messages that it sends to NATS to move dead letters back. What it was
// handed comes to the next one before what it had decided is finished. Each is back once.
func TestRedriveBetweenTwoCalls(t *testing.T) {
	t.Parallel()
	n := single(t, "")
	survivor := testserver.Start(t, "--nats-url", n.url())
	_, js := native(t, n.url())
	c := rig.Connect(t, survivor.TCPAddr)
	letters := 0
	bury := func() {
		for range 3 {
			c.SendFrameWithReceipt(rig.Send("/queue/dlq/steps", strconv.Itoa(letters)))
			letters++
		}
	}
	bury()
	rig.ShortenAckWait(t, js, rig.QueueStream("dlq.steps"))
	redrive := func(srv *testserver.Server) error {
		out, err := srv.Command("queues", "redrive", "steps", "--listeners-admin-address", srv.AdminAddr)
		if err != nil {
			err = fmt.Errorf("%w: %s", err, out)
		}
		return err
	}
	cut := 0
	for step := range *steps {
		victim, p := startVictim(t, n)
		p.left.Store(int64(step))
		err := redrive(victim)
		victim.Kill()
		if err != nil {
			if p.left.Load() > 0 {
				t.Fatal(err)
			}
			cut++
		}
		bury()
	}
	if cut < 10 {
		t.Errorf("only %d of %d were cut off", cut, *steps)
	}
	t.Logf("%d of %d were cut off", cut, *steps)
	poll.Until(t, func() error {
		var q struct {
			Messages int
			Dead     int `json:"dead_letters"`
		}
		err := errors.Join(redrive(survivor), json.Unmarshal([]byte(rig.HTTPGet(t, "http://"+survivor.AdminAddr+"/api/v1/queues/steps")), &q))
		if err == nil && (q.Messages < letters || q.Dead > 0) {
			err = fmt.Errorf("%d of %d are back, %d are dead letters", q.Messages, letters, q.Dead)
		}
		return err
	})
	rig.WaitForRedo(t, js)
	c.SendFrame(rig.Subscribe("s", "/queue/steps"))
	seen := map[string]int{}
	for range letters {
		seen[string(c.ExpectFrame("MESSAGE").Body)]++
	}
	c.ExpectIdle() // No other has come.
	for i := range letters {
		if got := seen[strconv.Itoa(i)]; got != 1 {
			t.Errorf("message %d is back %d times", i, got)
		}
	}
}
