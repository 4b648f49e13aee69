package connector

import (
	"context"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strings"

	"github.com/natstomp/natstomp/connector/access"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/connector/internal/operator"
	"github.com/natstomp/natstomp/connector/internal/session"
	"github.com/natstomp/natstomp/connector/logging"
	"github.com/natstomp/natstomp/connector/resolve"
)

// The operator's name in the audit log for requests with a token that has no name.
const (
	localOperatorName     = "(token file)"
	generatedOperatorName = "(generated token)" // for Config.AdminToken
)

// protectAdminListener makes the admin listener require credentials, and keeps it usable for the host application and
// the natstomp command. Call it if clients must log in, because the admin API bypasses their logins.
func (c *Config) protectAdminListener() {
	if c.AdminToken == "" {
		c.AdminToken = Secret(auth.NewAdminToken())
	}
	if c.AdminTokenDirs == nil {
		c.AdminTokenDirs = auth.AdminTokenDirs(os.Getenv)
	}
}

// AdminToken returns a token with full access to the admin listener: Config.AdminToken, or else the random token that
// [New] generates if clients must log in. Otherwise it returns "".
func (s *Server) AdminToken() Secret { return s.cfg.AdminToken }

// openAdminListener opens the admin listener. If it requires credentials, it also writes the token file for the
// natstomp command, before it serves the first request.
func (s *Server) openAdminListener() error {
	cfg := s.cfg.Listeners.Admin
	// The error is ignored because Config.Validate has already checked the address.
	listenHost, _, _ := net.SplitHostPort(cfg.Address)
	accessGuard := admin.AccessGuard{
		ListenerHost: listenHost, Hostnames: cfg.Hostnames, ProtectMetrics: cfg.ProtectMetrics, AuthFailureDelay: s.env.LoginThrottle.RecordFailure,
	}
	spec := adminListenSpec(cfg)
	if len(cfg.Tokens) == 0 && cfg.Roles.IsEmpty() && s.cfg.AdminToken == "" {
		return s.openHTTPListener(spec, accessGuard.Handler(s.adminService.Handler()))
	}
	operators, err := auth.NewOperators(cfg.Tokens)
	if err != nil {
		return err
	}
	if !cfg.Roles.IsEmpty() {
		accessGuard.LogIn, accessGuard.IsTokenName = s.logInToAdminListener, operators.HasName
	}
	localToken := auth.NewAdminToken()
	accessGuard.Authenticate = func(ctx context.Context, token string, clientIP netip.Addr) (string, bool, error) {
		if localToken.Matches(token) {
			return localOperatorName, true, nil
		}
		if s.cfg.AdminToken != "" && auth.AdminToken(s.cfg.AdminToken.Reveal()).Matches(token) {
			return generatedOperatorName, true, nil
		}
		name, role, err := operators.Authenticate(ctx, token, clientIP)
		// A caller that hangs up early is logged too. A cached token is accepted at once, so the delay alone has
		// already told the caller that its guess is wrong.
		if err != nil && (!auth.IsUnavailable(err) || ctx.Err() != nil) {
			s.env.Logs.AuditLimiter.Logger(s.auditLog, clientIP).Warn("admin.auth_failed", "remote", clientIP.String())
		}
		return name, role == auth.RoleOperate, err
	}
	if len(s.cfg.AdminTokenDirs) > 0 {
		spec.whileServing = func(address net.Addr) func() { return s.writeTokenFile(localToken, address) }
	}
	return s.openHTTPListener(spec, localToken.AnswerChallenges(accessGuard.Handler(s.adminService.Handler())))
}

// writeTokenFile writes the token file of the admin listener at address, and returns a function that removes the file.
// A failure is only logged, because the configured tokens still work.
func (s *Server) writeTokenFile(token auth.AdminToken, address net.Addr) (remove func()) {
	path, err := token.WriteFile(s.cfg.AdminTokenDirs, address.String())
	if err != nil {
		s.log.Warn("failed to write the admin token file; admin commands need --admin-token-file", "err", err)
		return func() {}
	}
	s.log.Info("wrote the admin token file", "path", path)
	return func() { token.RemoveFile(path) }
}

// initAuthentication creates the client authenticator, the login throttle and the log limiter for failed logins.
func (s *Server) initAuthentication() error {
	var err error
	s.env.AuthService, err = auth.New(auth.Config{
		Auth: s.cfg.Auth, RequiresCertificate: s.cfg.authMode() == "certificates", Logger: s.log, OnUsersReload: s.sessions.RecheckUsers,
	})
	s.env.LoginThrottle, s.env.Logs.AuthFailureLimiter = auth.NewLoginThrottle(), logging.NewLimiter(1, s.logSuppressedAuthFailures)
	return err
}

