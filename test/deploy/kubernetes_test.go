package deploy_test

import (
	"maps"
	"path"
	"strings"
	"testing"
)

const externalManifests = "deploy/external-nats/kubernetes"

// These types have the fields that the Kubernetes manifests use, and that the tests of the Helm chart read.
type (
	kustomization struct {
		APIVersion string `yaml:"apiVersion"`
		Kind       string
		Labels     []struct {
			Pairs            map[string]string
			IncludeSelectors bool `yaml:"includeSelectors"`
			IncludeTemplates bool `yaml:"includeTemplates"`
		}
		Resources          []string
		ConfigMapGenerator []struct {
			Name  string
			Files []string
		} `yaml:"configMapGenerator"`
	}
	resource struct {
		APIVersion string `yaml:"apiVersion"`
		Kind       string
		Metadata   struct{ Name string }
		Spec       struct {
			// Service
			Ports []servicePort
			// Deployment
			Replicas int
			Template podTemplate
		}
	}
	servicePort struct {
		Name, Port string
		TargetPort string `yaml:"targetPort"`
	}
	podTemplate struct {
		Metadata struct{ Labels, Annotations map[string]string }
		Spec     podSpec
	}
	podSpec struct {
		AutomountToken     *bool          `yaml:"automountServiceAccountToken"`
		GracePeriodSeconds int            `yaml:"terminationGracePeriodSeconds"`
		SecurityContext    map[string]any `yaml:"securityContext"`
		Affinity           struct {
			PodAntiAffinity struct {
				Required []struct {
					LabelSelector struct {
						MatchLabels map[string]string `yaml:"matchLabels"`
					} `yaml:"labelSelector"`
				} `yaml:"requiredDuringSchedulingIgnoredDuringExecution"`
			} `yaml:"podAntiAffinity"`
		}
		Containers []containerSpec
		Volumes    []struct {
			Name      string
			ConfigMap struct{ Name string } `yaml:"configMap"`
		}
	}
	containerSpec struct {
		Name, Image string
		Env         []any
		Ports       []struct {
			Name          string
			ContainerPort string `yaml:"containerPort"`
		}
		StartupProbe    probe `yaml:"startupProbe"`
		ReadinessProbe  probe `yaml:"readinessProbe"`
		LivenessProbe   probe `yaml:"livenessProbe"`
		Resources       map[string]map[string]string
		SecurityContext map[string]any `yaml:"securityContext"`
		VolumeMounts    []struct {
			Name      string
			MountPath string `yaml:"mountPath"`
			SubPath   string `yaml:"subPath"`
		} `yaml:"volumeMounts"`
	}
	probe struct {
		HTTPGet        struct{ Path, Port, Scheme string } `yaml:"httpGet"`
		PeriodSeconds  int                                 `yaml:"periodSeconds"`
		TimeoutSeconds int                                 `yaml:"timeoutSeconds"`
	}
)

// checkPrivileges checks that a pod has no more privileges than it needs.
func (p podSpec) checkPrivileges(t *testing.T) {
	t.Helper()
	if p.AutomountToken == nil || *p.AutomountToken || p.SecurityContext["runAsNonRoot"] != true || p.Containers[0].SecurityContext["readOnlyRootFilesystem"] != true {
		t.Errorf("got the pod %+v", p)
	}
}

// checkProbes checks that the probes give a busy node time to respond.
func checkProbes(t *testing.T, probes ...probe) {
	t.Helper()
	for _, p := range probes {
		if p.TimeoutSeconds < 5 {
			t.Errorf("got the probe %+v, want a timeout of at least 5 seconds", p)
		}
	}
}

// minGracePeriodSeconds is the time that natstomp may need to shut down.
const minGracePeriodSeconds = 12

// ports returns the ports of the container, by name.
func (c containerSpec) ports() map[string]string {
	ports := map[string]string{}
	for _, p := range c.Ports {
		ports[p.Name] = p.ContainerPort
	}
	return ports
}

// manifests holds the contents of a kustomize directory.
type manifests struct {
	configFile          string // The file of the ConfigMap in the repository.
	deployment, service resource
	container           containerSpec
}

func loadManifests(t *testing.T, dir string) manifests {
	t.Helper()
	var k kustomization
	parseYAML(t, dir+"/kustomization.yaml", &k)
	if len(k.ConfigMapGenerator) != 1 || len(k.Labels) != 1 || !k.Labels[0].IncludeSelectors {
		t.Fatalf("got %+v", k)
	}
	m := manifests{configFile: path.Join(dir, k.ConfigMapGenerator[0].Files[0])}
	for _, file := range k.Resources {
		var r resource
		parseYAML(t, path.Join(dir, file), &r)
		switch r.Kind {
		case "Service":
			m.service = r
		case "Deployment":
			m.deployment = r
		default:
			t.Fatalf("%s: unknown kind %q", file, r.Kind)
		}
	}
	containers := m.deployment.Spec.Template.Spec.Containers
	if len(containers) != 1 {
		t.Fatalf("got the containers %+v, want one", containers)
	}
	m.container = containers[0]
	return m
}

// TestKubernetesManifests checks that the ports in the kustomize directory agree with each other, and that the pods
// have no more privileges than they need.
func TestKubernetesManifests(t *testing.T) {
	t.Parallel()
	m := loadManifests(t, externalManifests)
	var s serverConfig
	parseYAML(t, m.configFile, &s)
	portByListener := map[string]string{} // The key is the port's name in the manifests.
	for name, port := range s.listenerPorts(t) {
		portByListener[strings.Replace(name, "tcp", "stomp", 1)] = port
	}
	servicePorts := map[string]string{}
	for _, p := range m.service.Spec.Ports {
		servicePorts[p.TargetPort] = p.Port
	}
	template, podPorts := m.deployment.Spec.Template, m.container.ports()
	if !maps.Equal(podPorts, portByListener) || !maps.Equal(servicePorts, portByListener) || template.Metadata.Annotations["prometheus.io/port"] != portByListener["admin"] {
		t.Errorf("the listeners are %v, the ports of the pod %v and of the service %v", portByListener, podPorts, servicePorts)
	}
	template.Spec.checkPrivileges(t)
	checkProbes(t, m.container.ReadinessProbe, m.container.LivenessProbe)
	if got := template.Spec.GracePeriodSeconds; got < minGracePeriodSeconds {
		t.Errorf("the grace period is %d seconds", got)
	}
}
