package security_test

import (
	"context"
	"testing"

	"github.com/natstomp/natstomp/connector"
)

// TestHooksSeeWhatTheDialectKeeps checks that an invalid value, which a dialect ignores, cannot mislead a hook about a
// SUBSCRIBE, and does not make the server use a repeat of the header, which no hook has seen.
func TestHooksSeeWhatTheDialectKeeps(t *testing.T) {
	t.Parallel()
	seen := make(chan string, 10)
	s := startHookServer(t, func(cfg *connector.Config) {
		cfg.Headers.Dialect = "activemq"
		cfg.Hooks.Frame = func(_ context.Context, _ *connector.Session, f connector.Frame) error {
			if f.Command == "SUBSCRIBE" {
				seen <- "Frame:" + f.Headers["browser"]
			}
			return nil
		}
		cfg.Hooks.Allow = func(_ context.Context, _ *connector.Session, a connector.Access) error {
			if a.Action == connector.Read {
				seen <- "Allow:" + a.Headers["browser"]
			}
			return nil
		}
	})
	c := loginAs(t, s, "mallory")
	c.Subscribe("1", "/queue/a", "browser", "1", "browser", "true")
	expectCalls(t, seen, "Frame:", "Allow:")
	c.Publish("/queue/a", "not delayed", "x-delay", "never", "x-delay", "3600000")
	c.ExpectMessage("not delayed") // A browser would have ended by now.
}
