package policy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/admin"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/connector/access"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/resolve"
)

func newExplainCommand(p cli.Process) *cobra.Command {
	var policyFileFlag, modelFileFlag, identity string
	var roleFlags, claimFlags []string
	var showAllRules, askRunningNode bool
	c := &cobra.Command{
		Use:   "explain ACTION DESTINATION",
		Short: "Explain why a policy allows or denies an action",
		Long: `Explain why a policy allows or denies an action. ACTION is read or write.
DESTINATION is written as in a SEND or SUBSCRIBE frame. The output shows the
rule that decides the result, and why the user's other rules do not match.

The user has the roles that the users file lists. The command cannot know the
roles and claims in a JWT, so give them with --role and --claim.

Instead of a destination, you can give the resource and channel fields of a
rule, such as "queues orders.new". The channel is the name of the queue or
topic. The resource is one of these destination types:
` + strings.Join(authz.Resources(), ", ") + `.

With --running, the command uses the active policy of a running node and
requires a destination. The exit code is 0 for both allowed and denied actions.`,
		Example: "  natstomp policy explain --policy policy.csv --identity anna write /queue/orders/new\n" +
			"  natstomp policy explain --identity anna --role sales read '/topic/orders/>'\n" +
			"  natstomp policy explain --policy policy.csv --identity anna write queues orders.new\n" +
			"  natstomp policy explain --identity carl --claim orders=17 --claim orders=18 read /topic/orders/17\n" +
			"  natstomp policy explain --running --identity anna write /queue/orders/new",
		Args: requireAccessRequestArgs,
	}
	c.Flags().StringVar(&policyFileFlag, "policy", "", "policy `file` (default: authz.policy)")
	c.Flags().StringVar(&modelFileFlag, "model", "", modelFlagUsage)
	c.Flags().StringVar(&identity, "identity", "", "`name` of the user (default: an anonymous client)")
	c.Flags().StringArrayVar(&roleFlags, "role", nil, "additional `role` of the user, without the prefix \"role:\" (repeatable)")
	c.Flags().StringArrayVar(&claimFlags, "claim", nil, "claim of the user's JWT, as `name=value` (repeat it for a list)")
	c.Flags().BoolVar(&showAllRules, "all", false, "also list the rules for other users and roles")
	c.Flags().BoolVar(&askRunningNode, "running", false, "use the active policy of a running node")
	source := settings.AddFlags(c, p)
	source.HideFlagsExcept("listeners.admin.address")
	api := admin.NewClient(c, p, source)
	c.MarkFlagsMutuallyExclusive("running", "policy")
	c.MarkFlagsMutuallyExclusive("running", "model")
	c.RunE = func(c *cobra.Command, args []string) error {
		roles, rolesErr := auth.ParseRoles(roleFlags)
		claims, claimsErr := access.ParseClaims(claimFlags)
		if err := cmp.Or(rolesErr, claimsErr); err != nil {
			return cli.NewUsageError(c, err)
		}
		if askRunningNode {
			explanation, err := api.ExplainPolicy(identity, roles, claimFlags, args)
			if err == nil {
				_, err = fmt.Fprint(p.Stdout, formatExplanation(explanation, "policy", showAllRules))
			}
			return err
		}
		request, err := parseAccessRequest(args)
		if err != nil {
			return cli.NewUsageError(c, err)
		}
		request.Identity, request.Roles = identity, roles
		request.Claims = claims
		explainer, file, err := loadExplainer(p, source, policyFileFlag, modelFileFlag)
		if err != nil {
			return err
		}
		explanation, err := explainer.Explain(request)
		if err != nil {
			return cli.NewUsageError(c, err)
		}
		_, err = fmt.Fprint(p.Stdout, formatExplanation(explanation, file, showAllRules))
		return err
	}
	return c
}

// loadExplainer returns an explainer for the policy and the configured users, and the path of the policy file.
func loadExplainer(p cli.Process, source *settings.Source, policyFile, modelFile string) (e access.Explainer, _ string, err error) {
	if policyFile, modelFile, err = resolvePolicyFiles(source, policyFile, modelFile); err != nil {
		return e, "", err
	}
	authorizer, err := loadPolicy(p, source, policyFile, modelFile)
	if err != nil {
		return e, "", err
	}
	config, err := source.Config("auth.mode", "auth.users_file", "auth.default_user")
	if err != nil {
		return e, "", err
	}
	e, err = newExplainer(source, authorizer)
	e.AuthMode, e.AcceptsCertificates = config.Auth.Mode, len(resolve.ClientCAFiles(config.Listeners)) > 0
	if err == nil && config.Auth.HasMethod(auth.ModeUsers) {
		config.Auth.Mode = auth.ModeUsers // The files of the other methods are not needed.
		e.Users, err = auth.New(auth.Config{Auth: config.Auth})
	}
	return e, policyFile, err
}

// formatExplanation formats an authorization decision and the policy rules that were considered. Rules that are for
// other users or roles are listed only if showAllRules is set.
func formatExplanation(explanation access.Explanation, file string, showAllRules bool) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s\n", formatDecision(explanation.Allowed), explanation.Reason)
	if explanation.Rule != nil {
		fmt.Fprintf(&b, "  %s:%d: %v\n", file, explanation.Rule.Line, explanation.Rule)
	}
	for _, note := range explanation.Notes {
		fmt.Fprintf(&b, "note: %s\n", note)
	}
	if explanation.PolicyEpoch == 0 {
		// The request was decided without consulting the policy, so there are no rules to list.
		return b.String()
	}
	fmt.Fprintf(&b, "the client matches these subjects: %s\n", strings.Join(append(explanation.Subjects, "*"), ", "))
	hiddenRuleCount := 0
	for _, other := range explanation.OtherRules {
		if !showAllRules && !other.Matched && other.Subject != "*" && !slices.Contains(explanation.Subjects, other.Subject) {
			hiddenRuleCount++
			continue
		}
		fmt.Fprintf(&b, "  %s:%d: %v\n    %s\n", file, other.Line, other.Rule, other.Reason)
	}
	if hiddenRuleCount > 0 {
		fmt.Fprintf(&b, "%s for other users and roles not shown (use --all)\n", cli.FormatCount(hiddenRuleCount, "rule"))
	}
	return b.String()
}
