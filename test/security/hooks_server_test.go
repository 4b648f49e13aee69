package security_test

import (
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// startHookServer starts a server that keeps connections open after a refused frame.
func startHookServer(t *testing.T, configure func(*connector.Config)) *rig.Server {
	t.Helper()
	return rig.Start(t, func(cfg *connector.Config) {
		cfg.CloseOnError = false
		configure(cfg)
	})
}

func loginAs(t *testing.T, s *rig.Server, name string) *rig.Client {
	t.Helper()
	return rig.Connect(t, s.ListenerAddr("tcp"), "login", name)
}
