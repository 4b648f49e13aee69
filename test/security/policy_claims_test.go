package security_test

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// TestPermissionsFollowClaims checks that a client reads only the channels that its current token lists.
func TestPermissionsFollowClaims(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, root, *, >, *, allow\np, *, events, orders.{claim:delivery.orders}, read, allow\n", enableJWTLogins)
	tokenFor := func(orders any) string {
		return newToken(t, tokens.Values{"sub": "carl", "delivery": tokens.Values{"orders": orders}})
	}
	const longID = "12345678901234567891"
	for _, transport := range transports {
		c := s.loginWithToken(transport, tokenFor([]any{"a.1", json.Number(longID)}))
		c.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic/orders.a~2E1")
		c.SendWithReceipt("SUBSCRIBE", "id", "2", "destination", "/topic/orders."+longID)
		c.SendWithReceipt("SEND", "destination", "/$auth/refresh", "body", tokenFor([]any{"a.1", longID, json.Number("18.0")}))
		c.SendWithReceipt("SUBSCRIBE", "id", "3", "destination", "/topic/orders.18")
		c.SendCommand("SEND", "destination", "/$auth/refresh", "body", tokenFor([]any{"a.1", longID}), "receipt", "asked")
		c.ExpectDenied("read", "/topic/orders.18")
	}
	for _, orders := range []any{nil, []any{}, 17, "17 18", []any{18, nil}, tokens.Values{"18": true}, "*"} {
		c := s.loginWithToken("tcp", tokenFor(orders))
		c.SendCommand("SUBSCRIBE", "id", "1", "destination", "/topic/orders.18")
		c.ExpectDenied("read", "/topic/orders.18")
	}

	c := s.loginWithToken("tcp", tokenFor("a.1"))
	c.SendCommand("SUBSCRIBE", "id", "1", "destination", "/topic/orders.a.1", "receipt", "asked")
	if got, _ := readReceiptOrError(t, c); !strings.HasSuffix(got, "; you may use the encoded name orders.a~2E1") {
		t.Errorf("got %q, want a denial with the encoded name", got)
	}
}
