package connector

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/resolve"
)

// errNoPolicy is the error for clients that connect before the first policy has been loaded from the NATS bucket.
var errNoPolicy = &clienterr.Error{Text: "no authorization policy is loaded yet, try again later"}

// initAuthorization creates the authorizer and loads the policy file. Without a policy, all actions are allowed if
// auth.mode is none, and all are denied otherwise. A policy stored in the NATS bucket is loaded after Start.
func (s *Server) initAuthorization() error {
	cfg := s.cfg.Authz
	if cfg.Policy == "" && !cfg.KV {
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
	if s.cfg.Authz.KV {
		s.wg.Go(func() { s.watchPolicyBucket(ctx) })
	}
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

// missingAuthSettingsError returns an error if the node has no policy or no keys yet, and so cannot serve any client.
// A failed reload is not such an error, because the previous version stays active.
func (s *Server) missingAuthSettingsError() error {
	if s.cfg.Authz.KV {
		switch status := s.env.Authorizer.Status(); {
		case status.PolicyEpoch > 0:
		case status.Err != nil:
			return fmt.Errorf("waiting for a valid policy: %w", summarizeError(status.Err))
		default:
			return errors.New("waiting for a policy in the NATS bucket " + broker.PolicyBucket)
		}
	}
	return s.env.AuthService.Ready()
}

// failedReloads returns the text of a warning for each failed reload whose previous version is still active. The keys
// are those of warning.SettingsRejected.
func (s *Server) failedReloads() map[string]string {
	const advice = "; fix this before you restart the node"
	textByKey := map[string]string{}
	if s.env.Authorizer != nil {
		if status := s.env.Authorizer.Status(); status.Err != nil && status.PolicyEpoch > 0 {
			textByKey["policy"] = "failed to load the policy, so the previous policy stays active: " + summarizeError(status.Err).Error() + advice
		}
	}
	if err := s.env.AuthService.LoadError(); err != nil && s.env.AuthService.Ready() == nil {
		textByKey["authentication"] = "failed to reload the users or keys, so the previous ones stay active: " + summarizeError(err).Error() + advice
	}
	return textByKey
}

// currentWarnings returns the node's warnings, after updating those about failed reloads and certificates. NATS must
// have been started.
func (s *Server) currentWarnings() *warning.Set {
	s.bridge.Warnings.Replace(warning.SettingsRejected, s.failedReloads())
	s.bridge.Warnings.Replace(warning.ExpiringCertificate, s.expiringCertificates())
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
		s.auditLog.Error("policy.refused", "epoch", status.PolicyEpoch, "err", status.Err)
		return
	}
	s.auditLog.Info("policy.reloaded",
		"epoch", status.PolicyEpoch, "origin", status.PolicyOrigin, "rules", status.RuleCount, "role_assignments", status.RoleBindingCount)
	s.sessions.RecheckPermissions()
}

// watchPolicyBucket applies each revision of the policy in the NATS bucket, until ctx is done.
func (s *Server) watchPolicyBucket(ctx context.Context) {
	watch := func() error {
		if err := s.broker.CheckReady(); err != nil {
			return err
		}
		return broker.WatchPolicy(ctx, s.broker.JS, s.broker.Replicas(), s.applyBucketPolicy)
	}
	s.retryWithBackoff(ctx, "failed to watch the policy bucket; retrying", watch)
}

// applyBucketPolicy loads a policy revision from the NATS key-value bucket. A nil policyText means that the policy was
// deleted. Errors are reported through onPolicyChange.
func (s *Server) applyBucketPolicy(revision uint64, policyText []byte) {
	if policyText == nil {
		s.env.Authorizer.ReportLoadError(broker.PolicyBucket, errors.New("the policy was deleted"))
		return
	}
	_ = s.env.Authorizer.Load(fmt.Sprintf("%s, revision %d", broker.PolicyBucket, revision), policyText)
}
