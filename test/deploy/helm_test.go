package deploy_test

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/natstomp/natstomp/test/fixture/rig"
)

// productionValues turns on every part of the chart.
const productionValues = `
auth: {existingSecret: logins}
tls: {existingSecret: certificate}
admin: {existingSecret: admin-tokens}
cluster: {existingSecret: cluster-token, existingTLSSecret: cluster-certificate}
serviceMonitor: {enabled: true, serverName: mq.example.com}
prometheusRule: {enabled: true}
backup: {enabled: true, existingClaim: backups}
`

const longName = "a-release-with-the-longest-name-that-helm-will-accept"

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
	if got, want := r.node.ports(), map[string]string{"tcp": "1234", "tls": "61614", "nats": "4223", "admin": "8161"}; !maps.Equal(got, want) {
		t.Errorf("got the ports %v, want %v", got, want)
	}

	jwt := render(t, "natstomp", productionValues+`
config: {auth: {mode: jwt, jwt: {audience: natstomp, public_key_files: [/secrets/auth/public.pem]}}}
`, "--set", "replicaCount=1")
	if config := jwt.all("ConfigMap")[0].Data["natstomp.yaml"]; strings.Contains(config, "users_file") {
		t.Errorf("logins with a JWT need a users file:\n%s", config)
	}

	checksum := func(r *release) string { return r.statefulSet.Spec.Template.Metadata.Annotations["checksum/config"] }
	if checksum(r) == checksum(jwt) {
		t.Error("a changed configuration would not restart the pods")
	}
}

// TestHelmScales checks that a change to replicaCount restarts no pod and deletes no volume.
func TestHelmScales(t *testing.T) {
	needHelm(t)
	podTemplateOf := func(nodes string) string {
		manifest := mustOutput(t, *helmProgram, "template", chartDir, "--show-only", "templates/statefulset.yaml",
			"--values", rig.WriteFile(t, "values.yaml", productionValues), "--set", "replicaCount="+nodes)
		_, template, _ := strings.Cut(manifest, "\n  template:")
		return template
	}
	if three, seven := podTemplateOf("3"), podTemplateOf("7"); three == "" || three != seven {
		t.Errorf("the pod template changes from%s\nto%s", three, seven)
	}
	r := render(t, "natstomp", productionValues+"replicaCount: 7")
	if config := r.all("ConfigMap")[0].Data["natstomp.yaml"]; strings.Count(config, ".svc:6222") != 7 {
		t.Errorf("cluster.routes does not list all pods:\n%s", config)
	}
	if got := r.statefulSet.Spec.ClaimRetention; got["whenScaled"] != "Retain" || got["whenDeleted"] != "Retain" {
		t.Errorf("got the retention policy %v", got)
	}
}

func TestHelmSessionAffinity(t *testing.T) {
	needHelm(t)
	for values, want := range map[string]string{"": "None", "service: {sessionAffinity: ClientIP}": "ClientIP"} {
		if got := render(t, "natstomp", productionValues+values).all("Service")[0].Spec.SessionAffinity; got != want {
			t.Errorf("%q: got the session affinity %q, want %q", values, got, want)
		}
	}
}

func TestHelmRefusesValues(t *testing.T) {
	needHelm(t)
	values := rig.WriteFile(t, "values.yaml", productionValues)
	for setting, want := range map[string]string{
		"replicaCount=2":                                     "replicaCount",
		"replicaCount=8":                                     "replicaCount",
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
		"cluster.existingSecret=,cluster.existingTLSSecret=": "a cluster needs",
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
	checkProbes(t, r.node.StartupProbe, r.node.ReadinessProbe, r.node.LivenessProbe)
	if r.node.StartupProbe.HTTPGet.Path != "/startupz" || r.node.LivenessProbe.HTTPGet.Path != "/livez" {
		t.Error("Kubernetes could restart a pod that is only waiting for the others")
	}
	for _, mount := range r.node.VolumeMounts {
		if mount.SubPath != "" {
			t.Errorf("Kubernetes would not update %s, because it has a subPath", mount.MountPath)
		}
	}

	for _, test := range []struct {
		labels map[string]string
		want   []string
	}{
		{spec.Template.Metadata.Labels, []string{"15673", "4223", "61614", "all"}},
		{job.Metadata.Labels, []string{"15673", "4223", "61614", "all"}},
		{map[string]string{"app": "prometheus"}, []string{"15673", "4223", "61614", "8161"}},
		{map[string]string{"app": "shop"}, []string{"15673", "4223", "61614"}},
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
			fmt.Fprintf(&series, "{series: 'up{%s}', values: 0x6}, {series: '%s%[1]s}', values: 1x6}, ", labels, metric)
		}
	}
	mustOutput(t, "promtool", "test", "rules", rig.WriteFile(t, "test.yml", `
rule_files: [`+rulesFile+`]
tests:
  - interval: 1m
    input_series: [`+series.String()+`]
    promql_expr_test:
      - expr: count by (alertname, job, instance) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="NatstompDown",job="shop/natstomp",instance="natstomp-0"}', value: 1}
          - {labels: '{alertname="NatstompNoQuorum",job="shop/natstomp",instance="natstomp-0"}', value: 1}
          - {labels: '{alertname="NatstompQueueFull",job="shop/natstomp"}', value: 1}
          - {labels: '{alertname="NatstompQueueFilling",job="shop/natstomp"}', value: 1}
          - {labels: '{alertname="NatstompQueueMetricsDown",job="shop/natstomp"}', value: 1}
`))
}
