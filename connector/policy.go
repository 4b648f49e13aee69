package connector

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/connector/resolve"
)

// initAuthorization creates the authorizer and loads the policy file. Without a policy, all actions are allowed if
// auth.mode is none, and all are denied otherwise.
func (s *Server) initAuthorization() error {
	cfg := s.cfg.Authz
	if cfg.Policy == "" {
		if s.cfg.Auth.Mode == "none" {
			return nil
		}
		s.log.Warn("all access is denied because auth.mode is " + s.cfg.Auth.Mode + " and authz.policy is not set")
	}
	model, err := resolve.PolicyModel(cfg)
	if err != nil {
		return err
	}
	s.env.Authorizer, err = authz.New(authz.Config{
		Model: model, SharedDeadLetterQueues: resolve.SharedDeadLetterQueues(&s.cfg.Queues, s.env.Router.Hosts()),
		OnLoadAttempt: s.onPolicyChange, Logger: s.log,
	})
	if err != nil {
		return fmt.Errorf("authz.model: %w", err)
	}
	if cfg.Policy == "" {
		return nil
	}
	s.policyFile = authz.NewPolicyFile(s.env.Authorizer, cfg.Policy)
	if err := s.policyFile.Reload(); err != nil {
		return fmt.Errorf("authz.policy: %w", err)
	}
	return nil
}

// startAuthWatchers starts the goroutines that reload the policy, the users file and the key files when they change.
// The goroutines run until ctx is done.
func (s *Server) startAuthWatchers(ctx context.Context) {
	s.wg.Go(func() { s.env.AuthService.Run(ctx) })
	if s.policyFile != nil {
		s.wg.Go(func() { s.policyFile.Run(ctx) })
	}
}

// Reload rereads the policy file, the users file, the key files and the TLS certificates. The Server also does this
// automatically when the files change.
//
// An invalid file is rejected as a whole, and its previous contents stay in effect. The returned error lists all
// problems. Connections stay open, except that a client that has lost a permission it is using receives an ERROR frame
// and is disconnected.
func (s *Server) Reload() error {
	err := errors.Join(s.reloadCertificates(), s.env.AuthService.Reload())
	if s.policyFile != nil {
		err = errors.Join(err, s.policyFile.Reload())
	}
	return err
}

// failedReloads returns the text of a warning for each failed reload whose previous version is still active. The keys
// are those of warning.SettingsRejected.
func (s *Server) failedReloads() map[string]string {
	const advice = "; fix this before you restart the node"
	textByKey := map[string]string{}
	if s.env.Authorizer != nil {
		if status := s.env.Authorizer.Status(); status.Err != nil {
			textByKey["policy"] = "failed to load the policy, so the previous policy stays active: " + summarizeError(status.Err).Error() + advice
		}
	}
	if err := s.env.AuthService.LoadError(); err != nil && s.env.AuthService.Ready() == nil {
		textByKey["authentication"] = "failed to reload the users or keys, so the previous ones stay active: " + summarizeError(err).Error() + advice
	}
	return textByKey
}

// currentWarnings returns the node's warnings, after updating those about failed reloads, certificates and memory.
// NATS must have been started.
func (s *Server) currentWarnings() *warning.Set {
	s.bridge.Warnings.Replace(warning.SettingsRejected, s.failedReloads())
	s.bridge.Warnings.Replace(warning.ExpiringCertificate, s.expiringCertificates())
	s.bridge.Warnings.Replace(warning.UnusableCertificate, s.unusableCertificates())
	s.bridge.Warnings.Replace(warning.MemoryExhausted, s.sessions.MemoryWarnings())
	return s.bridge.Warnings
}

// summarizeError shortens a multi-line error to its first line and a count of the remaining lines.
func summarizeError(err error) error {
	firstLine, remainingLines, isMultiline := strings.Cut(err.Error(), "\n")
	if !isMultiline {
		return err
	}
	return fmt.Errorf("%s (and %d more errors)", firstLine, strings.Count(remainingLines, "\n")+1)
}

// onPolicyChange is called after each attempt to load a policy. It writes an audit record and, if the policy was
// accepted, rechecks the permissions of all sessions.
func (s *Server) onPolicyChange(status authz.Status) {
	if status.Err != nil {
		attrs := []any{"epoch", status.PolicyEpoch, "err", status.Err}
		if status.PolicyEpoch > 0 {
			attrs = append(attrs, "note", "the previous policy still applies")
		}
		s.auditLog.Error("policy.refused", attrs...)
		return
	}
	s.auditLog.Info("policy.reloaded",
		"epoch", status.PolicyEpoch, "origin", status.PolicyOrigin, "rules", status.RuleCount, "role_assignments", status.RoleBindingCount)
	s.sessions.RecheckPermissions()
}
