package policy

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v4"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/connector/access"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/textfile"
	"github.com/natstomp/natstomp/router"
)

// maxTestFileSize allows about 20,000 checks. Dense YAML can take 500 times its size in memory.
const maxTestFileSize = textfile.MiB

var errMissingKeys = errors.New("the keys policy and tests are required")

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
      claims: {shops: [7, 9]} # claims of the JWT that the policy names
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
			t := testRunner{Process: p, file: file, source: source, explainers: map[[2]string]access.Explainer{}}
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

	explainers map[[2]string]access.Explainer // by the files of the policy and the model
}

// testFile is the YAML format of a policy test file.
type testFile struct {
	PolicyFile string     `yaml:"policy"`
	ModelFile  string     `yaml:"model"`
	Tests      []testCase `yaml:"tests"`
}

type testCase struct {
	Name             string               `yaml:"name"`
	Identity         stringWithLine       `yaml:"identity"`
	Roles            []stringWithLine     `yaml:"roles"`
	Claims           map[string]yaml.Node `yaml:"claims"`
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

// claimValues returns the values of a claim in a test, as they are written. As for a JWT, it returns false unless the
// claim is a string, a number or a list of those.
func claimValues(name string, node *yaml.Node) (values []string, isUsable bool) {
	items := []*yaml.Node{node}
	switch {
	case node.Kind == yaml.AliasNode:
		return claimValues(name, node.Alias)
	case node.Kind == yaml.SequenceNode:
		items = node.Content
	case node.ShortTag() == "!!str" && auth.IsScopeClaim(name):
		return strings.Fields(node.Value), true
	}
	for _, item := range items {
		item = cmp.Or(item.Alias, item)
		if item.Kind != yaml.ScalarNode || item.ShortTag() == "!!null" || item.ShortTag() == "!!bool" {
			return nil, false
		}
		values = append(values, item.Value)
	}
	return values, true
}

// run runs each YAML document of the file.
func (t *testRunner) run() error {
	text, err := textfile.Read(t.file, maxTestFileSize)
	if err != nil {
		return fmt.Errorf("%s: cannot be read: %s", t.file, cli.FileErrorReason(err))
	}
	decoder := yaml.NewDecoder(bytes.NewReader(text))
	decoder.KnownFields(true)
	hasDocument := false
	for {
		var f *testFile // It stays nil for an empty document.
		switch err := decoder.Decode(&f); {
		case errors.Is(err, io.EOF) && !hasDocument:
			return fmt.Errorf("%s: %w", t.file, errMissingKeys)
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return t.describeYAMLError(string(text), err)
		case f != nil:
			hasDocument = true
			if err := t.runDocument(f); err != nil {
				return err
			}
		}
	}
}

func (t *testRunner) describeYAMLError(text string, err error) error {
	if e, ok := errors.AsType[*yaml.LoadError](err); !ok || e.Stage != yaml.ScannerStage && e.Stage != yaml.ParserStage {
		return fmt.Errorf("%s: %w", t.file, err)
	}
	line, reason, hint := settings.DescribeSyntaxError(text, err)
	if hint != "" {
		reason += " (" + hint + ")"
	}
	return fmt.Errorf("%s:%d: %s", t.file, line, reason)
}

func (t *testRunner) runDocument(f *testFile) error {
	if f.PolicyFile == "" || len(f.Tests) == 0 {
		return fmt.Errorf("%s: %w", t.file, errMissingKeys)
	}
	explainer, err := t.loadExplainer(t.resolvePath(f.PolicyFile), t.resolvePath(f.ModelFile))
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

// loadExplainer returns the explainer for a policy. The documents of a file share it.
func (t *testRunner) loadExplainer(policyFile, modelFile string) (access.Explainer, error) {
	key := [2]string{policyFile, modelFile}
	if explainer, isLoaded := t.explainers[key]; isLoaded {
		return explainer, nil
	}
	authorizer, err := loadPolicy(t.Process, t.source, policyFile, modelFile)
	if err != nil {
		return access.Explainer{}, err
	}
	explainer, err := newExplainer(t.source, authorizer)
	explainer.IsBrief = true
	t.explainers[key] = explainer
	return explainer, err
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
	login, err := t.parseLogin(test)
	if err != nil {
		return err
	}
	_, err = explainer.Authorizer.NewSession(login.Identity, login.Roles, login.Claims)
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
			explanation, err := explainEntry(explainer, login, text.text)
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

// parseLogin returns a request that has only the identity, the roles and the claims of a test.
func (t *testRunner) parseLogin(test *testCase) (login access.Request, err error) {
	login = access.Request{Identity: test.Identity.text, Claims: authz.ClaimMap{}}
	if login.Identity != "" && !test.WantLoginRefused {
		if login.Identity, err = authz.ParseName(login.Identity); err != nil {
			return login, fmt.Errorf("%s:%d: identity %q %w", t.file, test.Identity.line, test.Identity.text, err)
		}
	}
	for _, item := range test.Roles {
		role, err := authz.ParseName(item.text)
		if err != nil {
			return login, fmt.Errorf("%s:%d: role %q %w", t.file, item.line, item.text, err)
		}
		login.Roles = append(login.Roles, role)
	}
	for name, node := range test.Claims {
		if node.Kind == yaml.MappingNode {
			return login, fmt.Errorf("%s:%d: name a nested claim as the policy does, such as %s.orders", t.file, node.Line, name)
		}
		if values, isUsable := claimValues(name, &node); isUsable {
			login.Claims[name] = values
		}
	}
	return login, nil
}

// explainEntry returns the decision on an entry of a test's allow or deny list.
func explainEntry(explainer access.Explainer, login access.Request, entry string) (_ access.Explanation, err error) {
	words := splitAccessRequest(entry)
	if words[len(words)-1], err = authz.ParseText(words[len(words)-1]); err != nil {
		return access.Explanation{}, err
	}
	request, err := parseAccessRequest(words)
	if err != nil {
		return access.Explanation{}, err
	}
	// Every policy allows a wildcard on queues, so such an entry would test nothing.
	if route, err := explainer.Parser.Router.Parse(request.Destination, router.Subscribe); err == nil && route.IsQueueWildcard() {
		return access.Explanation{}, errors.New("the policy applies to each queue that the wildcard matches; name one of them")
	}
	request.Identity = login.Identity
	request.Roles = login.Roles
	request.Claims = login.Claims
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
