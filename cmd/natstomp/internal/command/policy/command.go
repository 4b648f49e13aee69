package policy

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/policies"
)

func NewCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "policy",
		Short: "Check, test, explain and push a policy",
		Long: "policy works with the files that say who may do what (authz.policy, authz.model). Only push needs NATS.\n" +
			"How they are written is in docs/policies.md.",
		Args: cli.RequireSubcommand,
		RunE: func(*cobra.Command, []string) error { return nil },
	}
	c.AddCommand(newCheckCommand(p), newTestCommand(p), newExplainCommand(p), newPushCommand(p))
	return c
}

const modelFlagUsage = "Casbin model `file`; without one the one that is built in"

// policy fills in the files that are not named: those of the configuration.
func resolvePolicyFiles(source *settings.Source, policy, model string) (string, string, error) {
	if policy != "" {
		return policy, model, nil
	}
	config, err := source.Config()
	switch {
	case err != nil:
		return "", "", err
	case config.Authz.KV:
		return "", "", errors.New("no policy is named, and that of the configuration is in the bucket natstomp_policy (authz.kv)")
	case config.Authz.Policy == "":
		return "", "", errors.New("no policy is named, and the configuration has no authz.policy")
	case model == "":
		model = config.Authz.Model
	}
	return config.Authz.Policy, model, nil
}

// loadPolicy returns an authorizer with the policy of a file. The faults of a policy are shown here.
func loadPolicy(p cli.Process, policy, model string) (*authz.Authorizer, error) {
	config := authz.Config{Model: policies.Model}
	if model != "" {
		text, err := os.ReadFile(filepath.Clean(model))
		if err != nil {
			return nil, fmt.Errorf("%s: cannot be read: %s", model, cli.FileErrorReason(err))
		}
		config.Model = string(text)
	}
	a, err := authz.New(config)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", model, err)
	}
	err = authz.NewFile(a, policy).Reload()
	var refused *authz.PolicyError
	if errors.As(err, &refused) {
		_, _ = fmt.Fprintln(p.Stderr, refused)
		return nil, errors.New("the policy is refused whole")
	}
	return a, err
}

func newCheckCommand(p cli.Process) *cobra.Command {
	var model string
	c := &cobra.Command{
		Use:   "check [FILE ...]",
		Short: "Show all that is wrong with a policy",
		Long: "check reads policies as serve does and shows all that is wrong with them at once, with line and reason. serve takes\n" +
			"a policy whole or not at all. Without FILE it checks authz.policy of the configuration. It exits with 1 if there is\n" +
			"any fault.",
		Example: "  natstomp policy check policy.csv\n  natstomp policy check --model model.conf policy.csv\n  natstomp policy check --config natstomp.yaml",
	}
	c.Flags().StringVar(&model, "model", "", modelFlagUsage)
	source := settings.AddFlags(c, p)
	c.RunE = func(_ *cobra.Command, args []string) error {
		if len(args) == 0 {
			file, used, err := resolvePolicyFiles(source, "", model)
			if err != nil {
				return err
			}
			args, model = []string{file}, used
		}
		var failed error
		for _, file := range args {
			a, err := loadPolicy(p, file, model)
			switch {
			case err != nil && len(args) > 1:
				_, _ = fmt.Fprintln(p.Stderr, err)
				failed = errors.New("not all policies are good")
			case err != nil:
				failed = err
			default:
				st := a.Status()
				_, _ = fmt.Fprintf(p.Stdout, "%s: good, %s and %s\n", file, cli.Plural(st.Rules, "rule"), cli.Plural(st.Links, "role line"))
			}
		}
		return failed
	}
	return c
}

// accessRequest is what somebody wants to do. Without a resource no right is needed.
type accessRequest struct {
	action   authz.Action
	resource string
	channel  string
	words    []string // As it was written.
}

// accessRequestSyntax says how a wish is written.
const accessRequestSyntax = "an action and a destination, such as: read /topic/orders/eu; or an action, a resource and a channel, such as: read events orders.eu"

// parseAccessRequest reads an action and a destination, which is understood as the configuration has it; or an action, a resource
// and a channel.
func parseAccessRequest(words []string, source *settings.Source) (w accessRequest, err error) {
	destination := len(words) == 2 && authz.CheckResource(words[1]) != nil // Else the channel was forgotten.
	if !destination && len(words) != 3 {
		return w, errors.New("wanted: " + accessRequestSyntax)
	}
	var ok bool
	if w.action, ok = authz.ParseAction(words[0]); !ok {
		return w, fmt.Errorf("action %q is not one of read, write", words[0])
	}
	w.words = words
	if destination {
		config, err := source.Config()
		if err == nil {
			w.resource, w.channel, err = config.PolicyTarget(w.action, words[1])
		}
		return w, err
	}
	w.resource, w.channel = words[1], words[2]
	if err := authz.CheckResource(words[1]); err != nil {
		return w, err
	}
	if err := authz.CheckChannel(w.action, w.channel); err != nil {
		return w, fmt.Errorf("channel %q %w", w.channel, err)
	}
	return w, nil
}

// splitAccessRequest returns the words of a wish that is one text. What comes last, destination or channel, may have blanks inside.
func splitAccessRequest(text string) []string {
	action, rest, _ := strings.Cut(strings.TrimSpace(text), " ")
	rest = strings.TrimSpace(rest)
	resource, channel, more := strings.Cut(rest, " ")
	if more && authz.CheckResource(resource) == nil {
		return []string{action, resource, strings.TrimSpace(channel)}
	}
	return []string{action, rest}
}

func (w accessRequest) String() string { return strings.Join(w.words, " ") }

// explain asks a session.
func (w accessRequest) explain(s *authz.Session) authz.Explanation {
	if w.resource == "" {
		return authz.Explanation{Allowed: true, Reason: "no right is needed, it belongs to its connection"}
	}
	return s.Explain(w.action, w.resource, w.channel)
}

// accessRequestArgs wants the words of a wish.
func accessRequestArgs(c *cobra.Command, args []string) error {
	if len(args) < 2 {
		return cli.NewUsageError(c, errors.New("wanted: "+accessRequestSyntax))
	}
	return cli.MaxArgs(3)(c, args)
}

// fileArgs wants one file or more.
func fileArgs(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return cli.NewUsageError(c, errors.New("a file is missing"))
	}
	return nil
}
