package policies_test

import (
	"testing"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/policies"
)

// TestShippedFilesLoad checks that the embedded model and policies are valid. Their decisions are checked by the YAML
// test files in this directory, which the tests of the natstomp command run.
func TestShippedFilesLoad(t *testing.T) {
	if policies.DefaultModel != authz.DefaultModel {
		t.Errorf("got model.conf\n%s\nwant authz.DefaultModel\n%s", policies.DefaultModel, authz.DefaultModel)
	}
	for name, policy := range map[string]string{"open.csv": policies.AllowAllPolicy, "example.csv": policies.ExamplePolicy} {
		a, err := authz.New(authz.Config{Model: policies.DefaultModel})
		if err != nil {
			t.Fatal(err)
		}
		if err := a.Load(name, []byte(policy)); err != nil {
			t.Error(err)
		}
	}
}
