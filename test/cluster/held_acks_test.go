package cluster_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestOtherNodesHideHeldAcks acks the last message of a queue, which that node holds back for a second. No node may
// count the message meanwhile.
func TestOtherNodesHideHeldAcks(t *testing.T) {
	t.Parallel()
	nodes := testserver.StartCluster(t)
	c := rig.Connect(t, nodes[0].TCPAddr)
	sender := rig.Connect(t, nodes[1].TCPAddr)
	c.Subscribe("1", "/queue/a", "ack", "client-individual")
	for i := range 12 {
		sender.PublishWithReceipt("/queue/a", fmt.Sprint(i))
		c.SendCommand("ACK", "id", c.ExpectMessage(fmt.Sprint(i)).Get("ack"))
		c.PublishWithReceipt("/topic/handled", "") // The node has now handled the ACK.
		url := "http://" + nodes[i%len(nodes)].AdminAddr + "/api/v1/queues/a"
		if i%2 == 1 {
			if text := rig.HTTPGet(t, url+"/messages"); strings.Contains(text, `"destination"`) {
				t.Errorf("%s/messages: got %s, want no message", url, text)
			}
			continue
		}
		var queue adminapi.Queue
		if err := json.Unmarshal([]byte(rig.HTTPGet(t, url)), &queue); err != nil || queue.Bytes != 0 || queue.Name != "a" {
			t.Errorf("%s: got %+v and the error %v, want an empty queue", url, queue, err)
		}
	}
}
