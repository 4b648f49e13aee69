package operate_test

import (
	"testing"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestFailedRequestsAreAudited checks the audit events of requests that fail after they have begun to remove messages.
func TestFailedRequestsAreAudited(t *testing.T) {
	t.Parallel()
	n := &node{testserver.Start(t), t}
	nc, js := natstest.Connect(t, n.NATSURL)

	// A native client's pull lets the purge succeed, but not the deletion.
	n.sendNumbers("used", 2)
	inbox, err := nc.SubscribeSync(nc.NewInbox())
	if err == nil {
		err = nc.PublishRequest("$JS.API.CONSUMER.MSG.NEXT."+queue.StreamName("used")+".stomp", inbox.Subject, []byte(`{"batch":10}`))
	}
	if err != nil {
		t.Fatal(err)
	}
	poll.True(t, "the pull waits", func() bool {
		c, err := js.Consumer(t.Context(), queue.StreamName("used"), "stomp")
		return err == nil && c.CachedInfo().NumWaiting > 0
	})
	n.expectFailure("was purged but not deleted", "queues", "delete", "used", "--yes")
	n.WaitForLog(t, `"queue":"used","messages":2,"confirmed":false`)

	n.sendNumbers("locked", 2)
	messages := n.peekMessages("locked")
	s, err := js.Stream(t.Context(), queue.StreamName("locked"))
	if err == nil {
		cfg := s.CachedInfo().Config
		cfg.DenyDelete, cfg.DenyPurge = true, true
		_, err = js.UpdateStream(t.Context(), cfg)
	}
	if err != nil {
		t.Fatal(err)
	}
	n.postToQueue("locked/messages/delete", `{"ids":["`+messages[0].ID+`","`+messages[1].ID+`"]}`)
	n.WaitForLog(t, `"queue":"locked","messages":0,"ids":"`+messages[0].ID+" "+messages[1].ID+`","confirmed":false`)
	n.postToQueue("locked/purge", "")
	n.WaitForLog(t, `"queue":"locked","messages":0,"confirmed":false`)
}
