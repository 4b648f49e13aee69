package operator

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/access"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
)

// MaxBodyBytes implements admin.Server.
func (o *Operator) MaxBodyBytes() int64 { return int64(o.cfg.Env.Limits.Body) }

// Publish implements admin.Server. The message takes the path of the host application's messages, so the hooks do
// not apply, and the policy applies only to a team member.
func (o *Operator) Publish(ctx context.Context, destination string, headers map[string]string, body []byte) error {
	if !o.cfg.Node.IsStarted() {
		return ErrNotStarted
	}
	// The name of an admin token is not a user name, even if a user has the same name.
	if _, hasUserID := headers["user-id"]; hasUserID && o.cfg.Env.VerifyUserID && !permissionsOf(ctx).isTeam() {
		return badRequestError("header user-id cannot be set, because an operator is not a logged-in user (see headers.verify_user_id)")
	}
	if err := o.checkPublishDestination(permissionsOf(ctx), destination); err != nil {
		return err
	}
	err := o.cfg.Node.Publish(ctx, destination, headers, body)
	var clientErr *clienterr.Error
	if errors.As(err, &clientErr) {
		if status := statusOfReason(clienterr.ReasonOfText(clientErr.Text)); status != http.StatusServiceUnavailable {
			return &admin.StatusError{Status: status, Text: clientErr.Text}
		}
	}
	o.auditChange(ctx, "message.published", err, "destination", clienterr.Printable(destination), "bytes", len(body))
	if err != nil {
		return fmt.Errorf("the message was not confirmed, but may have been published: %w", err)
	}
	return nil
}

// checkPublishDestination rejects the destinations that belong to a connection, a user or an unknown host, or that
// expect a reply. The SEND path makes all other checks.
func (o *Operator) checkPublishDestination(p permissions, destination string) error {
	for part := range strings.SplitSeq(destination, ",") {
		route, err := o.cfg.Env.Router.Parse(router.TrimOptions(part), router.Send)
		if err == nil && route.Pattern != router.Queues && route.Pattern != router.Events && route.Pattern != router.Store {
			return badRequestError("cannot publish to %q: the destination must be a queue, a topic, a stored topic or an exchange", part)
		}
		// A denied destination gets the same response whether or not its host exists.
		if err := o.checkHost(route); err != nil && access.IsAllowed(p.session, authz.Write, &route) {
			return err
		}
	}
	return nil
}

// statusOfReason returns the HTTP status for an element of clienterr.AllReasons.
func statusOfReason(reason string) int {
	switch reason {
	case "denied":
		return http.StatusForbidden
	case "queue_full", "queue_limit":
		return http.StatusConflict
	case "store", "stream_gone", "publish_timeout", "nats_unavailable", "internal":
		return http.StatusServiceUnavailable
	}
	return http.StatusBadRequest
}
