package operate_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v4"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// runPromtool runs promtool, the checker that comes with Prometheus, in a subtest. The subtest is skipped if promtool
// is not installed.
func runPromtool(t *testing.T, input string, args ...string) {
	t.Helper()
	t.Run("promtool", func(t *testing.T) {
		tier.RequireProgram(t, "promtool")
		cmd := exec.CommandContext(t.Context(), "promtool", args...)
		cmd.Stdin = strings.NewReader(input)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	})
}

// parseSeries groups the sample lines of a scrape by metric name.
func parseSeries(metricsText string) map[string][]string {
	linesByMetric := map[string][]string{}
	for line := range strings.Lines(metricsText) {
		if line != "\n" && line[0] != '#' {
			name := line[:strings.IndexAny(line, "{ ")]
			linesByMetric[name] = append(linesByMetric[name], strings.TrimSpace(line))
		}
	}
	return linesByMetric
}

// scrapeMetrics waits until the node reports at least minQueues queues, and returns its server metrics and per-queue
// metrics. It has to wait because the node caches the number of queues, for up to 20 s on a busy machine.
func (n *node) scrapeMetrics(minQueues int) (serverMetrics, queueMetrics string) {
	n.t.Helper()
	for deadline := time.Now().Add(2 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
		serverMetrics = rig.HTTPGet(n.t, "http://"+n.AdminAddr+"/metrics")
		if metricValue(serverMetrics, "natstomp_queues") >= float64(minQueues) {
			return serverMetrics, rig.HTTPGet(n.t, "http://"+n.AdminAddr+"/metrics/per-object?family=queues")
		}
		if time.Now().After(deadline) {
			n.t.Fatalf("got %v queues, want %d", metricValue(serverMetrics, "natstomp_queues"), minQueues)
		}
	}
}

// metricValue returns the value of a metric without labels, or 0 if the scrape does not have it.
func metricValue(metricsText, name string) (v float64) {
	_, textAfterName, _ := strings.Cut(metricsText, "\n"+name+" ")
	_, _ = fmt.Sscan(textAfterName, &v)
	return v
}

// checkSeriesCount checks that a scrape has at most 440 series.
func checkSeriesCount(t *testing.T, metricsText string) {
	t.Helper()
	seriesCount := 0
	for _, lines := range parseSeries(metricsText) {
		seriesCount += len(lines)
	}
	t.Logf("%d series", seriesCount)
	if seriesCount > 440 {
		t.Errorf("got %d series, want 440 at most", seriesCount)
	}
}

// TestMetricsCardinality checks that /metrics stays small and reports totals when there are many connections,
// destinations and queues.
func TestMetricsCardinality(t *testing.T) {
	firstNode, secondNode := sharedNodes(t)
	clientCount := min(100, prefilledQueueCount())
	for i := range clientCount {
		c := rig.Connect(t, secondNode.TCPAddr, "login", fmt.Sprint("metrics-", i))
		c.SendFrame(rig.Subscribe("t", fmt.Sprint("/topic/metrics/", i)))
		c.SendFrameWithReceipt(rig.Subscribe("q", fmt.Sprint("/queue/many/", i), "ack", "client", "prefetch-count", "1"))
		c.ReadAny()
	}
	serverMetrics, queueMetrics := secondNode.scrapeMetrics(prefilledQueueCount())
	runPromtool(t, serverMetrics, "check", "metrics")
	runPromtool(t, queueMetrics, "check", "metrics")
	checkSeriesCount(t, serverMetrics)
	if strings.Contains(serverMetrics, "many.") || strings.Contains(serverMetrics, "metrics-") {
		t.Error("the server metrics contain a name chosen by a client")
	}
	var hasUnacked, hasConsumer bool
	for _, line := range parseSeries(queueMetrics)["natstomp_queue_unacked_messages"] {
		hasUnacked = hasUnacked || line == `natstomp_queue_unacked_messages{host="",queue="many.7"} 1`
	}
	for _, line := range parseSeries(queueMetrics)["natstomp_queue_consumers"] {
		hasConsumer = hasConsumer || line == `natstomp_queue_consumers{host="",queue="many.7"} 1`
	}
	if !hasUnacked || !hasConsumer {
		t.Errorf("many.7: has an unacked message: %v, has a consumer: %v", hasUnacked, hasConsumer)
	}
	for name, lines := range parseSeries(queueMetrics) {
		// The server reports at most 1,000 queues. With TEST_LONG=1 there are more, so this limit takes effect.
		maxSeries := 1_000
		if strings.HasSuffix(name, "_total") {
			maxSeries *= 2 // A counter has a series for each of the two nodes.
		}
		if len(lines) < prefilledQueueCount() || len(lines) > maxSeries {
			t.Errorf("%s has %d series, want %d to %d", name, len(lines), prefilledQueueCount(), maxSeries)
		}
	}
	firstNodeMetrics, _ := firstNode.scrapeMetrics(prefilledQueueCount())
	for _, scrape := range []string{serverMetrics, firstNodeMetrics} {
		// The server caches the total number of messages, and may have computed it while the queues were still being
		// filled. The test therefore accepts a value that is lower than the real number.
		if got := metricValue(scrape, "natstomp_queues_messages"); got < float64(prefilledQueueCount()/2) {
			t.Errorf("got %v messages, want those of all queues", got)
		}
	}
	if status := firstNode.fetchHTTPStatus("GET", "/metrics/per-object?family=connections"); status != 400 {
		t.Errorf("unknown metric family: got %d", status)
	}
}

