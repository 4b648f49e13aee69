package deploy_test

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/natstomp/natstomp/test/fixture/natstest"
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
		ClusterIP                string `yaml:"clusterIP"`
		PublishNotReadyAddresses bool   `yaml:"publishNotReadyAddresses"`
		Ports                    []servicePort
		// StatefulSet
		Replicas             int
		ServiceName          string `yaml:"serviceName"`
		PodManagementPolicy  string `yaml:"podManagementPolicy"`
		Template             podTemplate
		VolumeClaimTemplates []object `yaml:"volumeClaimTemplates"`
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

// A release is the output of helm template. Its pods can run as plain processes.
type release struct {
	t           *testing.T
	objects     []object
	statefulSet object
	node        containerSpec

	secrets map[string]map[string]string // The keys and values of each Secret. start sets the fields from here on.
	network *network
	pods    []*container
}

// render lints and renders the chart with the text of a values file and further arguments.
func render(t *testing.T, name, values string, args ...string) *release {
	t.Helper()
	args = append(args, chartDir, "--namespace", namespace, "--values", rig.WriteFile(t, "values.yaml", values))
	mustOutput(t, *helmProgram, append([]string{"lint", "--strict"}, args...)...)
	dec := yaml.NewDecoder(strings.NewReader(mustOutput(t, *helmProgram, append([]string{"template", name}, args...)...)))
	r := &release{t: t}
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

func (r *release) get(kind, name string) object {
	r.t.Helper()
	for _, o := range r.all(kind) {
		if o.Metadata.Name == name {
			return o
		}
	}
	r.t.Fatalf("there is no %s %s", kind, name)
	return object{}
}

// newContainer returns the container of a pod, with its arguments, variables and mounts.
func (r *release) newContainer(podName string, pod podSpec) *container {
	spec := pod.Containers[0]
	c := &container{
		hostNames: []string{podName}, args: spec.Args, env: spec.environment(r.t, podName, r.secrets),
		files: map[string]string{"/etc/natstomp/natstomp.yaml": readFile(r.t, "deploy/image.yaml")},
	}
	c.image, _, _ = strings.Cut(spec.Image, ":")
	for _, mount := range spec.VolumeMounts {
		if mount.SubPath != "" {
			r.t.Errorf("Kubernetes would not update %s, because it has a subPath", mount.MountPath)
		}
		if slices.ContainsFunc(r.statefulSet.Spec.VolumeClaimTemplates, func(o object) bool { return o.Metadata.Name == mount.Name }) {
			c.volumes = append(c.volumes, mount.MountPath)
		}
		for _, v := range pod.Volumes {
			files := map[string]string{}
			switch {
			case v.Name != mount.Name:
			case v.Claim.Name != "":
				c.volumes = append(c.volumes, mount.MountPath)
			case v.ConfigMap.Name != "":
				files = r.get("ConfigMap", v.ConfigMap.Name).Data
			case v.Secret.Items == nil:
				files = r.secrets[v.Secret.Name]
			default:
				for _, item := range v.Secret.Items {
					files[item.Path] = r.secrets[v.Secret.Name][item.Key]
				}
			}
			for name, text := range files {
				c.files[path.Join(mount.MountPath, name)] = text
			}
		}
	}
	return c
}

// start runs the pods of the StatefulSet, and waits until they are ready. The Services lead to the first pod.
func (r *release) start(secrets map[string]map[string]string) {
	r.t.Helper()
	r.secrets = secrets
	spec := r.statefulSet.Spec
	for i := range spec.Replicas {
		pod := r.newContainer(fmt.Sprintf("%s-%d", r.statefulSet.Metadata.Name, i), spec.Template.Spec)
		for _, s := range r.all("Service") {
			switch domain := s.Metadata.Name + "." + namespace + ".svc"; {
			case !s.Spec.Selector.matches(spec.Template.Metadata.Labels):
			case s.Metadata.Name == spec.ServiceName && s.Spec.ClusterIP == "None" && s.Spec.PublishNotReadyAddresses:
				// A pod has a DNS name before it is ready only with this kind of Service.
				pod.hostNames = append(pod.hostNames, pod.name()+"."+domain)
			case i == 0:
				pod.hostNames = append(pod.hostNames, domain)
			}
		}
		r.pods = append(r.pods, pod)
	}
	r.network = startNetwork(r.t, r.pods)
	r.waitUntilReady(r.pods...)
	r.network.waitForAddresses()
}

func (r *release) waitUntilReady(pods ...*container) {
	r.t.Helper()
	for _, pod := range pods {
		r.node.waitForProbes(r.network, pod, r.node.StartupProbe, r.node.LivenessProbe, r.node.ReadinessProbe)
	}
}

// addresses returns the address of each pod to which the Service for clients forwards a port.
func (r *release) addresses(port string) (addresses []string) {
	for _, p := range r.get("Service", r.statefulSet.Metadata.Name).Spec.Ports {
		for _, pod := range r.pods {
			if p.Port == port {
				addresses = append(addresses, r.network.address(pod, r.node.ports()[p.TargetPort]))
			}
		}
	}
	if len(addresses) == 0 {
		r.t.Fatalf("the Service has no port %s", port)
	}
	return addresses
}

// runJob runs the container of a job until it exits. It keeps the container's volume from an earlier run.
func (r *release) runJob(job *container) {
	r.t.Helper()
	if job.root == "" {
		job.root = natstest.StoreDir(r.t)
	}
	r.network.start(job)
	<-job.exited
	if !job.cmd.ProcessState.Success() {
		r.t.Fatalf("%s: %v\n%s", job.name(), job.cmd.ProcessState, job.log(r.t))
	}
}
