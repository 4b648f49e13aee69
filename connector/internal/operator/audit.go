package operator

import (
	"context"
	"slices"

	"github.com/natstomp/natstomp/connector/internal/admin"
)

// auditChange records a request that has changed something, or may have. err is the request's error. A request can fail
// after NATS has carried it out, for example because the caller hangs up, so a failure is recorded too.
func (o *Operator) auditChange(ctx context.Context, event string, err error, attrs ...any) {
	o.cfg.Env.Logs.Audit.Info(event, slices.Concat([]any{"by", admin.CallerName(ctx)}, attrs, []any{"confirmed", err == nil})...)
}
