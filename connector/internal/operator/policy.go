package operator

import (
	"context"
	"log/slog"
	"net/http"
	"strings"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/resolve"
)

// Policy implements admin.Server.
func (o *Operator) Policy() adminapi.PolicyStatus {
	if o.cfg.Env.Authorizer == nil {
		return adminapi.PolicyStatus{}
	}
	status := o.cfg.Env.Authorizer.Status()
	p := adminapi.PolicyStatus{Enforced: true, PolicyEpoch: status.PolicyEpoch, PolicyOrigin: status.PolicyOrigin, RuleCount: status.RuleCount}
	if status.PolicyEpoch > 0 {
		p.LoadedAt = &status.LoadedAt
	}
	if status.Err != nil {
		p.LoadError = status.Err.Error()
	}
	return p
}

// Explain implements admin.Server.
func (o *Operator) Explain(q admin.PolicyQuery) (any, error) {
	action, ok := authz.ParseAction(q.Action)
	if !ok {
		return nil, badRequestError("invalid action %q: must be read or write", q.Action)
	}
	resource, channel, err := resolve.PolicyResourceAndChannel(o.cfg.Destinations, action, q.Destination)
	if err != nil {
		return nil, badRequestError("%v", err)
	}
	switch {
	case resource == "":
		return authz.Explanation{Allowed: true, Reason: "the destination is private to the connection and needs no permission"}, nil
	case o.cfg.Env.Authorizer == nil:
		return authz.Explanation{Allowed: true, Reason: "no policy is configured and auth.mode is none"}, nil
	}
	session, err := o.cfg.Env.Authorizer.NewSession(q.Identity, q.Roles)
	if err != nil {
		return authz.Explanation{Reason: "login rejected: " + err.Error()}, nil
	}
	return session.Explain(action, resource, channel), nil
}

// LogLevel implements admin.Server.
func (o *Operator) LogLevel() (string, error) {
	if o.cfg.LogLevel == nil {
		return "", conflictError("the log level is controlled by the host application")
	}
	text, err := o.cfg.LogLevel.MarshalText()
	return strings.ToLower(string(text)), err
}

// SetLogLevel implements admin.Server.
func (o *Operator) SetLogLevel(ctx context.Context, name string) error {
	if _, err := o.LogLevel(); err != nil {
		return err
	}
	var level slog.Level
	if err := level.UnmarshalText([]byte(name)); err != nil {
		return badRequestError("invalid log level %q: must be debug, info, warn or error", name)
	}
	o.cfg.LogLevel.Set(level)
	o.cfg.Env.Logs.Audit.Info("log.level", "by", admin.CallerName(ctx), "level", level.String())
	return nil
}

// Drain implements admin.Server.
func (o *Operator) Drain(ctx context.Context) (int, error) {
	if !o.cfg.Node.IsStarted() {
		return 0, ErrNotStarted
	}
	o.cfg.Env.Logs.Audit.Info("server.drained", "by", admin.CallerName(ctx))
	closedCount, err := o.cfg.Node.Drain(ctx)
	if err != nil { // A plain error would be explained as a failure of NATS.
		return closedCount, statusError(http.StatusServiceUnavailable, "%v", err)
	}
	return closedCount, nil
}
