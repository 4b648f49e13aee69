package operate_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestCommandsTakeOneName checks the errors for a wildcard, a list or another kind of destination in place of one queue
// or subscription.
func TestCommandsTakeOneName(t *testing.T) {
	t.Parallel()
	n := &node{testserver.Start(t), t}
	n.sendNumbers("hr.new", 1)
	for _, command := range []string{
		"show hr.*", "peek hr.*", "purge hr.* --yes", "delete hr.* --yes", "create hr.*", "set hr.* --max-length 1", "redrive hr.*",
		"move hr.* b", "move hr.new b.*", "delete-messages hr.* --id 56f9b5b4b3861 --yes",
		"show /queue/hr/>", "show /amq/queue/hr.#", "show hr.#.new", "show hr*", "show Consumer.*.VirtualTopic.a",
	} {
		n.expectFailure("has a wildcard, but the name of one queue is required", strings.Fields("queues "+command)...)
	}
	n.expectFailure("is a list, but the name of one queue is required", "queues", "show", "hr.new,b")
	n.expectFailure("is not a queue", "queues", "show", "/topic/hr.*")
	for _, command := range []string{"show *", "peek a,b", "purge /topic/a --yes", "delete hr.> --yes"} {
		n.expectFailure("is not the ID of one subscription", strings.Fields("subscriptions "+command)...)
	}
	if status := n.fetchHTTPStatus(http.MethodPost, "/api/v1/queues/hr.*/purge"); status != http.StatusBadRequest {
		t.Errorf("got status %d, want 400", status)
	}
}
