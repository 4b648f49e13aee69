package deploy_test

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/natstomp/natstomp/test/fixture/rig"
)

var helmProgram = flag.String("helm", "", "the helm `program`; the tests of the chart run only if this flag is set")

const (
	chartDir  = repoRoot + "/deploy/helm/natstomp"
	namespace = "shop"
)

func needHelm(t *testing.T) {
	t.Helper()
	if *helmProgram == "" {
		t.Skip("runs in make helm-test")
	}
}

// output runs a program and returns its standard output. The error includes the standard error.
func output(t *testing.T, program string, args ...string) (string, error) {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return string(out), err
}

func mustOutput(t *testing.T, program string, args ...string) string {
	t.Helper()
	out, err := output(t, program, args...)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

// An object is a resource of the chart, with the fields that the tests read.
type object struct {
	Kind     string
	Metadata struct {
		Name   string
		Labels map[string]string
	}
	Data map[string]string // ConfigMap
	Spec struct {
		Selector    selector
		PodSelector selector `yaml:"podSelector"`
		// Service
		Ports           []servicePort
		SessionAffinity string `yaml:"sessionAffinity"`
		// StatefulSet
		PodManagementPolicy string `yaml:"podManagementPolicy"`
		Template            podTemplate
		ClaimRetention      map[string]string `yaml:"persistentVolumeClaimRetentionPolicy"`
		// PodDisruptionBudget
		MaxUnavailable int `yaml:"maxUnavailable"`
		// NetworkPolicy
		Ingress []struct {
			Ports []servicePort
			From  []struct {
				PodSelector selector `yaml:"podSelector"`
			}
		}
		// CronJob
		JobTemplate *object `yaml:"jobTemplate"`
		// ServiceMonitor and PrometheusRule
		Endpoints []scrapeEndpoint
		Groups    []any
	}
}

type scrapeEndpoint struct {
	Port, Path, Scheme string
	Params             map[string][]string
	TLSConfig          struct {
		CA         struct{ Secret struct{ Name, Key string } }
		ServerName string `yaml:"serverName"`
	} `yaml:"tlsConfig"`
	Authorization struct{ Credentials struct{ Name, Key string } }
	Relabelings   []struct {
		TargetLabel  string   `yaml:"targetLabel"`
		SourceLabels []string `yaml:"sourceLabels"`
		Replacement  string
	}
}

// A selector has labels either in matchLabels or, in a Service, at the top level.
type selector struct {
	MatchLabels map[string]string `yaml:"matchLabels"`
	Labels      map[string]string `yaml:",inline"`
}

func (s selector) matches(labels map[string]string) bool {
	merged := maps.Clone(labels)
	maps.Copy(merged, s.MatchLabels)
	maps.Copy(merged, s.Labels)
	return maps.Equal(merged, labels)
}

// A release is the output of helm template.
type release struct {
	objects     []object
	statefulSet object
	node        containerSpec
}

// render lints and renders the chart with the text of a values file and further arguments.
func render(t *testing.T, name, values string, args ...string) *release {
	t.Helper()
	args = append(args, chartDir, "--namespace", namespace, "--values", rig.WriteFile(t, "values.yaml", values))
	mustOutput(t, *helmProgram, append([]string{"lint", "--strict"}, args...)...)
	dec := yaml.NewDecoder(strings.NewReader(mustOutput(t, *helmProgram, append([]string{"template", name}, args...)...)))
	r := &release{}
	for {
		var o object
		if err := dec.Decode(&o); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			t.Fatal(err)
		}
		r.objects = append(r.objects, o)
	}
	r.statefulSet = r.all("StatefulSet")[0]
	r.node = r.statefulSet.Spec.Template.Spec.Containers[0]
	return r
}

// all returns the objects of a kind.
func (r *release) all(kind string) []object {
	return slices.DeleteFunc(slices.Clone(r.objects), func(o object) bool { return o.Kind != kind })
}
