package deploy_test

import (
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/testserver"
)

// These types have the fields that the manifests in deploy/kubernetes use.
type (
	kustomization struct {
		APIVersion         string `yaml:"apiVersion"`
		Kind               string
		Labels             []map[string]any
		Resources          []string
		ConfigMapGenerator []struct {
			Name  string
			Files []string
		} `yaml:"configMapGenerator"`
	}
	kubeService struct {
		APIVersion string `yaml:"apiVersion"`
		Kind       string
		Metadata   struct{ Name string }
		Spec       struct {
			Ports []struct {
				Name       string
				Port       int
				TargetPort string `yaml:"targetPort"`
			}
		}
	}
	volume struct {
		Name      string
		ConfigMap struct{ Name string } `yaml:"configMap"`
	}
	container struct {
		Name, Image string
		Ports       []struct {
			Name          string
			ContainerPort int `yaml:"containerPort"`
		}
		StartupProbe    probe `yaml:"startupProbe"`
		ReadinessProbe  probe `yaml:"readinessProbe"`
		LivenessProbe   probe `yaml:"livenessProbe"`
		Resources       map[string]map[string]string
		SecurityContext map[string]any `yaml:"securityContext"`
		VolumeMounts    []struct {
			Name      string
			MountPath string `yaml:"mountPath"`
		} `yaml:"volumeMounts"`
	}
	probe struct {
		HTTPGet          struct{ Path, Port string } `yaml:"httpGet"`
		PeriodSeconds    int                         `yaml:"periodSeconds"`
		FailureThreshold int                         `yaml:"failureThreshold"`
	}
	statefulSet struct {
		APIVersion string `yaml:"apiVersion"`
		Kind       string
		Metadata   struct{ Name string }
		Spec       struct {
			Replicas    int
			ServiceName string `yaml:"serviceName"`
			Template    struct {
				Metadata struct{ Annotations map[string]string }
				Spec     struct {
					AutomountToken     bool           `yaml:"automountServiceAccountToken"`
					GracePeriodSeconds int            `yaml:"terminationGracePeriodSeconds"`
					SecurityContext    map[string]any `yaml:"securityContext"`
					Containers         []container
					Volumes            []volume
				}
			}
			VolumeClaimTemplates []struct {
				Metadata struct{ Name string }
				Spec     map[string]any
			} `yaml:"volumeClaimTemplates"`
		}
	}
)

// TestKubernetes checks that the files of the kustomize base agree with each other, and that check-config accepts its
// configuration.
func TestKubernetes(t *testing.T) {
	t.Parallel()
	const manifestDir = "deploy/kubernetes/"
	var k kustomization
	parseYAML(t, manifestDir+"kustomization.yaml", &k)
	if !slices.Equal(k.Resources, []string{"service.yaml", "statefulset.yaml"}) || len(k.ConfigMapGenerator) != 1 {
		t.Fatalf("got %+v", k)
	}
	var service kubeService
	parseYAML(t, manifestDir+k.Resources[0], &service)
	var set statefulSet
	parseYAML(t, manifestDir+k.Resources[1], &set)
	pod := set.Spec.Template.Spec
	if len(pod.Containers) != 1 || len(pod.Volumes) != 1 || len(set.Spec.VolumeClaimTemplates) != 1 {
		t.Fatalf("got %+v", set)
	}
	c := pod.Containers[0]

	configFile := manifestDir + k.ConfigMapGenerator[0].Files[0]
	portByListener := map[string]string{} // The key is the port's name in the Kubernetes Service.
	var s serverConfig
	parseYAML(t, configFile, &s)
	for name, port := range s.listenerPorts(t) {
		portByListener[strings.Replace(name, "tcp", "stomp", 1)] = port
	}
	podPorts, servicePorts := map[string]string{}, map[string]string{}
	for _, p := range c.Ports {
		podPorts[p.Name] = strconv.Itoa(p.ContainerPort)
	}
	for _, p := range service.Spec.Ports {
		servicePorts[p.Name] = strconv.Itoa(p.Port)
		if p.TargetPort != p.Name {
			t.Errorf("port %s leads to %s", p.Name, p.TargetPort)
		}
	}
	if !maps.Equal(podPorts, portByListener) || !maps.Equal(servicePorts, portByListener) || set.Spec.Template.Metadata.Annotations["prometheus.io/port"] != portByListener["admin"] {
		t.Errorf("the listeners are %v, the ports of the pod %v and of the service %v", portByListener, podPorts, servicePorts)
	}
	for _, p := range []probe{c.StartupProbe, c.ReadinessProbe, c.LivenessProbe} {
		if p.HTTPGet.Port != "admin" || p.HTTPGet.Path != "/readyz" && p.HTTPGet.Path != "/livez" && p.HTTPGet.Path != "/startupz" {
			t.Errorf("got the probe %+v", p)
		}
	}
	if set.Spec.ServiceName != service.Metadata.Name || pod.GracePeriodSeconds < 12 || pod.AutomountToken || pod.SecurityContext["runAsNonRoot"] != true || c.SecurityContext["readOnlyRootFilesystem"] != true {
		t.Errorf("got %+v", set)
	}
	mounts := map[string]string{}
	for _, m := range c.VolumeMounts {
		mounts[m.Name] = m.MountPath
	}
	want := map[string]string{pod.Volumes[0].Name: "/etc/natstomp", set.Spec.VolumeClaimTemplates[0].Metadata.Name: "/data"}
	if pod.Volumes[0].ConfigMap.Name != k.ConfigMapGenerator[0].Name || !maps.Equal(mounts, want) {
		t.Errorf("got the mounts %v, want %v", mounts, want)
	}

	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), binary, "check-config", filepath.Join(repoRoot, configFile))
	cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "configuration is valid") {
		t.Errorf("%v\n%s", err, out)
	}
}
