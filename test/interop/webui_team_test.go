package interop_test

import (
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestWebUITeam signs in to the web UI as a team member, and opens every view that it offers.
func TestWebUITeam(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t, "--auth-mode", "users", "--listeners-admin-roles-team", "shop",
		"--auth-users-file", rig.WriteFile(t, "users", credentialEntry(t, "zoë", "shop")+"\n"+credentialEntry(t, "service", "all")+"\n"),
		"--authz-policy", rig.WriteFile(t, "policy.csv", "p, role:all, *, >, *, allow\np, role:shop, *, shop.>, *, allow\np, role:shop, queues, news, read, allow\n"))
	c := rig.Connect(t, srv.TCPAddr, "login", "service", "passcode", "service")
	c.PublishWithReceipt("/queue/shop.orders,/queue/news,/queue/hr.pay", "hello")
	c.Subscribe("1", "/topic/shop.prices")
	c.Subscribe("2", "/queue/shop.orders", "ack", "client")
	c.ExpectMessage("hello")

	runWebUIScript(t, "webui_team.mjs", srv, map[string]any{})

	srv.WaitForLog(t, `"by":"zoë","queue":"shop.orders"`)
}
