package policy

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v4"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/connector/access"
	"github.com/natstomp/natstomp/router"
)

func newTestCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "test FILE ...",
		Short: "Test a policy against expected results",
		Long: `Test a policy against the expected results in YAML files. Each file names a
policy and lists the actions that must be allowed or denied:

  policy: policy.csv          # relative to this file
  model: model.conf           # only for a custom model
  tests:
    - name: anna in sales     # optional
      identity: anna
      roles: [sales]          # roles at login; the policy can add more
      allow: [read /topic/orders/*, write queues jobs]
      deny: [read events orders.>]
    - identity: 'role:sales'
      refused: true           # the login must be rejected

The command interprets destinations as "natstomp serve" does, and reads the same
configuration. The exit code is 1 if any check fails.`,
		Example: "  natstomp policy test policy.yaml",
		Args:    requireFileArgs,
	}
	source := settings.AddFlags(c, p)
	source.HideFlagsExcept()
	c.RunE = func(_ *cobra.Command, args []string) error {
		failureCount := 0
		for _, file := range args {
			t := testRunner{Process: p, file: file, source: source}
			if err := t.run(); err != nil {
				return err
			}
			failureCount += t.failureCount
			if t.failureCount == 0 {
				_, _ = fmt.Fprintf(p.Stdout, "%s: %s passed\n", file, cli.FormatCount(t.checkedDecisionCount, "check"))
			}
		}
		if failureCount > 0 {
			return fmt.Errorf("%s failed", cli.FormatCount(failureCount, "check"))
		}
		return nil
	}
	return c
}

// testRunner runs the test cases of one YAML file and counts the results.
type testRunner struct {
	cli.Process
	file                               string
	source                             *settings.Source
	checkedDecisionCount, failureCount int
}

// testFile is the YAML format of a policy test file.
type testFile struct {
	PolicyFile string     `yaml:"policy"`
	ModelFile  string     `yaml:"model"`
	Tests      []testCase `yaml:"tests"`
}

type testCase struct {
	Name             string         `yaml:"name"`
	Identity         stringWithLine `yaml:"identity"`
	Roles            []string       `yaml:"roles"`
	Allow            []stringWithLine
	Deny             []stringWithLine
	WantLoginRefused bool `yaml:"refused"`
}

// stringWithLine is a YAML string together with its line number, for failure messages.
type stringWithLine struct {
	text string
	line int
}

// UnmarshalYAML implements yaml.Unmarshaler.
func (t *stringWithLine) UnmarshalYAML(node *yaml.Node) error {
	t.line = node.Line
	return node.Decode(&t.text)
}

func (t *testRunner) run() error {
	text, err := cli.ReadFile(t.file)
	if err != nil {
		return err
	}
	var f testFile
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	decoder.KnownFields(true)
	if err := decoder.Decode(&f); err != nil && !errors.Is(err, io.EOF) {
		return fmt.Errorf("%s: %w", t.file, err)
	}
	if f.PolicyFile == "" || len(f.Tests) == 0 {
		return fmt.Errorf("%s: the keys policy and tests are required", t.file)
	}
	authorizer, err := loadPolicy(t.Process, t.source, t.resolvePath(f.PolicyFile), t.resolvePath(f.ModelFile))
	if err != nil {
		return err
	}
	explainer, err := newExplainer(t.source, authorizer)
	if err != nil {
		return err
	}
	for i := range f.Tests {
		if err := t.runCase(explainer, &f.Tests[i]); err != nil {
			return err
		}
	}
	return nil
}

// resolvePath resolves a path relative to the directory of the test file.
func (t *testRunner) resolvePath(file string) string {
	if file == "" || filepath.IsAbs(file) {
		return file
	}
	return filepath.Join(filepath.Dir(t.file), file)
}

// runCase checks the decisions of one test case and reports mismatches. It returns an error only if the test case
// itself is malformed.
func (t *testRunner) runCase(explainer access.Explainer, test *testCase) error {
	_, err := explainer.Authorizer.NewSession(test.Identity.text, test.Roles)
	if test.WantLoginRefused || err != nil {
		t.checkedDecisionCount++
		switch {
		case err == nil:
			t.reportFailure(test.Identity.line, test, "login accepted, expected it to be rejected")
		case !test.WantLoginRefused:
			t.reportFailure(test.Identity.line, test, "login rejected: "+err.Error())
		}
		return nil
	}
	for _, group := range []struct {
		requests    []stringWithLine
		wantAllowed bool
	}{{test.Allow, true}, {test.Deny, false}} {
		for _, text := range group.requests {
			explanation, err := test.explain(explainer, text.text)
			if err != nil {
				return fmt.Errorf("%s:%d: %q: %w", t.file, text.line, text.text, err)
			}
			t.checkedDecisionCount++
			if explanation.Allowed != group.wantAllowed {
				t.reportFailure(text.line, test, fmt.Sprintf("%s: got %s (%s), expected %s", text.text, formatDecision(explanation.Allowed), explanation.Reason, formatDecision(group.wantAllowed)))
			}
		}
	}
	return nil
}

// explain returns the decision on an entry of the test's allow or deny list.
func (test *testCase) explain(explainer access.Explainer, entry string) (access.Explanation, error) {
	request, err := parseAccessRequest(splitAccessRequest(entry))
	if err != nil {
		return access.Explanation{}, err
	}
	// Every policy allows a wildcard on queues, so such an entry would test nothing.
	if route, err := explainer.Parser.Router.Parse(request.Destination, router.Subscribe); err == nil && route.IsQueueWildcard() {
		return access.Explanation{}, errors.New("the policy applies to each queue that the wildcard matches; name one of them")
	}
	request.Identity, request.Roles = test.Identity.text, test.Roles
	return explainer.Explain(request)
}

func (t *testRunner) reportFailure(line int, test *testCase, message string) {
	t.failureCount++
	_, _ = fmt.Fprintf(t.Stderr, "%s:%d: %s: %s\n", t.file, line, cmp.Or(test.Name, test.Identity.text), message)
}

func formatDecision(allowed bool) string {
	if allowed {
		return "allowed"
	}
	return "denied"
}
