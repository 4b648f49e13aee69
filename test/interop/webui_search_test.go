package interop_test

import (
	"fmt"
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestWebUISearch searches and watches queues in Chromium, with a read-only token. It then moves a match with a token
// that may do so, and selects a virtual host.
func TestWebUISearch(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	tokens := adminTokenSetting(t, "reads", "read") + ", " + adminTokenSetting(t, "acts", "operate")
	srv := testserver.Start(t, "--config", rig.WriteFile(t, "natstomp.yaml", "listeners:\n  admin:\n    tokens: ["+tokens+"]\n"),
		"--destinations-hosts", "shop")
	injection, c := htmlInjectionTexts[1], rig.Connect(t, srv.TCPAddr)
	for i := 1; i <= 1_500; i++ {
		c.Publish("/queue/orders", fmt.Sprintf("order %d;", i), "n", strconv.Itoa(i))
	}
	c.PublishWithReceipt("/queue/invoices", "for order 1400; "+injection)
	c.Subscribe("1", "/queue/orders", "ack", "client", "prefetch-count", "1")
	c.ExpectMessage("order 1;")
	rig.Connect(t, srv.TCPAddr).Subscribe("1", "/queue/busy")
	rig.Connect(t, srv.TCPAddr, "host", "shop").Subscribe("1", "/queue/busy")

	runWebUIScript(t, "webui_search.mjs", srv, map[string]any{"injection": injection, "consumer": c.NetConn().LocalAddr().String()})

	c.Subscribe("2", "/queue/parked")
	c.ExpectMessage("order 1400;")
	srv.WaitForLog(t, `"by":"reads","continued":false,"queue":"orders"`)
	srv.WaitForLog(t, `"by":"reads","queue":"busy"`)
}
