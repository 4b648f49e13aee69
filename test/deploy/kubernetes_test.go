package deploy_test

import (
	"cmp"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/tier"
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
			Secret    struct {
				Name  string `yaml:"secretName"`
				Items []struct{ Key, Path string }
			}
			Claim struct {
				Name string `yaml:"claimName"`
			} `yaml:"persistentVolumeClaim"`
		}
	}
	containerSpec struct {
		Name, Image string
		Args        []string
		Env         []struct {
			Name, Value string
			ValueFrom   struct {
				FieldRef struct {
					FieldPath string `yaml:"fieldPath"`
				} `yaml:"fieldRef"`
				SecretKeyRef struct {
					Name, Key string
					Optional  bool
				} `yaml:"secretKeyRef"`
			} `yaml:"valueFrom"`
		}
		Ports []struct {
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
		HTTPGet       struct{ Path, Port, Scheme string } `yaml:"httpGet"`
		PeriodSeconds int                                 `yaml:"periodSeconds"`
	}
)

// checkPrivileges checks that a pod has no more privileges than it needs.
func (p podSpec) checkPrivileges(t *testing.T) {
	t.Helper()
	if p.AutomountToken == nil || *p.AutomountToken || p.SecurityContext["runAsNonRoot"] != true || p.Containers[0].SecurityContext["readOnlyRootFilesystem"] != true {
		t.Errorf("got the pod %+v", p)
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
	configMap, configFile string // The name of the ConfigMap, and its file in the repository.
	deployment, service   resource
	container             containerSpec
}

func loadManifests(t *testing.T, dir string) manifests {
	t.Helper()
	var k kustomization
	parseYAML(t, dir+"/kustomization.yaml", &k)
	if len(k.ConfigMapGenerator) != 1 || len(k.Labels) != 1 || !k.Labels[0].IncludeSelectors {
		t.Fatalf("got %+v", k)
	}
	m := manifests{configMap: k.ConfigMapGenerator[0].Name, configFile: path.Join(dir, k.ConfigMapGenerator[0].Files[0])}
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

// pods returns a container for each replica. The optional Secrets do not exist.
func (m manifests) pods(t *testing.T) []*container {
	t.Helper()
	files := map[string]string{}
	for _, mount := range m.container.VolumeMounts {
		for _, v := range m.deployment.Spec.Template.Spec.Volumes {
			if v.Name == mount.Name && v.ConfigMap.Name == m.configMap {
				files[path.Join(mount.MountPath, path.Base(m.configFile))] = readFile(t, m.configFile)
			}
		}
	}
	var pods []*container
	for i := range m.deployment.Spec.Replicas {
		name := fmt.Sprintf("%s-%d", m.deployment.Metadata.Name, i)
		pods = append(pods, &container{hostNames: []string{name}, image: m.container.Image, files: files, env: m.container.environment(t, name, nil)})
	}
	return pods
}

// environment returns the variables of the container in a pod. secrets has the keys and values of each Secret.
func (c containerSpec) environment(t *testing.T, podName string, secrets map[string]map[string]string) map[string]string {
	t.Helper()
	env := map[string]string{}
	for _, v := range c.Env {
		switch ref := v.ValueFrom.SecretKeyRef; {
		case v.ValueFrom.FieldRef.FieldPath == "metadata.name":
			env[v.Name] = podName
		case ref.Optional:
		case ref.Name != "":
			if env[v.Name] = secrets[ref.Name][ref.Key]; env[v.Name] == "" {
				t.Fatalf("the Secret %s has no key %s", ref.Name, ref.Key)
			}
		default:
			value := v.Value
			for name, earlierValue := range env {
				value = strings.ReplaceAll(value, "$("+name+")", earlierValue)
			}
			env[v.Name] = value
		}
	}
	return env
}

// waitForProbes waits until the probes of the container succeed on a pod. The test fails if one is not defined.
func (c containerSpec) waitForProbes(n *network, pod *container, probes ...probe) {
	n.t.Helper()
	for _, p := range probes {
		scheme := strings.ToLower(cmp.Or(p.HTTPGet.Scheme, "HTTP"))
		waitUntilOK(n.t, scheme+"://"+n.address(pod, c.ports()[p.HTTPGet.Port])+p.HTTPGet.Path)
	}
}

// endpoints returns the addresses to which the client Service forwards.
func (m manifests) endpoints(n *network) endpoints {
	var e endpoints
	for _, pod := range n.withImage("natstomp") {
		for _, p := range m.service.Spec.Ports {
			switch address := n.address(pod, m.container.ports()[p.TargetPort]); p.Port {
			case "61613":
				e.stomp = append(e.stomp, address)
			case "15674":
				e.webSocket = append(e.webSocket, address)
			}
		}
	}
	return e
}

// TestKubernetesExternalNATS runs the pods of the Deployment. The NATS servers of the Compose example stand in for the
// user's NATS cluster.
func TestKubernetesExternalNATS(t *testing.T) {
	tier.Long(t)
	m := loadManifests(t, externalManifests)
	pods := m.pods(t)
	servers := slices.DeleteFunc(loadCompose(t, externalCompose).containers(t), func(c *container) bool { return c.image != "nats" })
	for i, c := range servers {
		c.hostNames = append(c.hostNames, fmt.Sprintf("nats-%d.nats-headless", i))
	}
	n := startNetwork(t, slices.Concat(pods, servers))
	e := m.endpoints(n)
	n.waitForAddresses()
	for _, pod := range pods {
		m.container.waitForProbes(n, pod, m.container.LivenessProbe, m.container.ReadinessProbe)
	}
	checkSurvivesStop(t, e, pods[0], servers[0])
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
	if got := template.Spec.GracePeriodSeconds; got < minGracePeriodSeconds {
		t.Errorf("the grace period is %d seconds", got)
	}
}
