package external_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestCrashDuringRedrive kills a node while it moves dead letters back to their queue (a redrive). The next node picks
// up the same dead letters, although the killed node has left their moves unfinished. Each message must still return to
// the queue exactly once.
//
// The test runs many rounds. In each round the node may send one more message to NATS before it is killed, so that
// every step of a redrive is interrupted.
func TestCrashDuringRedrive(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	n := testserver.StartNATS(t, "single", "")
	survivingNode := testserver.Start(t, "--nats-url", n.URL())
	_, js := connectNative(t, n.URL())
	c := rig.Connect(t, survivingNode.TCPAddr)
	c.Subscribe("create", "/queue/dlq/steps")
	c.SendWithReceipt("UNSUBSCRIBE", "id", "create")
	deadLetterCount := 0
	addDeadLetters := func() {
		for range 3 {
			// Store the dead letter directly. A consumer of the queue would also receive the redriven messages.
			m := &nats.Msg{Subject: "stomp.queue.dlq.steps", Header: nats.Header{"Nats-Stomp-Dead-From": {"/queue/steps"}}, Data: []byte(strconv.Itoa(deadLetterCount))}
			if _, err := js.PublishMsg(t.Context(), m); err != nil {
				t.Fatal(err)
			}
			deadLetterCount++
		}
	}
	addDeadLetters()
	rig.ShortenAckWait(t, js, rig.QueueStream("dlq.steps"))
	redrive := func(srv *testserver.Server) error {
		out, err := srv.Command("queues", "redrive", "steps", "--listeners-admin-address", srv.AdminAddr)
		if err != nil {
			err = fmt.Errorf("%w: %s", err, out)
		}
		return err
	}
	interruptedRoundCount := 0
	for publishesBeforeKill := range *killRoundCount {
		nodeToKill, proxy := startNodeToKill(t, n)
		proxy.remainingPublishes.Store(int64(publishesBeforeKill))
		err := redrive(nodeToKill)
		nodeToKill.Kill()
		if err != nil {
			if proxy.remainingPublishes.Load() > 0 {
				t.Fatal(err)
			}
			interruptedRoundCount++
		}
		addDeadLetters()
	}
	if interruptedRoundCount < 10 {
		t.Errorf("only %d of %d were interrupted", interruptedRoundCount, *killRoundCount)
	}
	t.Logf("%d of %d were interrupted", interruptedRoundCount, *killRoundCount)
	poll.Until(t, func() error {
		var queue struct {
			Messages    int
			DeadLetters int `json:"dead_letters"`
		}
		err := errors.Join(redrive(survivingNode), json.Unmarshal([]byte(rig.HTTPGet(t, "http://"+survivingNode.AdminAddr+"/api/v1/queues/steps")), &queue))
		if err == nil && (queue.Messages < deadLetterCount || queue.DeadLetters > 0) {
			err = fmt.Errorf("%d of %d are back, %d are dead letters", queue.Messages, deadLetterCount, queue.DeadLetters)
		}
		return err
	})
	rig.WaitForRedo(t, js)
	c.SendFrame(rig.Subscribe("s", "/queue/steps"))
	countsByBody := map[string]int{}
	for range deadLetterCount {
		countsByBody[string(c.ExpectFrame("MESSAGE").Body)]++
	}
	c.ExpectIdle() // A duplicate message would arrive here and fail the test.
	for i := range deadLetterCount {
		if got := countsByBody[strconv.Itoa(i)]; got != 1 {
			t.Errorf("message %d is back %d times", i, got)
		}
	}
}
