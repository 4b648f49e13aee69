package deploy_test

import (
	"crypto/elliptic"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"go.yaml.in/yaml/v3"
	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// productionValues turns on every part of the chart. The Secrets are those of newSecrets.
const productionValues = `
auth: {existingSecret: logins}
tls: {existingSecret: certificate}
admin: {existingSecret: admin-tokens}
cluster: {existingSecret: cluster-token, existingTLSSecret: cluster-certificate}
serviceMonitor: {enabled: true, serverName: mq.example.com}
prometheusRule: {enabled: true}
backup: {enabled: true, existingClaim: backups}
`

const (
	longName    = "a-release-with-the-longest-name-that-helm-will-accept"
	certifiedAs = "mq.example.com" // Like a public certificate, that of the tests has none of the Services' names.
)

func newSecrets(t *testing.T) map[string]map[string]string {
	t.Helper()
	hash := func(password string) string {
		text, err := bcrypt.GenerateFromPassword([]byte(password), bcrypt.MinCost)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	expiry, clusterCA := time.Now().Add(time.Hour), rig.NewIssuer()
	cert, key := rig.EncodeKeyPair(rig.Authority().Sign(x509.Certificate{DNSNames: []string{certifiedAs}}, expiry))
	nodeCert, nodeKey := rig.EncodeKeyPair(clusterCA.Sign(x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}, expiry))
	return map[string]map[string]string{
		"logins": {
			"users.txt":  "alice:" + hash("wonderland") + ":shop\n",
			"policy.csv": "p, role:shop, queues, orders, *, allow\n",
		},
		"certificate":         {"tls.crt": cert, "tls.key": key},
		"cluster-token":       {"token": "the-cluster-token-of-this-test"},
		"cluster-certificate": {"ca.crt": string(clusterCA.PEM()), "tls.crt": nodeCert, "tls.key": nodeKey},
		"admin-tokens": {
			"tokens":       "backup:" + hash("for-backups") + ":operate\nmetrics:" + hash("for-metrics") + ":read\n",
			"backup-token": "for-backups", "metrics-token": "for-metrics",
		},
	}
}

func clientTLSConfig() *tls.Config {
	config := rig.Authority().ClientConfig()
	config.ServerName = certifiedAs
	return config
}

func dialTLS(t *testing.T, address string) *rig.Client {
	t.Helper()
	conn, err := tls.Dial("tcp", address, clientTLSConfig())
	if err != nil {
		t.Fatal(err)
	}
	return rig.NewClient(t, stompclient.NewConn(conn))
}

var alice = []string{"login", "alice", "passcode", "wonderland"}

// TestHelmProduction runs one and three nodes with logins and TLS, and their ServiceMonitor and backup job.
func TestHelmProduction(t *testing.T) {
	needHelm(t)
	for _, nodes := range []string{"1", "3"} {
		t.Run("nodes="+nodes, func(t *testing.T) {
			r := render(t, longName, productionValues, "--set", "replicaCount="+nodes)
			r.start(newSecrets(t))
			if got := fmt.Sprint(len(r.pods)); got != nodes {
				t.Fatalf("got %s pods", got)
			}
			address := r.addresses("61614")[0]
			stranger := dialTLS(t, address)
			stranger.SendCommand("CONNECT", "accept-version", "1.2", "host", "/", "login", "alice", "passcode", "wrong")
			stranger.ExpectError("authentication failed")

			producer := dialTLS(t, address)
			producer.Login(alice...)
			producer.PublishWithReceipt("/queue/orders", "one coffee")
			job := r.newContainer("backup", r.all("CronJob")[0].Spec.JobTemplate.Spec.Template.Spec)
			r.runJob(job)
			producer.PublishWithReceipt("/queue/orders", "one tea")
			r.runJob(job)
			producer.Publish("/queue/payments", "ten euros")
			producer.ExpectDenied("write", "/queue/payments")
			if files, err := os.ReadDir(job.root + "/backup"); err != nil || len(files) != 1 {
				t.Errorf("two backups left the files %v: %v", files, err)
			}
			checkScrapes(r)
			checkOrders(r)

			// The guide restores with the same job, as after the loss of all volumes.
			restored := render(t, longName, productionValues, "--set", "replicaCount="+nodes)
			restored.start(r.secrets)
			job.args[0] = "restore"
			restored.runJob(job)
			restored.waitUntilReady(restored.pods...)
			checkOrders(restored)
		})
	}
}

// checkOrders receives the messages of TestHelmProduction over WebSocket from the last pod.
func checkOrders(r *release) {
	r.t.Helper()
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: clientTLSConfig()}}
	conn, err := stompclient.DialWebSocketWithClient(client, "wss://"+r.addresses("15673")[len(r.pods)-1]+"/stomp", nil)
	if err != nil {
		r.t.Fatal(err)
	}
	consumer := rig.NewClient(r.t, conn)
	consumer.Login(alice...)
	consumer.Subscribe("1", "/queue/orders")
	consumer.ExpectMessage("one coffee")
	consumer.ExpectMessage("one tea")
}

