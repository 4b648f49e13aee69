package security_test

import (
	"encoding/json"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestConfiguredDeadLetterQueues checks that a dead-letter queue from the configuration needs no room in a user's
// share, and that the admin API and the metrics count its messages as dead letters.
func TestConfiguredDeadLetterQueues(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, func(cfg *connector.Config) {
		cfg.Listeners.Admin.Address = "127.0.0.1:0"
		cfg.Limits.Queues, cfg.Queues.DeadLetterQueue = 2, "dead"
		cfg.Queues.Settings = []connector.QueueSetting{{Queue: "b", DeadLetterQueue: "dlq.other"}}
	})
	c := rig.Connect(t, s.ListenerAddr("tcp"))
	for _, queue := range []string{"/queue/a", "/queue/b"} {
		c.Subscribe(queue, queue, "ack", "client")
		c.SendFrame(rig.Send(queue, "x"))
		c.SendWithReceipt("NACK", "id", c.ExpectMessage("x").Get("ack"), "requeue", "false")
	}
	type queue struct {
		Name, Remark    string
		DeadLetterQueue string `json:"dead_letter_queue"`
		DeadLetters     int    `json:"dead_letters"`
	}
	var list struct{ Queues [4]queue }
	adminURL := "http://" + s.ListenerAddr("admin")
	if err := json.Unmarshal([]byte(rig.HTTPGet(t, adminURL+"/api/v1/queues")), &list); err != nil {
		t.Fatal(err)
	}
	want := [4]queue{{"a", "", "dead", 0}, {"b", "", "dlq.other", 1}, {"dead", "dead letters", "", 0}, {"dlq.other", "dead letters", "", 0}}
	if list.Queues != want {
		t.Errorf("got queues %v, want %v", list.Queues, want)
	}
	poll.Equal(t, "natstomp_queues_dead_letters", func() (got, want any) {
		return rig.Metric(t, s.ListenerAddr("admin"), "natstomp_queues_dead_letters"), "2"
	})
}