// TestAlertsAndDashboard checks that Prometheus accepts the shipped alert rules and dashboard queries. Every metric
// that they use must exist, and docs/guides/alerts.md must describe every alert.
func TestAlertsAndDashboard(t *testing.T) {
	firstNode, _ := sharedNodes(t)
	serverMetrics, queueMetrics := firstNode.scrapeMetrics(prefilledQueueCount())
	knownSeries := parseSeries(serverMetrics)
	maps.Copy(knownSeries, parseSeries(queueMetrics))
	cert, key := rig.NewIssuer().ServerCertFiles(t)
	flags := []string{ // These add the metrics of the disk and of a certificate.
		"--nats-embedded-durability", "os", "--listeners-tls-address", "127.0.0.1:0",
		"--listeners-tls-cert-file", cert, "--listeners-tls-key-file", key,
	}
	withSessionQueues := &node{testserver.Start(t, append(flags, sessionQueueFlags...)...), t}
	withSessionQueues.waitForMetrics(map[string]string{"natstomp_session_queues": "0"})
	sessionQueueMetrics, _ := withSessionQueues.scrapeMetrics(0)
	maps.Copy(knownSeries, parseSeries(sessionQueueMetrics))
	maps.Copy(knownSeries, parseSeries("natstomp_durable_store_holder 1\n")) // Only a nearly full store has it.
	const deployDir = "../../deploy/"
	readDeployFile := func(name string) []byte {
		text, err := os.ReadFile(filepath.Join(deployDir, name))
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	type prometheusRule struct {
		Alert       string            `yaml:"alert,omitempty"`
		Record      string            `yaml:"record,omitempty"`
		Expr        string            `yaml:"expr"`
		Annotations map[string]string `yaml:"annotations,omitempty"`
	}
	type ruleGroup struct {
		Name  string           `yaml:"name"`
		Rules []prometheusRule `yaml:"rules"`
	}
	var ruleFile struct {
		Groups []ruleGroup `yaml:"groups"`
	}
	if err := yaml.Unmarshal(readDeployFile("alerts.yml"), &ruleFile); err != nil {
		t.Fatal(err)
	}
	runPromtool(t, "", "check", "rules", deployDir+"alerts.yml")
	runPromtool(t, "", "test", "rules", "testdata/alerts_test.yml")

	// Turn each dashboard query into a recording rule, so that promtool parses it.
	type panel struct {
		Title   string
		Panels  json.RawMessage
		Targets []struct{ Expr string }
	}
	var dashboard struct{ Panels []panel }
	if err := json.Unmarshal(readDeployFile("grafana.json"), &dashboard); err != nil {
		t.Fatal(err)
	}
	dashboardQueryGroup := ruleGroup{Name: "dashboard"}
	for i := 0; i < len(dashboard.Panels); i++ {
		p := dashboard.Panels[i]
		var nestedPanels []panel
		if len(p.Panels) > 0 {
			if err := json.Unmarshal(p.Panels, &nestedPanels); err != nil {
				t.Fatal(err)
			}
		}
		dashboard.Panels = append(dashboard.Panels, nestedPanels...)
		for _, target := range p.Targets {
			expr := strings.NewReplacer("$__rate_interval", "5m", "$job", ".*", "$instance", ".*").Replace(target.Expr)
			dashboardQueryGroup.Rules = append(dashboardQueryGroup.Rules, prometheusRule{Record: fmt.Sprint("query:", len(dashboardQueryGroup.Rules)), Expr: expr})
		}
	}
	ruleFile.Groups = append(ruleFile.Groups, dashboardQueryGroup)
	text, err := yaml.Marshal(ruleFile)
	if err != nil {
		t.Fatal(err)
	}
	runPromtool(t, "", "check", "rules", rig.WriteFile(t, "rules.yml", string(text)))
	if len(ruleFile.Groups[0].Rules) < 10 || len(dashboardQueryGroup.Rules) < 20 {
		t.Errorf("got %d alerts and %d queries", len(ruleFile.Groups[0].Rules), len(dashboardQueryGroup.Rules))
	}

	const runbookURL = "https://github.com/natstomp/natstomp/blob/main/docs/guides/alerts.md"
	metricNamePattern := regexp.MustCompile(`\b(natstomp|process|go)_\w+`)
	alertsDoc := readDeployFile("../docs/guides/alerts.md")
	for _, g := range ruleFile.Groups {
		for _, r := range g.Rules {
			for _, name := range metricNamePattern.FindAllString(r.Expr, -1) {
				if len(knownSeries[name]) == 0 {
					t.Errorf("%s%s: there is no metric %s", r.Alert, r.Record, name)
				}
			}
			if r.Alert == "" {
				continue
			}
			anchor := strings.ToLower(r.Alert)
			if !regexp.MustCompile("\n\\| \\**`" + r.Alert + "`\\**<a id=\"" + anchor + "\">").Match(alertsDoc) {
				t.Errorf("docs/guides/alerts.md has no row with an anchor for %s", r.Alert)
			}
			if got, want := r.Annotations["runbook_url"], runbookURL+"#"+anchor; got != want {
				t.Errorf("%s: got the runbook_url %q, want %q", r.Alert, got, want)
			}
		}
	}
}

// TestDeadLetterMetric checks the metric by which the alerts tell dead-letter queues from other queues.
func TestDeadLetterMetric(t *testing.T) {
	t.Parallel()
	n := &node{testserver.Start(t, "--queues-dead-letter-queue", "failed"), t}
	n.publish("/queue/orders", "one")
	n.publish("/queue/failed", "two")
	_, queueMetrics := n.scrapeMetrics(0)
	for queue, want := range map[string]float64{"orders": 0, "failed": 1} {
		if got := metricValue(queueMetrics, `natstomp_queue_dead_letters{host="",queue="`+queue+`"}`); got != want {
			t.Errorf("%s: got %v dead letters, want %v", queue, got, want)
		}
	}
}
