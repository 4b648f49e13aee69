package policy

import (
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/connector/access"
	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/policies"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// NewCommand returns the policy command and its subcommands.
func NewCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "policy",
		Short: "Validate, test and explain permission policies",
		Long: `Work with policies. A policy is a file of rules that give users and roles
permission to read from and write to destinations. The format is described in
https://natstomp.github.io/natstomp/reference/policies/.`,
		Args: cli.RequireSubcommand,
		RunE: func(*cobra.Command, []string) error { return nil },
	}
	c.AddCommand(newCheckCommand(p), newTestCommand(p), newExplainCommand(p))
	return c
}

const modelFlagUsage = "Casbin model `file` (default: the built-in model)"

// resolvePolicyFiles returns the paths of the policy file and the model file. If policyFile is empty, the policy path
// comes from the configuration. The model path comes from the configuration only if both arguments are empty.
func resolvePolicyFiles(source *settings.Source, policyFile, modelFile string) (string, string, error) {
	if policyFile != "" {
		return policyFile, modelFile, nil
	}
	config, err := source.Config("authz")
	switch {
	case err != nil:
		return "", "", err
	case config.Authz.Policy == "":
		return "", "", errors.New("no policy file given, and authz.policy is not set")
	case modelFile == "":
		modelFile = config.Authz.Model
	}
	return config.Authz.Policy, modelFile, nil
}

// loadPolicy returns an authorizer for the policy file. An empty modelFile selects the built-in model. Errors in the
// policy are printed to stderr. source provides the shared dead-letter queues, and may be nil if the caller needs no
// decisions.
func loadPolicy(p cli.Process, source *settings.Source, policyFile, modelFile string) (*authz.Authorizer, error) {
	config := authz.Config{Model: policies.DefaultModel}
	if source != nil {
		serverConfig, err := source.Config("profile", "destinations.hosts", "queues.dead_letter_queue", "queues.settings")
		if err != nil {
			return nil, err
		}
		r, err := router.New(serverConfig.Destinations)
		if err != nil {
			return nil, err
		}
		config.SharedDeadLetterQueues = resolve.SharedDeadLetterQueues(&serverConfig.Queues, r.Hosts())
	}
	if modelFile != "" {
		text, err := cli.ReadFile(modelFile)
		if err != nil {
			return nil, err
		}
		config.Model = string(text)
	}
	authorizer, err := authz.New(config)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", modelFile, err)
	}
	err = authz.NewPolicyFile(authorizer, policyFile).Reload()
	var policyErr *authz.PolicyError
	if errors.As(err, &policyErr) {
		_, _ = fmt.Fprintln(p.Stderr, policyErr)
		return nil, errors.New("the policy is invalid")
	}
	return authorizer, err
}

func newCheckCommand(p cli.Process) *cobra.Command {
	var model string
	c := &cobra.Command{
		Use:   "check [FILE ...]",
		Short: "Validate policy files",
		Long: `Validate policy files and report every error with its line number. Without FILE,
the command checks the file in the authz.policy setting.

The exit code is 1 if a policy is invalid. The server does not load any part of
an invalid policy. Warnings about valid rules do not change the exit code.`,
		Example: "  natstomp policy check policy.csv\n  natstomp policy check --model model.conf policy.csv\n  natstomp policy check --config natstomp.yaml",
	}
	c.Flags().StringVar(&model, "model", "", modelFlagUsage)
	source := settings.AddFlags(c, p)
	source.HideFlagsExcept()
	c.RunE = func(_ *cobra.Command, args []string) error {
		if len(args) == 0 {
			file, modelFile, err := resolvePolicyFiles(source, "", model)
			if err != nil {
				return err
			}
			args, model = []string{file}, modelFile
		}
		var checkErr error
		for _, file := range args {
			authorizer, err := loadPolicy(p, nil, file, model)
			switch {
			case err != nil && len(args) > 1:
				_, _ = fmt.Fprintln(p.Stderr, err)
				checkErr = errors.New("at least one policy is invalid")
			case err != nil:
				checkErr = err
			default:
				status := authorizer.Status()
				for _, w := range status.Warnings {
					_, _ = fmt.Fprintf(p.Stderr, "warning: %s:%d: %s\n", file, w.Line, w.Text)
				}
				_, _ = fmt.Fprintf(p.Stdout, "%s: valid, %s and %s\n", file, cli.FormatCount(status.RuleCount, "rule"), cli.FormatCount(status.RoleBindingCount, "role assignment"))
			}
		}
		return checkErr
	}
	return c
}

