package connector

import (
	"context"
	"net"
	"net/http"
	"net/netip"

	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/internal/admin"
)

// guarded is a handler of the admin listener for those who may use it.
func (s *Server) guarded(next http.Handler) (http.Handler, error) {
	l := s.cfg.Listeners.Admin
	host, _, _ := net.SplitHostPort(l.Address) // It was validated.
	g := admin.Guard{Host: host, ProtectMetrics: l.ProtectMetrics, Refused: s.damper.Refused}
	if len(l.Tokens) > 0 {
		operators, err := auth.NewOperators(l.Tokens)
		if err != nil {
			return nil, err
		}
		g.Authenticate = func(ctx context.Context, token string, from netip.Addr) (string, bool, error) {
			name, role, err := operators.Authenticate(ctx, token, from)
			if err != nil {
				s.logLimiter.Logger(s.log, from).Warn("an operator was refused", "remote", from.String())
			}
			return name, role == auth.RoleOperate, err
		}
	}
	return g.Handler(next), nil
}
