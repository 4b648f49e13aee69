package policy

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/resolve"
)

// pushTimeout limits how long the "policy push" command waits for NATS.
const pushTimeout = 15 * time.Second

func newPushCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "push FILE",
		Short: "Publish a policy to all nodes",
		Long: `Validate a policy and store it in the NATS key-value bucket natstomp_policy.
Every node with "authz.kv: true" applies the new policy immediately. An invalid
policy is not stored.

The command requires external NATS, and connects with the same configuration as
"natstomp serve". It creates the bucket if necessary. The bucket keeps the last
10 revisions.`,
		Example: "  natstomp policy push policy.csv\n  natstomp policy push policy.csv --nats-url nats://n1.example:4222",
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 1 {
				return nil
			}
			return cli.NewUsageError(c, fmt.Errorf("expected one policy file, got %d", len(args)))
		},
	}
	source := settings.AddFlags(c, p)
	source.HideFlagsExcept("nats.url", "nats.context", "nats.creds")
	c.RunE = func(c *cobra.Command, args []string) error {
		config, err := source.Config("nats", "cluster", "authz.model")
		if err != nil {
			return err
		}
		text, err := cli.ReadFile(args[0])
		if err != nil {
			return err
		}
		ctx, cancel := context.WithTimeout(c.Context(), pushTimeout)
		defer cancel()
		revision, err := pushPolicy(ctx, config, args[0], text)
		var policyErr *authz.PolicyError
		if errors.As(err, &policyErr) {
			_, _ = fmt.Fprintln(p.Stderr, policyErr)
			return errors.New("the policy is invalid and was not pushed")
		}
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(p.Stdout, "Pushed %s as revision %d.\n", args[0], revision)
		return err
	}
	return c
}

const (
	// pushRetryInterval is the pause between two attempts to store a policy.
	pushRetryInterval = 100 * time.Millisecond
	// closeTimeout limits the time for closing the NATS connections.
	closeTimeout = 5 * time.Second
)

// pushPolicy validates a policy and stores it in the key-value bucket of the external NATS server. Every node that has
// authz.kv enabled loads its policy from that bucket. pushPolicy returns the revision of the stored policy. If storing
// fails, it retries until ctx is done and then returns the last error.
func pushPolicy(ctx context.Context, c connector.Config, fileName string, text []byte) (revision uint64, err error) {
	if !c.NATS.External() {
		return 0, errors.New("policy push requires external NATS (nats.url); with the embedded NATS server, set authz.policy to a file")
	}
	if err := resolve.CheckPolicy(c.Authz, fileName, text); err != nil {
		return 0, err
	}
	b, err := broker.Start(ctx, c.NATS, broker.Options{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, b.Stop(closeTimeout, broker.DeliveryWatermarks{})) }()
	var lastErr error
	put := func() (revision uint64, _ error) {
		if lastErr = b.ProbeJetStream(ctx); lastErr == nil {
			revision, lastErr = broker.PutPolicy(ctx, b.JS, b.Replicas(), text)
		}
		return revision, lastErr
	}
	revision, _ = backoff.Retry(ctx, put,
		backoff.WithBackOff(backoff.NewConstantBackOff(pushRetryInterval)), backoff.WithMaxElapsedTime(0))
	return revision, warning.Explain(lastErr)
}
