package connector

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

var (
	errNoAdminRole = &admin.StatusError{Status: http.StatusUnauthorized, Text: "this user has no role that may sign in (see listeners.admin.roles)"}
	errLoginEnded  = errors.New("the login has expired or changed: sign in again")
)

// logInToAdminListener authenticates a request with a STOMP login, and audits a failure.
func (s *Server) logInToAdminListener(ctx context.Context, c auth.Credentials) (admin.Caller, error) {
	loginCtx, cancel := context.WithTimeout(ctx, s.env.Limits.ConnectTimeout)
	defer cancel()
	audit := s.env.Logs.AuditLimiter.Logger(s.auditLog, c.RemoteIP).With("remote", c.RemoteIP.String())
	var caller admin.Caller
	identity, err := s.env.AuthService.Authenticate(loginCtx, c)
	if err == nil {
		caller, err = s.newAdminCaller(identity)
		caller.Audit = audit
	}
	// As with an admin token, a caller that hangs up early has learned that its guess is wrong.
	if err != nil && (!auth.IsUnavailable(err) || ctx.Err() != nil) {
		name, reason := identity.Name, err.Error()
		if refusal, ok := errors.AsType[*auth.RefusedError](err); ok {
			name, reason = cmp.Or(name, refusal.Name), refusal.Reason
		}
		audit.Warn("admin.auth_failed", "identity", clienterr.Printable(name), "reason", clienterr.Printable(reason))
	}
	return caller, err
}

// newAdminCaller gives a verified identity the access that listeners.admin.roles grants.
func (s *Server) newAdminCaller(identity auth.Identity) (caller admin.Caller, err error) {
	hasAnyOf := func(roles []string) bool {
		return slices.ContainsFunc(identity.Roles, func(role string) bool { return slices.Contains(roles, role) })
	}
	switch roles := s.cfg.Listeners.Admin.Roles; {
	case hasAnyOf(roles.Operate):
	case hasAnyOf(roles.Read):
		caller.ReadOnly = true
	case hasAnyOf(roles.Team):
		caller.IsTeamMember = true
		caller.Permissions, err = s.env.Authorizer.NewSession(identity.Name, identity.Roles, identity.Claims)
	default:
		err = errNoAdminRole
	}
	caller.Name, caller.Identity = identity.Name, identity
	caller.Recheck = func() error {
		current, err := s.env.AuthService.Recheck(identity)
		if err != nil || !slices.Equal(current.Roles, identity.Roles) || !identity.Expires.IsZero() && time.Now().After(identity.Expires) {
			return errLoginEnded
		}
		return nil
	}
	return caller, err
}

// teamMemberOf returns the identity of the team member who sent an admin request, or nil for an administrator.
func teamMemberOf(ctx context.Context) *auth.Identity {
	if caller := admin.CallerOf(ctx); caller.IsTeamMember {
		return &caller.Identity
	}
	return nil
}