// newExplainer returns an explainer that reads destinations as the configured server does. It lets every name log in.
func newExplainer(source *settings.Source, authorizer *authz.Authorizer) (access.Explainer, error) {
	config, err := source.Config("profile", "destinations", "headers.dialect", "limits.destination", "rpc.stomp_responders")
	if err != nil {
		return access.Explainer{}, err
	}
	parser := access.Parser{Dialect: config.Headers.Dialect, MaxLength: config.Limits.Destination, StompResponders: config.RPC.StompResponders}
	destinations := resolve.Destinations(config.Destinations, parser.Dialect)
	if parser.Router, err = router.New(destinations); err == nil {
		parser.Exchanges, err = exchange.Compile(parser.Router, destinations.Exchanges, nil)
	}
	return access.Explainer{Parser: parser, Authorizer: authorizer}, err
}

// accessRequestSyntax describes the syntax of an access request, for error messages.
const accessRequestSyntax = "ACTION DESTINATION (read /topic/orders/eu) or ACTION RESOURCE CHANNEL (read events orders.eu)"

// parseAccessRequest parses either "ACTION DESTINATION" or "ACTION RESOURCE CHANNEL".
func parseAccessRequest(words []string) (request access.Request, err error) {
	// A request of two words is normally "ACTION DESTINATION". If the second word is a resource name such as "events",
	// the user meant "ACTION RESOURCE CHANNEL" and forgot the channel, which is an error.
	isDestination := len(words) == 2 && authz.CheckResource(words[1]) != nil
	if !isDestination && len(words) != 3 {
		return request, errors.New("expected " + accessRequestSyntax)
	}
	var ok bool
	if request.Action, ok = authz.ParseAction(words[0]); !ok {
		return request, fmt.Errorf("invalid action %q: must be read or write", words[0])
	}
	if isDestination {
		request.Destination = words[1]
		return request, nil
	}
	request.Resource, request.Channel = words[1], words[2]
	if err := authz.CheckResource(words[1]); err != nil {
		return request, err
	}
	if err := authz.CheckChannel(request.Action, request.Channel); err != nil {
		return request, fmt.Errorf("channel %q %w", request.Channel, err)
	}
	return request, nil
}

// splitAccessRequest splits a request from a test file into words. The last word, a destination or a channel, may
// contain spaces.
func splitAccessRequest(text string) []string {
	action, textAfterAction, _ := strings.Cut(strings.TrimSpace(text), " ")
	textAfterAction = strings.TrimSpace(textAfterAction)
	resource, channel, hasChannel := strings.Cut(textAfterAction, " ")
	if hasChannel && authz.CheckResource(resource) == nil {
		return []string{action, resource, strings.TrimSpace(channel)}
	}
	return []string{action, textAfterAction}
}

// requireAccessRequestArgs is an argument validator that requires the two or three words of an access request.
func requireAccessRequestArgs(c *cobra.Command, args []string) error {
	if len(args) < 2 {
		return cli.NewUsageError(c, errors.New("expected "+accessRequestSyntax))
	}
	return cli.MaxArgs(3)(c, args)
}

// requireFileArgs is an argument validator that requires at least one file name.
func requireFileArgs(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return cli.NewUsageError(c, errors.New("missing file name"))
	}
	return nil
}