// checkScrapes requests the endpoints of the ServiceMonitor from each pod, as Prometheus would.
func checkScrapes(r *release) {
	t := r.t
	t.Helper()
	monitor := r.all("ServiceMonitor")[0].Spec
	services := slices.DeleteFunc(r.all("Service"), func(s object) bool { return !monitor.Selector.matches(s.Metadata.Labels) })
	if len(services) != 1 || len(monitor.Endpoints) != 2 {
		t.Fatalf("the ServiceMonitor has %d Services and %d endpoints", len(services), len(monitor.Endpoints))
	}
	for i, want := range []string{"natstomp_nats_connected", `natstomp_queue_messages{host="",queue="orders"} 2`} {
		e, ports := monitor.Endpoints[i], services[0].Spec.Ports
		port := ports[slices.IndexFunc(ports, func(p servicePort) bool { return p.Name == e.Port })]
		config := &tls.Config{RootCAs: x509.NewCertPool(), ServerName: e.TLSConfig.ServerName}
		config.RootCAs.AppendCertsFromPEM([]byte(r.secrets[e.TLSConfig.CA.Secret.Name][e.TLSConfig.CA.Secret.Key]))
		client := http.Client{Transport: &http.Transport{DisableKeepAlives: true, TLSClientConfig: config}}
		for _, pod := range r.pods {
			target := e.Scheme + "://" + r.network.address(pod, r.node.ports()[port.TargetPort]) + e.Path
			request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, target+"?"+url.Values(e.Params).Encode(), nil)
			if err != nil {
				t.Fatal(err)
			}
			request.Header.Set("Authorization", "Bearer "+r.secrets[e.Authorization.Credentials.Name][e.Authorization.Credentials.Key])
			poll.Until(t, func() error {
				resp, err := client.Do(request)
				if err != nil {
					return err
				}
				defer resp.Body.Close()
				if body, _ := io.ReadAll(resp.Body); !strings.Contains(string(body), want) {
					return fmt.Errorf("%s: %s has no %s", target, resp.Status, want)
				}
				return nil
			})
		}
	}
}

// TestHelmRollingUpdate runs a cluster without logins and TLS, and restarts the pods in the order of a rolling update.
func TestHelmRollingUpdate(t *testing.T) {
	needHelm(t)
	r := render(t, "natstomp", "{auth: {enabled: false}, tls: {enabled: false}, cluster: {existingSecret: cluster-token}}")
	r.start(newSecrets(t))
	for _, pod := range slices.Backward(r.pods) {
		checkSurvivesStop(t, endpoints{r.addresses("61613"), r.addresses("15674")}, pod)
		r.network.start(pod)
		r.waitUntilReady(pod)
	}

	// Kubernetes must not restart a pod that is only waiting for the others.
	for _, pod := range r.pods {
		pod.kill()
	}
	r.network.start(r.pods[0])
	r.node.waitForProbes(r.network, r.pods[0], r.node.StartupProbe, r.node.LivenessProbe)
}

// TestHelmConfig checks that the chart overrides the addresses and paths in configFile, and that config overrides both.
func TestHelmConfig(t *testing.T) {
	needHelm(t)
	file := rig.WriteFile(t, "natstomp.yaml", `
profile: rabbitmq
allow_insecure: true
listeners:
  tcp: {address: "127.0.0.1:61000"}
  tls: {address: "127.0.0.1:61001", cert_file: cert.pem, key_file: key.pem}
auth: {mode: users, users_file: users.txt}
authz: {policy: policy.csv}
limits: {connections: 2000000, body: 1MiB}
`)
	r := render(t, "natstomp", productionValues+`
config:
  listeners: {tcp: {address: "0.0.0.0:1234"}, wss: {address: "off"}, optional: true}
  limits: {body: 2MiB}
`, "--set", "replicaCount=1", "--set-file", "configFile="+file)
	for _, want := range []string{"profile: rabbitmq", "allow_insecure: false", "connections: 2000000", "body: 2MiB"} {
		if config := r.all("ConfigMap")[0].Data["natstomp.yaml"]; !strings.Contains(config, want+"\n") {
			t.Errorf("the configuration has no %q:\n%s", want, config)
		}
	}
	if got, want := r.node.ports(), map[string]string{"tcp": "1234", "tls": "61614", "admin": "8161"}; !maps.Equal(got, want) {
		t.Errorf("got the ports %v, want %v", got, want)
	}
	r.start(newSecrets(t))
	rig.Connect(t, r.addresses("1234")[0], alice...).PublishWithReceipt("/queue/orders", "one coffee")

	jwt := render(t, "natstomp", productionValues+`
config: {auth: {mode: jwt, jwt: {audience: natstomp, public_key_files: [/secrets/auth/public.pem]}}}
`, "--set", "replicaCount=1")
	secrets := newSecrets(t)
	delete(secrets["logins"], "users.txt")
	secrets["logins"]["public.pem"] = string(tokens.PublicPEM(t, tokens.NewECKey(elliptic.P256()).Public()))
	jwt.start(secrets)

	checksum := func(r *release) string { return r.statefulSet.Spec.Template.Metadata.Annotations["checksum/config"] }
	if checksum(r) == checksum(jwt) {
		t.Error("a changed configuration would not restart the pods")
	}
}