// logSuppressedAuthFailures writes one audit record for a series of failed logins that the log limiter suppressed.
func (s *Server) logSuppressedAuthFailures(summary logging.Summary) {
	code, name, _ := strings.Cut(summary.Event, " ")
	s.auditLog.Warn("client.auth_failed", "remote", summary.RemoteLogValue(), "identity", name, "code", code, "repeated", summary.SuppressedCount)
}

// Admin returns a handler for the read-only endpoints of the admin listener: /livez, /readyz, /metrics and the
// read-only part of the admin API. The handler does not authenticate requests, so mount it where only operators can
// reach it. The API refuses a DNS name that is not in listeners.admin.hostnames.
func (s *Server) Admin() http.Handler {
	guard := admin.AccessGuard{Hostnames: s.cfg.Listeners.Admin.Hostnames}
	return guard.RequireTrustedHost(admin.ReadOnlyHandler(s.adminService.Handler()))
}

// newAdminService returns the implementation of the admin API for this server.
func (s *Server) newAdminService() *operator.Operator {
	settings := make([]adminapi.Setting, len(s.cfg.Settings))
	for i, setting := range s.cfg.Settings {
		settings[i] = adminapi.Setting(setting)
	}
	return operator.New(operator.Config{
		Node: adminNode{s}, Env: s.env, Sessions: s.sessions, Version: s.cfg.Version,
		Destinations: s.cfg.Destinations, Settings: settings, SettingDigests: s.newSettingDigestsFunc(), LogLevel: s.cfg.LogLevel,
		Explainer: access.Explainer{
			Parser: s.env.Parser(), Authorizer: s.env.Authorizer, AuthMode: s.cfg.authMode(), Users: s.env.AuthService,
			AcceptsCertificates: len(resolve.ClientCAFiles(s.cfg.Listeners)) > 0,
			HasAllowHook:        s.cfg.Hooks.Allow != nil,
		},
	})
}

// adminNode implements operator.Node. It is a separate type to keep these methods out of the API of Server.
type adminNode struct{ server *Server }

func (n adminNode) IsStarted() bool                        { return n.server.natsStarted.Load() }
func (n adminNode) Ready() error                           { return n.server.Ready() }
func (n adminNode) StoreError() error                      { return n.server.storeError() }
func (n adminNode) Checks() []adminapi.CheckResult         { return n.server.readinessChecks() }
func (n adminNode) Sample() metrics.Sample                 { return n.server.sampleMetrics() }
func (n adminNode) Drain(ctx context.Context) (int, error) { return n.server.drain(ctx) }

// Describe returns the node's version, limits, readiness, warnings, listeners and NATS server for the admin API.
func (n adminNode) Describe() adminapi.Overview {
	cfg := &n.server.cfg
	overview := adminapi.Overview{
		Version: cfg.Version, Listeners: []adminapi.Listener{}, Warnings: []adminapi.Warning{},
		MaxConnections: cfg.Limits.Connections, MemoryLimitBytes: uint64(cfg.MemoryLimit), AuthMode: cfg.authMode(),
	}
	if !n.IsStarted() {
		overview.NotReadyReason = operator.ErrNotStarted.Error()
		return overview
	}
	status := n.server.Status()
	overview.NotReadyReason = status.NotReadyReason
	overview.NATS = adminapi.NATSInfo{
		Mode: status.NATS.Mode, Version: status.NATS.ServerVersion, ServerName: status.NATS.ServerName,
		ClusterName: status.NATS.Cluster, Address: status.NATS.Address, StoreDir: status.NATS.StoreDir,
		Replicas: status.NATS.Replicas, Durability: status.Durability,
	}
	for _, l := range status.Listeners {
		overview.Listeners = append(overview.Listeners, adminapi.Listener(l))
	}
	for _, w := range n.server.currentWarnings().List() {
		overview.Warnings = append(overview.Warnings, adminapi.Warning{Kind: string(w.Kind), Key: w.Key, Text: w.Text, Since: w.Since})
	}
	return overview
}

// Publish sends a message for the admin API endpoint /api/v1/messages.
func (n adminNode) Publish(ctx context.Context, destination string, headers map[string]string, body []byte) error {
	if _, err := newInProcessFrame(frame.Send, nil, headers, nil); err != nil {
		return clienterr.Newf("%v", err)
	}
	return n.server.publishAs(ctx, teamMemberOf(ctx), destination, headers, body)
}

// Subscribe subscribes for the admin API endpoint /api/v1/tail, which streams a topic's messages to an operator.
func (n adminNode) Subscribe(
	ctx context.Context, destination string, headers map[string]string, onMessage func(session.HookMessage),
) (admin.TailSubscription, error) {
	sub, err := n.server.subscribeAs(ctx, teamMemberOf(ctx), destination, headers, func(_ context.Context, m Message) error {
		onMessage(session.HookMessage{Destination: m.Destination, Headers: m.Headers, Body: m.Body})
		return nil
	})
	if err != nil {
		return nil, err
	}
	return sub, nil
}
