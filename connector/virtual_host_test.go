package connector_test

import (
	"context"
	"errors"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestSecondHostWarns checks that a client causes a warning only if it logs in with a different host value than the
// first client.
func TestSecondHostWarns(t *testing.T) {
	t.Parallel()
	login := func(_ context.Context, l *connector.Login) (*connector.User, error) {
		if l.Name != "ann" {
			return nil, errors.New("unknown user")
		}
		return &connector.User{Name: l.Name}, nil
	}
	srv := startNode(t, func(cfg *connector.Config) { cfg.Hooks.Login = login })
	for _, tt := range []struct {
		login, host, wantResponse string
		wantTotal                 int
	}{
		{"eve", "before", "ERROR", 0},
		{"ann", "", "CONNECTED", 0},
		{"ann", "production", "CONNECTED", 0},
		{"eve", "after", "ERROR", 0},
		{"ann", "staging", "CONNECTED", 1},
		{"ann", "production", "CONNECTED", 1},
		{"ann", "", "CONNECTED", 1},
	} {
		c := srv.Dial(rig.DialOptions{})
		c.SendCommand("CONNECT", "accept-version", "1.2", "login", tt.login, "host", tt.host)
		c.ExpectFrame(tt.wantResponse)
		if got := srv.metricValue(`natstomp_compatibility_warnings_total{kind="host"}`); got != tt.wantTotal {
			t.Errorf("after %s on %q: got %d warnings, want %d", tt.login, tt.host, got, tt.wantTotal)
		}
	}
}