// TestHelmNATSGateway opens the gateway with the values from docs/guides/kubernetes.md.
func TestHelmNATSGateway(t *testing.T) {
	needHelm(t)
	r := render(t, "natstomp", productionValues+`
config:
  listeners:
    nats: {address: "0.0.0.0:4223", cert_file: /secrets/tls/tls.crt, key_file: /secrets/tls/tls.key}
`, "--set", "replicaCount=1")
	isAllowed := false
	for _, rule := range r.all("NetworkPolicy")[0].Spec.Ingress {
		isAllowed = isAllowed || len(rule.Ports) > 0 && rule.Ports[0].Port == "4223"
	}
	if !isAllowed {
		t.Error("the NetworkPolicy blocks the gateway")
	}
	r.start(newSecrets(t))
	conn, err := nats.Connect(r.addresses("4223")[0], nats.Secure(clientTLSConfig()), nats.UserInfo("alice", "wonderland"))
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
}

func TestHelmRefusesValues(t *testing.T) {
	needHelm(t)
	values := rig.WriteFile(t, "values.yaml", productionValues)
	for setting, want := range map[string]string{
		"replicaCount=2":                                     "replicaCount",
		"replicas=3":                                         "replicas",
		"tls.existingSecrets=x":                              "existingSecrets",
		"auth.existingSecret=":                               "set auth.existingSecret",
		"tls.existingSecret=":                                "set tls.existingSecret",
		"admin.existingSecret=":                              "set admin.existingSecret",
		"backup.existingClaim=":                              "set backup.existingClaim",
		"serviceMonitor.enabled=false":                       "needs serviceMonitor.enabled",
		"config.auth.mode=none":                              "set auth.enabled=false",
		"auth.enabled=false,config.auth.mode=users":          "needs a users file",
		"configFile=natstomp.yaml":                           "configFile: ",
		"cluster.existingSecret=,cluster.existingTLSSecret=": "three nodes need",
	} {
		_, err := output(t, *helmProgram, "template", chartDir, "--values", values, "--set", setting)
		if _, message, _ := strings.Cut(fmt.Sprint(err), "\nError: "); !strings.Contains(message, want) {
			t.Errorf("%s: got %v, want an error with %q", setting, err, want)
		}
	}
}

// TestHelmReleasesShareNamespace checks that names are unique and short enough, and that each selector matches only the
// nodes of its own release.
func TestHelmReleasesShareNamespace(t *testing.T) {
	needHelm(t)
	values := strings.Replace(productionValues, "backups}", "backups, schedules: [{name: saturday, schedule: '@weekly'}]}", 1)
	r, other := render(t, longName, values), render(t, longName[:len(longName)-1]+"2", values)
	nodes := r.statefulSet.Spec.Template
	strangers := []podTemplate{other.statefulSet.Spec.Template, r.all("CronJob")[0].Spec.JobTemplate.Spec.Template}
	selectors := []selector{{MatchLabels: nodes.Spec.Affinity.PodAntiAffinity.Required[0].LabelSelector.MatchLabels}}
	for i, o := range r.objects {
		// A StatefulSet and a CronJob may have 52 characters.
		if name := o.Metadata.Name; name == other.objects[i].Metadata.Name || len(name) > 52 {
			t.Errorf("got the %s %s", o.Kind, name)
		}
		switch o.Kind {
		case "Service", "StatefulSet", "PodDisruptionBudget", "ServiceMonitor":
			selectors = append(selectors, o.Spec.Selector)
		case "NetworkPolicy":
			selectors = append(selectors, o.Spec.PodSelector)
		}
	}
	for _, s := range selectors {
		if !s.matches(nodes.Metadata.Labels) || s.matches(strangers[0].Metadata.Labels) || s.matches(strangers[1].Metadata.Labels) {
			t.Errorf("the selector %v matches the wrong pods", s)
		}
	}
}

