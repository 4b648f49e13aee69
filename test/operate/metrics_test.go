package operate_test

import (
	"bytes"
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

	"go.yaml.in/yaml/v3"

	"github.com/natstomp/natstomp/test/rig"
)

// promtool runs Prometheus's checker, which CI has.
func promtool(t *testing.T, input string, args ...string) {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("promtool is not installed: apt-get install --no-install-recommends prometheus")
	}
	cmd := exec.CommandContext(t.Context(), "promtool", args...)
	cmd.Stdin = strings.NewReader(input)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
	}
}

// series are the lines of a scrape that are no comments, by the name of the metric.
func series(scrape string) map[string][]string {
	found := map[string][]string{}
	for line := range strings.Lines(scrape) {
		if line != "\n" && line[0] != '#' {
			name := line[:strings.IndexAny(line, "{ ")]
			found[name] = append(found[name], strings.TrimSpace(line))
		}
	}
	return found
}

// scrapes are what a node says to Prometheus, once its sums are over so many queues. On a busy machine it keeps old ones for 20 s.
func (n *node) scrapes(least int) (server, queues string) {
	n.t.Helper()
	for end := time.Now().Add(2 * time.Minute); ; time.Sleep(100 * time.Millisecond) {
		server = rig.HTTPGet(n.t, "http://"+n.AdminAddr+"/metrics")
		if value(server, "natstomp_queues") >= float64(least) {
			return server, rig.HTTPGet(n.t, "http://"+n.AdminAddr+"/metrics/per-object?family=queues")
		}
		if time.Now().After(end) {
			n.t.Fatalf("got %v queues, want %d", value(server, "natstomp_queues"), least)
		}
	}
}

// value is that of a metric without labels; 0 where it is missing.
func value(scrape, name string) (v float64) {
	_, rest, _ := strings.Cut(scrape, "\n"+name+" ")
	_, _ = fmt.Sscan(rest, &v)
	return v
}

// fewSeries holds a scrape to 400 series.
func fewSeries(t *testing.T, scrape string) {
	t.Helper()
	count := 0
	for _, lines := range series(scrape) {
		count += len(lines)
	}
	t.Logf("%d series", count)
	if count > 400 {
		t.Errorf("got %d series, want 400 at most", count)
	}
}

// TestMetricsOfMany: however many connections, destinations and queues there are, /metrics stays small, and has their sums.
func TestMetricsOfMany(t *testing.T) {
	first, second := two(t)
	const clients = 100
	for i := range clients {
		c := rig.Connect(t, second.TCPAddr, "login", fmt.Sprint("metrics-", i))
		c.SendFrame(rig.Subscribe("t", fmt.Sprint("/topic/metrics/", i)))
		c.SendFrameWithReceipt(rig.Subscribe("q", fmt.Sprint("/queue/many/", i), "ack", "client", "prefetch-count", "1"))
		c.ReadAny()
	}
	server, queues := second.scrapes(manyQueues)
	promtool(t, server, "check", "metrics")
	promtool(t, queues, "check", "metrics")
	fewSeries(t, server)
	if strings.Contains(server, "many.") || strings.Contains(server, "metrics-") {
		t.Error("got a text of a client, want none")
	}
	var held, subscribed bool
	for _, line := range series(queues)["natstomp_queue_unacked_messages"] {
		held = held || line == `natstomp_queue_unacked_messages{queue="many.7"} 1`
	}
	for _, line := range series(queues)["natstomp_queue_consumers"] {
		subscribed = subscribed || line == `natstomp_queue_consumers{queue="many.7"} 1`
	}
	if !held || !subscribed {
		t.Errorf("many.7: held %v, subscribed to %v", held, subscribed)
	}
	for name, lines := range series(queues) {
		if len(lines) != manyQueues { // There are a few more.
			t.Errorf("%s has %d series, want %d", name, len(lines), manyQueues)
		}
	}
	other, _ := first.scrapes(manyQueues)
	for _, scrape := range []string{server, other} {
		if got := value(scrape, "natstomp_queues_messages"); got < manyQueues/2 { // The sums may be from while they were filled.
			t.Errorf("got %v messages, want those of all queues", got)
		}
	}
	if status := first.send("GET", "/metrics/per-object?family=connections"); status != 400 {
		t.Errorf("a family that is none: got %d", status)
	}
}

// TestAlertsAndDashboard: Prometheus takes what is shipped for it, and every metric in it is there.
func TestAlertsAndDashboard(t *testing.T) {
	first, _ := two(t)
	server, queues := first.scrapes(manyQueues)
	known := series(server)
	maps.Copy(known, series(queues))
	const deploy = "../../deploy/"
	read := func(name string) []byte {
		text, err := os.ReadFile(filepath.Join(deploy, name))
		if err != nil {
			t.Fatal(err)
		}
		return text
	}
	type rule struct {
		Alert  string `yaml:"alert,omitempty"`
		Record string `yaml:"record,omitempty"`
		Expr   string `yaml:"expr"`
	}
	type group struct {
		Name  string `yaml:"name"`
		Rules []rule `yaml:"rules"`
	}
	var file struct {
		Groups []group `yaml:"groups"`
	}
	if err := yaml.Unmarshal(read("alerts.yml"), &file); err != nil {
		t.Fatal(err)
	}
	promtool(t, "", "check", "rules", deploy+"alerts.yml")

	// Every query of the dashboard becomes a rule too, so that Prometheus reads it.
	type panel struct {
		Title   string
		Panels  json.RawMessage
		Targets []struct{ Expr string }
	}
	var dashboard struct{ Panels []panel }
	if err := json.Unmarshal(read("grafana.json"), &dashboard); err != nil {
		t.Fatal(err)
	}
	queries := group{Name: "dashboard"}
	for i := 0; i < len(dashboard.Panels); i++ {
		p := dashboard.Panels[i]
		var inner []panel
		if len(p.Panels) > 0 {
			if err := json.Unmarshal(p.Panels, &inner); err != nil {
				t.Fatal(err)
			}
		}
		dashboard.Panels = append(dashboard.Panels, inner...)
		for _, target := range p.Targets {
			expr := strings.NewReplacer("$__rate_interval", "5m", "$job", ".*", "$instance", ".*").Replace(target.Expr)
			queries.Rules = append(queries.Rules, rule{Record: fmt.Sprint("query:", len(queries.Rules)), Expr: expr})
		}
	}
	file.Groups = append(file.Groups, queries)
	text, err := yaml.Marshal(file)
	if err != nil {
		t.Fatal(err)
	}
	promtool(t, "", "check", "rules", rig.WriteFile(t, "rules.yml", string(text)))
	if len(file.Groups[0].Rules) < 10 || len(queries.Rules) < 20 {
		t.Errorf("got %d alerts and %d queries", len(file.Groups[0].Rules), len(queries.Rules))
	}

	named := regexp.MustCompile(`\b(natstomp|process|go)_\w+`)
	operations := read("../docs/operations.md")
	for _, g := range file.Groups {
		for _, r := range g.Rules {
			for _, name := range named.FindAllString(r.Expr, -1) {
				if len(known[name]) == 0 {
					t.Errorf("%s%s: there is no metric %s", r.Alert, r.Record, name)
				}
			}
			if r.Alert != "" && !bytes.Contains(operations, []byte("| `"+r.Alert+"` |")) {
				t.Errorf("docs/operations.md does not say what to do about %s", r.Alert)
			}
		}
	}
}
