package operator

import (
	"context"
	"log/slog"
	"net/http"
	"strings"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/access"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/admin"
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
	claims, err := access.ParseClaims(q.Claims)
	if err != nil {
		return nil, badRequestError("%v", err)
	}
	explainer := o.cfg.Explainer
	if o.cfg.Node.IsStarted() {
		explainer.Parser.Queues = o.bridge
	}
	explanation, err := explainer.Explain(access.Request{Identity: q.Identity, Roles: q.Roles, Claims: claims, Action: action, Destination: q.Destination})
	if err != nil {
		return nil, badRequestError("%v", err)
	}
	return explanation, nil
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
