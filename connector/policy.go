package connector

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/resolve"
)

// newRights makes what decides over rights (DESIGN section 6): without a policy everything is allowed in auth.mode none,
// and nothing otherwise. A policy of the NATS bucket comes later.
func (s *Server) newRights() error {
	cfg := s.cfg.Authz
	if cfg.Policy == "" && !cfg.KV {
		if s.cfg.Auth.Mode == "none" {
			return nil
		}
		s.log.Warn("nothing is allowed to anybody: auth.mode is " + s.cfg.Auth.Mode + " and there is no authz.policy")
	}
	model, err := resolve.PolicyModel(cfg)
	if err != nil {
		return err
	}
	s.env.Authorizer, err = authz.New(authz.Config{Model: model, Changed: s.policyChanged, Logger: s.log})
	if err != nil {
		return fmt.Errorf("authz.model: %w", err)
	}
	if cfg.Policy == "" {
		return nil
	}
	s.policy = authz.NewFile(s.env.Authorizer, cfg.Policy)
	if err := s.policy.Reload(); err != nil {
		return fmt.Errorf("authz.policy: %w", err)
	}
	return nil
}

// watchFiles follows the files of policy, users and keys until ctx ends.
func (s *Server) watchFiles(ctx context.Context) {
	s.wg.Go(func() { s.env.Logins.Run(ctx) })
	if s.cfg.Authz.KV {
		s.wg.Go(func() { s.followBucket(ctx) })
	}
	if s.policy != nil {
		s.wg.Go(func() {
			if err := s.policy.Run(ctx); err != nil {
				s.log.Error("the policy file cannot be watched; SIGHUP still loads it", "err", err)
			}
		})
	}
}

// Reload reads the policy file, the users file, the key files and the certificates again, which also happens by itself
// when they change. What has a fault is refused whole, and what was in force before stays. The error has every fault.
// Connections are kept; those that lost a right that they use get an ERROR. It is safe for concurrent use.
func (s *Server) Reload() error {
	err := errors.Join(s.reloadCertificates(), s.env.Logins.Reload())
	if s.policy != nil {
		err = errors.Join(err, s.policy.Reload())
	}
	return err
}

// settingsFault is why what is in force is not what the files or the bucket say, or nil.
func (s *Server) settingsFault() error {
	if s.env.Authorizer == nil {
		return nil
	}
	if st := s.env.Authorizer.Status(); st.Err != nil {
		return fmt.Errorf("policy refused, the one before stays: %w", firstLine(st.Err))
	} else if s.cfg.Authz.KV && st.Epoch == 0 {
		return errors.New("no policy yet in the NATS bucket " + broker.PolicyBucket)
	}
	if err := s.env.Logins.LoadError(); err != nil {
		return fmt.Errorf("file of auth refused, what it said before stays: %w", firstLine(err))
	}
	return s.env.Logins.Ready()
}

// firstLine shortens an error of many lines for those who only ask whether there is one.
func firstLine(err error) error {
	first, rest, more := strings.Cut(err.Error(), "\n")
	if !more {
		return err
	}
	return fmt.Errorf("%s (and %d more faults)", first, strings.Count(rest, "\n")+1)
}

// policyChanged hears of each policy that was taken or refused.
func (s *Server) policyChanged(st authz.Status) {
	if st.Err != nil {
		s.audit.Error("policy.refused", "epoch", st.Epoch, "err", st.Err)
		return
	}
	s.audit.Info("policy.reloaded", "epoch", st.Epoch, "origin", st.Origin, "rules", st.Rules, "links", st.RoleBindings)
	s.sessions.RecheckPermissions()
}

var errNoPolicy = &clienterr.Error{Text: "there is no policy yet, try again later"}

// followBucket takes each policy of the NATS bucket in force, until ctx ends.
func (s *Server) followBucket(ctx context.Context) {
	follow := func() error {
		if err := s.broker.Ready(); err != nil {
			return err
		}
		return broker.WatchPolicy(ctx, s.broker.JS, s.broker.Replicas(), s.takePolicy)
	}
	s.keepTrying(ctx, "the policy cannot be followed, trying on", follow)
}

// takePolicy takes a policy of the bucket in force; policyChanged tells of it.
func (s *Server) takePolicy(revision uint64, text []byte) {
	if text == nil {
		s.env.Authorizer.ReportLoadError(broker.PolicyBucket, errors.New("the policy was deleted"))
		return
	}
	_ = s.env.Authorizer.Load(fmt.Sprintf("%s, revision %d", broker.PolicyBucket, revision), text)
}
