package policy

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/admin"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
)

func newExplainCommand(p cli.Process) *cobra.Command {
	var policyFileFlag, modelFileFlag, identity string
	var roles []string
	var showAllRules, askRunningNode bool
	c := &cobra.Command{
		Use:   "explain ACTION DESTINATION",
		Short: "Show which rule decides, and why the others do not",
		Long: "explain takes one decision: ACTION is read or write, DESTINATION as in a SEND or SUBSCRIBE, understood as the\n" +
			"configuration has it. A RESOURCE as rules name it (" + strings.Join(authz.Resources(), ", ") + ")\n" +
			"and a CHANNEL with dots may stand in its place. It shows the rule that decides, whom the session is taken for, and\n" +
			"for each other rule that is about it why it does not decide. It exits with 0 whatever the decision is. With --running a\n" +
			"running server is asked through its admin listener, for the policy that it has in force.",
		Example: "  natstomp policy explain --policy policy.csv --identity anna write /queue/orders/new\n" +
			"  natstomp policy explain --identity anna --role sales read '/topic/orders/>'\n" +
			"  natstomp policy explain --policy policy.csv --identity anna write queues orders.new\n" +
			"  natstomp policy explain --running --identity anna write /queue/orders/new",
		Args: requireAccessRequestArgs,
	}
	c.Flags().StringVar(&policyFileFlag, "policy", "", "policy `file`; without one authz.policy of the configuration")
	c.Flags().StringVar(&modelFileFlag, "model", "", modelFlagUsage)
	c.Flags().StringVar(&identity, "identity", "", "`name` of the session; without one it has no login")
	c.Flags().StringArrayVar(&roles, "role", nil, "`name` of a role that the session comes with, without role:; may be repeated")
	c.Flags().BoolVar(&showAllRules, "all", false, "show also the rules that are for others")
	c.Flags().BoolVar(&askRunningNode, "running", false, "ask the running server")
	source := settings.AddFlags(c, p)
	api := admin.NewClient(c, p, source)
	c.MarkFlagsMutuallyExclusive("running", "policy")
	c.MarkFlagsMutuallyExclusive("running", "model")
	c.RunE = func(c *cobra.Command, args []string) error {
		if askRunningNode {
			explanation, err := api.ExplainPolicy(identity, roles, args)
			if err == nil {
				_, err = fmt.Fprint(p.Stdout, formatExplanation(explanation, "policy", showAllRules))
			}
			return err
		}
		request, err := parseAccessRequest(args, source)
		if err != nil {
			return cli.NewUsageError(c, err)
		}
		file, modelFile, err := resolvePolicyFiles(source, policyFileFlag, modelFileFlag)
		if err != nil {
			return err
		}
		authorizer, err := loadPolicy(p, file, modelFile)
		if err != nil {
			return err
		}
		session, err := authorizer.NewSession(identity, roles)
		if err != nil {
			_, err = fmt.Fprintf(p.Stdout, "not let in: %v\n", err)
			return err
		}
		_, err = fmt.Fprint(p.Stdout, formatExplanation(request.explain(session), file, showAllRules))
		return err
	}
	return c
}

// formatExplanation formats an authorization decision and the policy rules that were considered. Rules that are for
// other users or roles are listed only if showAllRules is set.
func formatExplanation(explanation authz.Explanation, file string, showAllRules bool) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s: %s\n", formatDecision(explanation.Allowed), explanation.Reason)
	if explanation.Rule != nil {
		fmt.Fprintf(&b, "  %s:%d: %v\n", file, explanation.Rule.Line, explanation.Rule)
	}
	if explanation.PolicyEpoch == 0 {
		// The request was decided without consulting the policy, so there are no rules to list.
		return b.String()
	}
	fmt.Fprintf(&b, "the session is %s\n", strings.Join(append(explanation.Subjects, "*"), ", "))
	hiddenRuleCount := 0
	for _, other := range explanation.OtherRules {
		if !showAllRules && other.Subject != "*" && !slices.Contains(explanation.Subjects, other.Subject) {
			hiddenRuleCount++
			continue
		}
		fmt.Fprintf(&b, "  %s:%d: %v\n    %s\n", file, other.Line, other.Rule, other.Reason)
	}
	if hiddenRuleCount > 0 {
		fmt.Fprintf(&b, "%s for others (--all shows them)\n", cli.FormatCount(hiddenRuleCount, "rule"))
	}
	return b.String()
}
