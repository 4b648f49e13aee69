package connector

import (
	"context"
	"net"
	"net/http"
	"net/netip"

	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/loglimit"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/connector/internal/operator"
	"github.com/natstomp/natstomp/connector/internal/session"
	"github.com/natstomp/natstomp/connector/resolve"
)

// guarded is a handler of the admin listener for those who may use it.
func (s *Server) guarded(next http.Handler) (http.Handler, error) {
	l := s.cfg.Listeners.Admin
	host, _, _ := net.SplitHostPort(l.Address) // It was validated.
	g := admin.Guard{Host: host, ProtectMetrics: l.ProtectMetrics, FailureDelay: s.env.LoginThrottle.RecordFailure}
	if len(l.Tokens) > 0 {
		operators, err := auth.NewOperators(l.Tokens)
		if err != nil {
			return nil, err
		}
		g.Authenticate = func(ctx context.Context, token string, from netip.Addr) (string, bool, error) {
			name, role, err := operators.Authenticate(ctx, token, from)
			if err != nil {
				s.env.Logs.LogLimiter.Logger(s.log, from).Warn("an operator was refused", "remote", from.String())
			}
			return name, role == auth.RoleOperate, err
		}
	}
	return g.Handler(next), nil
}

// newLogins makes what knows who clients are.
func (s *Server) newLogins() error {
	cfg := resolve.Auth(s.cfg.Auth)
	cfg.Logger, cfg.OnUsersReload = s.log, s.sessions.RecheckUsers
	var err error
	s.env.Logins, err = auth.New(cfg)
	s.env.LoginThrottle, s.env.Logs.AuthFailures = auth.NewLoginThrottle(), loglimit.New(1, s.turnedAwayMore)
	return err
}

// turnedAwayMore tells of refused logins that turnAway did not tell of.
func (s *Server) turnedAwayMore(r loglimit.Summary) {
	s.audit.Warn("client.auth_failed", "remote", r.Remote(), "code", r.Event, "repeated", r.Count)
}

// Admin returns the HTTP side for operators, which the listener admin serves, without what changes something: /livez, /readyz,
// /metrics and the API. It asks nobody who he is: mount it where only operators come.
func (s *Server) Admin() http.Handler { return admin.ReadOnly(s.operator.Handler()) }

// newOperator returns the implementation of the admin API for this server.
func (s *Server) newOperator() *operator.Operator {
	settings := make([]admin.Setting, len(s.cfg.Settings))
	for i, setting := range s.cfg.Settings {
		settings[i] = admin.Setting(setting)
	}
	return operator.New(operator.Config{
		Node: adminNode{s}, Env: s.env, Sessions: s.sessions,
		Destinations: s.cfg.Destinations, Settings: settings, LogLevel: s.cfg.LogLevel,
	})
}

// adminNode implements operator.Node. It is a separate type to keep these methods out of the API of Server.
type adminNode struct{ server *Server }

func (n adminNode) IsStarted() bool                        { return n.server.live.Load() }
func (n adminNode) Ready() error                           { return n.server.Ready() }
func (n adminNode) Checks() []admin.Check                  { return n.server.checks() }
func (n adminNode) Sample() metrics.Sample                 { return n.server.sample() }
func (n adminNode) Drain(ctx context.Context) (int, error) { return n.server.drain(ctx) }

func (n adminNode) Describe() admin.Overview {
	cfg := &n.server.cfg
	v := admin.Overview{
		Version: cfg.Version, Listeners: []admin.Listener{},
		MaxConnections: cfg.Limits.Connections, MemoryLimit: uint64(cfg.MemoryLimit), AuthMode: cfg.Auth.Mode,
	}
	if !n.IsStarted() {
		v.NotReady = operator.ErrNotStarted.Error()
		return v
	}
	st := n.server.Status()
	v.NotReady = st.NotReady
	v.NATS = admin.NATS{
		Mode: st.NATS.Mode, Version: st.NATS.ServerVersion, Server: st.NATS.ServerName, Cluster: st.NATS.Cluster,
		Address: st.NATS.Address, Store: st.NATS.StoreDir, Replicas: st.NATS.Replicas, Durability: st.Durability,
	}
	for _, l := range st.Listeners {
		v.Listeners = append(v.Listeners, admin.Listener(l))
	}
	return v
}

func (n adminNode) Subscribe(
	ctx context.Context, destination string, headers map[string]string, handle func(session.Message),
) (admin.Tail, error) {
	sub, err := n.server.Subscribe(ctx, destination, headers, func(_ context.Context, m Message) error {
		handle(session.Message{Destination: m.Destination, Headers: m.Headers, Body: m.Body})
		return nil
	})
	if err != nil {
		return nil, err
	}
	return sub, nil
}