// TestHelmProtectsNodes checks the settings that keep a majority of the nodes running, and other pods away from them.
func TestHelmProtectsNodes(t *testing.T) {
	needHelm(t)
	r := render(t, "natstomp", productionValues+"networkPolicy: {adminFrom: [{podSelector: {matchLabels: {app: prometheus}}}]}")
	spec, job := r.statefulSet.Spec, r.all("CronJob")[0].Spec.JobTemplate.Spec.Template
	if spec.PodManagementPolicy != "Parallel" {
		t.Errorf("podManagementPolicy is %q, so the first pod would wait for the others forever", spec.PodManagementPolicy)
	}
	if got := r.all("PodDisruptionBudget")[0].Spec.MaxUnavailable; got != 1 {
		t.Errorf("the disruption budget allows %d evictions", got)
	}
	if got := spec.Template.Spec.GracePeriodSeconds; got < minGracePeriodSeconds {
		t.Errorf("the grace period is %d seconds", got)
	}
	spec.Template.Spec.checkPrivileges(t)
	job.Spec.checkPrivileges(t)

	for _, test := range []struct {
		labels map[string]string
		want   []string
	}{
		{spec.Template.Metadata.Labels, []string{"15673", "61614", "all"}},
		{job.Metadata.Labels, []string{"15673", "61614", "all"}},
		{map[string]string{"app": "prometheus"}, []string{"15673", "61614", "8161"}},
		{map[string]string{"app": "shop"}, []string{"15673", "61614"}},
	} {
		var ports []string
		for _, rule := range r.all("NetworkPolicy")[0].Spec.Ingress {
			switch {
			case len(rule.From) > 0 && !rule.From[0].PodSelector.matches(test.labels):
			case len(rule.Ports) == 0:
				ports = append(ports, "all")
			default:
				ports = append(ports, rule.Ports[0].Port)
			}
		}
		if slices.Sort(ports); !slices.Equal(ports, test.want) {
			t.Errorf("a pod with %v may use the ports %q, want %q", test.labels, ports, test.want)
		}
	}
}

// TestHelmAlerts checks that the rules fire for series with the labels of the release's ServiceMonitor, and only for
// those.
func TestHelmAlerts(t *testing.T) {
	needHelm(t)
	r := render(t, "natstomp", productionValues)
	rules, err := yaml.Marshal(map[string]any{"groups": r.all("PrometheusRule")[0].Spec.Groups})
	if err != nil {
		t.Fatal(err)
	}
	if got, want := strings.Count(string(rules), "alert: "), strings.Count(readFile(t, "deploy/alerts.yml"), "- alert: "); got != want {
		t.Errorf("got %d rules, want %d", got, want)
	}
	rulesFile := rig.WriteFile(t, "rules.yml", string(rules))
	mustOutput(t, "promtool", "check", "rules", rulesFile)

	var series strings.Builder
	for _, source := range []*release{r, render(t, "other", productionValues)} {
		for i, e := range source.all("ServiceMonitor")[0].Spec.Endpoints {
			labels := ""
			for _, l := range e.Relabelings {
				if slices.Equal(l.SourceLabels, []string{"__meta_kubernetes_pod_name"}) {
					l.Replacement = source.statefulSet.Metadata.Name + "-0"
				}
				labels += fmt.Sprintf("%s=%q,", l.TargetLabel, l.Replacement)
			}
			metric := []string{`natstomp_warnings{kind="no_quorum",`, `natstomp_queue_fill_ratio{queue="orders",`}[i]
			fmt.Fprintf(&series, "{series: 'up{%s}', values: 0x5}, {series: '%s%[1]s}', values: 1x5}, ", labels, metric)
		}
	}
	mustOutput(t, "promtool", "test", "rules", rig.WriteFile(t, "test.yml", `
rule_files: [`+rulesFile+`]
tests:
  - interval: 1m
    input_series: [`+series.String()+`]
    promql_expr_test:
      - expr: count by (alertname, job, instance) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples:
          - {labels: '{alertname="NatstompDown",job="shop/natstomp",instance="natstomp-0"}', value: 1}
          - {labels: '{alertname="NatstompNoQuorum",job="shop/natstomp",instance="natstomp-0"}', value: 1}
          - {labels: '{alertname="NatstompQueueFull",job="shop/natstomp"}', value: 1}
`))
}
