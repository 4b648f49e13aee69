package deploy_test

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	clusterManifests  = "deploy/kubernetes"
	externalManifests = "deploy/external-nats/kubernetes"
)

// These types have the fields that the Kubernetes manifests use.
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
			ClusterIP                string `yaml:"clusterIP"`
			PublishNotReadyAddresses bool   `yaml:"publishNotReadyAddresses"`
			Ports                    []struct {
				Name, Port string
				TargetPort string `yaml:"targetPort"`
			}
			// PodDisruptionBudget
			MaxUnavailable int `yaml:"maxUnavailable"`
			Selector       labelSelector
			// StatefulSet and Deployment
			Replicas            int
			ServiceName         string `yaml:"serviceName"`
			PodManagementPolicy string `yaml:"podManagementPolicy"`
			MinReadySeconds     int    `yaml:"minReadySeconds"`
			Template            struct {
				Metadata struct{ Annotations map[string]string }
				Spec     podSpec
			}
			VolumeClaimTemplates []struct {
				Metadata struct{ Name string }
				Spec     map[string]any
			} `yaml:"volumeClaimTemplates"`
		}
	}
	labelSelector struct {
		MatchLabels map[string]string `yaml:"matchLabels"`
	}
	podSpec struct {
		AutomountToken     bool           `yaml:"automountServiceAccountToken"`
		GracePeriodSeconds int            `yaml:"terminationGracePeriodSeconds"`
		SecurityContext    map[string]any `yaml:"securityContext"`
		Affinity           struct {
			PodAntiAffinity struct {
				Required []struct {
					TopologyKey   string        `yaml:"topologyKey"`
					LabelSelector labelSelector `yaml:"labelSelector"`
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
		} `yaml:"volumeMounts"`
	}
	probe struct {
		HTTPGet          struct{ Path, Port string } `yaml:"httpGet"`
		PeriodSeconds    int                         `yaml:"periodSeconds"`
		FailureThreshold int                         `yaml:"failureThreshold"`
	}
)

// manifests holds the contents of a kustomize directory.
type manifests struct {
	labels                map[string]string // The labels of the pods.
	configMap, configFile string            // The name of the ConfigMap, and its file in the repository.
	workload, budget      resource          // The StatefulSet or Deployment, and the PodDisruptionBudget if any.
	services              map[string]resource
	container             containerSpec
	ports                 map[string]string // The ports of the container, by name.
}

func loadManifests(t *testing.T, dir string) manifests {
	t.Helper()
	var k kustomization
	parseYAML(t, dir+"/kustomization.yaml", &k)
	if len(k.ConfigMapGenerator) != 1 || len(k.Labels) != 1 || !k.Labels[0].IncludeSelectors {
		t.Fatalf("got %+v", k)
	}
	m := manifests{
		labels: k.Labels[0].Pairs, services: map[string]resource{}, ports: map[string]string{},
		configMap: k.ConfigMapGenerator[0].Name, configFile: path.Join(dir, k.ConfigMapGenerator[0].Files[0]),
	}
	for _, file := range k.Resources {
		var r resource
		parseYAML(t, path.Join(dir, file), &r)
		switch r.Kind {
		case "Service":
			m.services[r.Metadata.Name] = r
		case "PodDisruptionBudget":
			m.budget = r
		case "StatefulSet", "Deployment":
			m.workload = r
		default:
			t.Fatalf("%s: unknown kind %q", file, r.Kind)
		}
	}
	containers := m.workload.Spec.Template.Spec.Containers
	if len(containers) != 1 {
		t.Fatalf("got the containers %+v, want one", containers)
	}
	m.container = containers[0]
	for _, p := range m.container.Ports {
		m.ports[p.Name] = p.ContainerPort
	}
	return m
}

// pods returns a container for each replica.
func (m manifests) pods(t *testing.T) []*container {
	t.Helper()
	var pods []*container
	spec := m.workload.Spec
	for i := range spec.Replicas {
		name := fmt.Sprintf("%s-%d", m.workload.Metadata.Name, i)
		c := &container{hostNames: []string{name}, image: m.container.Image, env: m.environment(t, name), files: map[string]string{}}
		// A pod has a DNS name before it is ready only with this kind of Service.
		if service := m.services[spec.ServiceName].Spec; service.ClusterIP == "None" && service.PublishNotReadyAddresses {
			c.hostNames = []string{name + "." + spec.ServiceName}
		}
		for _, mount := range m.container.VolumeMounts {
			for _, v := range spec.Template.Spec.Volumes {
				if v.Name == mount.Name && v.ConfigMap.Name == m.configMap {
					c.files[path.Join(mount.MountPath, path.Base(m.configFile))] = m.configFile
				}
			}
			for _, claim := range spec.VolumeClaimTemplates {
				if claim.Metadata.Name == mount.Name {
					c.volumes = append(c.volumes, mount.MountPath)
				}
			}
		}
		pods = append(pods, c)
	}
	return pods
}

// environment returns the variables of a pod. The only secret is the one that the installation guide creates.
func (m manifests) environment(t *testing.T, podName string) map[string]string {
	t.Helper()
	env := map[string]string{}
	for _, v := range m.container.Env {
		switch secret := v.ValueFrom.SecretKeyRef; {
		case v.ValueFrom.FieldRef.FieldPath == "metadata.name":
			env[v.Name] = podName
		case secret.Optional:
		case secret.Name != "":
			command := fmt.Sprintf("kubectl create secret generic %s --from-literal=%s=", secret.Name, secret.Key)
			if !strings.Contains(readFile(t, "docs/guides/install.md"), command) {
				t.Errorf("the installation guide does not run %q", command)
			}
			env[v.Name] = "the-secret-of-this-test"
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

// waitForProbe waits until a probe succeeds on a pod. The test fails if the probe is not defined.
func (m manifests) waitForProbe(n *network, pod *container, p probe) {
	n.t.Helper()
	address := n.address(pod, m.ports[p.HTTPGet.Port])
	waitUntilOK(n.t, address, p.HTTPGet.Path)
}

// endpoints returns the addresses to which the client Service forwards.
func (m manifests) endpoints(n *network) endpoints {
	var e endpoints
	for _, pod := range n.withImage("natstomp") {
		for _, p := range m.services["natstomp"].Spec.Ports {
			switch address := n.address(pod, m.ports[p.TargetPort]); p.Port {
			case "61613":
				e.stomp = append(e.stomp, address)
			case "15674":
				e.webSocket = append(e.webSocket, address)
			}
		}
	}
	return e
}

// TestKubernetesCluster runs the pods of the StatefulSet, and restarts them in the order of a rolling update.
func TestKubernetesCluster(t *testing.T) {
	tier.Long(t)
	m := loadManifests(t, clusterManifests)
	pods := m.pods(t)
	n := startNetwork(t, pods)
	e := m.endpoints(n)
	waitForPod := func(pod *container) {
		n.waitForAddresses()
		for _, p := range []probe{m.container.StartupProbe, m.container.LivenessProbe, m.container.ReadinessProbe} {
			m.waitForProbe(n, pod, p)
		}
	}
	for _, pod := range pods {
		waitForPod(pod)
	}
	for _, pod := range slices.Backward(pods) {
		checkSurvivesStop(t, e, pod)
		n.start(pod)
		waitForPod(pod)
	}

	// Kubernetes must not restart a pod that is only waiting for the others.
	for _, pod := range pods {
		pod.kill()
	}
	n.start(pods[0])
	m.waitForProbe(n, pods[0], m.container.StartupProbe)
	m.waitForProbe(n, pods[0], m.container.LivenessProbe)
}

// TestKubernetesExternalNATS runs the pods of the Deployment. The NATS servers of the Compose example stand in for the
// user's NATS cluster.
func TestKubernetesExternalNATS(t *testing.T) {
	tier.Long(t)
	m := loadManifests(t, externalManifests)
	pods := m.pods(t)
	servers := slices.DeleteFunc(loadCompose(t, externalCompose).containers(), func(c *container) bool { return c.image != "nats" })
	for i, c := range servers {
		c.hostNames = append(c.hostNames, fmt.Sprintf("nats-%d.nats-headless", i))
	}
	n := startNetwork(t, slices.Concat(pods, servers))
	e := m.endpoints(n)
	n.waitForAddresses()
	for _, pod := range pods {
		m.waitForProbe(n, pod, m.container.LivenessProbe)
		m.waitForProbe(n, pod, m.container.ReadinessProbe)
	}
	checkSurvivesStop(t, e, pods[0], servers[0])
}

// TestKubernetesManifests checks that the ports in each kustomize directory agree with each other, and that the pods
// have no more privileges than they need.
func TestKubernetesManifests(t *testing.T) {
	t.Parallel()
	for _, dir := range []string{clusterManifests, externalManifests} {
		m := loadManifests(t, dir)
		var s serverConfig
		parseYAML(t, m.configFile, &s)
		portByListener := map[string]string{} // The key is the port's name in the manifests.
		for name, port := range s.listenerPorts(t) {
			portByListener[strings.Replace(name, "tcp", "stomp", 1)] = port
		}
		servicePorts := map[string]string{}
		for _, service := range m.services {
			for _, p := range service.Spec.Ports {
				servicePorts[p.TargetPort] = p.Port
			}
		}
		template := m.workload.Spec.Template
		if !maps.Equal(m.ports, portByListener) || !maps.Equal(servicePorts, portByListener) || template.Metadata.Annotations["prometheus.io/port"] != portByListener["admin"] {
			t.Errorf("%s: the listeners are %v, the ports of the pod %v and of the services %v", dir, portByListener, m.ports, servicePorts)
		}
		pod := template.Spec
		if pod.GracePeriodSeconds < 12 || pod.AutomountToken || pod.SecurityContext["runAsNonRoot"] != true || m.container.SecurityContext["readOnlyRootFilesystem"] != true {
			t.Errorf("%s: got %+v", dir, pod)
		}
	}
}

// TestStatefulSetKeepsMajority checks the settings that Kubernetes needs to start a majority of the nodes and to keep
// it running.
func TestStatefulSetKeepsMajority(t *testing.T) {
	t.Parallel()
	m := loadManifests(t, clusterManifests)
	var s serverConfig
	parseYAML(t, m.configFile, &s)
	var routes []string
	for _, pod := range m.pods(t) {
		routes = append(routes, pod.name()+":"+m.ports["cluster"])
		if !slices.Contains(pod.volumes, dockerfileArguments(t, "WORKDIR")[0]) {
			t.Errorf("%s has no volume for its messages", pod.name())
		}
	}
	if len(routes) != 3 || !slices.Equal(s.Cluster.Routes, routes) {
		t.Errorf("cluster.routes is %q, but the pods have the addresses %q", s.Cluster.Routes, routes)
	}
	if policy := m.workload.Spec.PodManagementPolicy; policy != "Parallel" {
		t.Errorf("podManagementPolicy is %q, so the first pod would wait for the others forever", policy)
	}
	if budget := m.budget.Spec; budget.MaxUnavailable != 1 || !maps.Equal(budget.Selector.MatchLabels, m.labels) {
		t.Errorf("got the disruption budget %+v", budget)
	}
	rules := m.workload.Spec.Template.Spec.Affinity.PodAntiAffinity.Required
	if len(rules) != 1 || !maps.Equal(rules[0].LabelSelector.MatchLabels, m.labels) {
		t.Errorf("got the anti-affinity rules %+v", rules)
	}
}
