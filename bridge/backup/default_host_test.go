package backup_test

import (
	"net/http"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestRestoreKeepsNameOfDefaultHost checks that the restored messages do not go to the clients of another virtual host.
func TestRestoreKeepsNameOfDefaultHost(t *testing.T) {
	t.Parallel()
	rabbitMQ := func(c *connector.Config) { c.Headers.Dialect = "rabbitmq" }
	source, fresh, used := startNode(t, rabbitMQ), startNode(t, rabbitMQ), startNode(t, rabbitMQ, externalNATS(t))
	rig.Connect(t, source.ListenerAddr("tcp"), "host", "production").PublishWithReceipt("/queue/a", "order")
	file := source.backup()

	fresh.restore(file)
	rig.Connect(t, used.ListenerAddr("tcp"), "host", "staging").SendWithReceipt("DISCONNECT")
	used.expectResponse("restore", file, http.StatusConflict, "use --replace to rename it")
	used.expectResponse("restore?replace=true", file, http.StatusOK, "")
	for _, n := range []*node{fresh, used} {
		if conn, err := rig.Open(n.ListenerAddr("tcp"), "host", "staging"); err == nil {
			_ = conn.Close()
			t.Error("staging is in the default host")
		}
		c := rig.Connect(t, n.ListenerAddr("tcp"), "host", "production")
		c.Subscribe("1", "/queue/a")
		c.ExpectMessage("order")
	}
}
