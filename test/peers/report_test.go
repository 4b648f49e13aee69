package main

import (
	"encoding/xml"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var sampleReport = report{
	workloads: []workload{
		{name: "Topic", unit: "deliveries/s"},
		{name: "Send & commit", unit: "commits/s"},
		{name: "Latency", unit: microseconds},
		{name: "WebSocket broadcast", unit: milliseconds},
	},
	brokers: []brokerResults{
		{name: "ours", values: [][]float64{{1_000_000, 1_516_000, 1_600_000}, {90, 110}, {200}, {50}}},
		{name: "theirs", values: [][]float64{nil, {999.7}, {100}, nil}},
	},
}

// TestTable checks that the table shows rounded medians, marks the fastest broker, and shows unsupported workloads.
func TestTable(t *testing.T) {
	want := `| Workload | Unit | ours | theirs |
|---|---|--:|--:|
| Topic | deliveries/s | **1,520,000** | n/a |
| Send & commit | commits/s | 100 | **1,000** |
| Latency | µs, lower is better | 200 | **100** |
| WebSocket broadcast | ms, lower is better | **50** | n/a |
`
	if got := sampleReport.table(func(workload) bool { return true }); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

// TestTableShowsCountOfZero checks that no election is not mistaken for a missing result.
func TestTableShowsCountOfZero(t *testing.T) {
	r := report{
		workloads: []workload{{name: "Elections", unit: inAllRuns}},
		brokers:   []brokerResults{{values: [][]float64{{0}}}, {values: [][]float64{{1234}}}, {values: [][]float64{nil}}},
	}
	want := "| 0 | 1234 | n/a |\n"
	if got := r.table(func(workload) bool { return true }); !strings.HasSuffix(got, want) {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

// TestWithRows checks that results stay in their rows and columns if the stages have different brokers.
func TestWithRows(t *testing.T) {
	r := report{}.
		withRows([]workload{{name: "First", unit: "1/s"}}, []brokerResults{{name: "ours", values: [][]float64{{0.01234}}}}).
		withRows([]workload{{name: "Second", unit: "1/s"}}, []brokerResults{{name: "theirs", values: [][]float64{{2.5}}}})
	want := "| First | 1/s | **0.0123** | n/a |\n| Second | 1/s | n/a | **2.5** |\n"
	if got := r.table(func(workload) bool { return true }); !strings.HasSuffix(got, want) {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

// TestWithoutBaseline checks that the baseline leaves no trace in the written results.
func TestWithoutBaseline(t *testing.T) {
	r := sampleReport
	r.brokers = slices.Insert(slices.Clone(r.brokers), 1, brokerResults{name: baseline, values: [][]float64{{1, 9e9}, {1}, {1}, {1}}})
	if got, want := r.withoutBaseline().page(), sampleReport.page(); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

// TestChart checks that the chart is valid XML, and that the bars of each workload are proportional to the results.
func TestChart(t *testing.T) {
	var svg struct {
		Bars []struct {
			Width float64 `xml:"width,attr"`
		} `xml:"g>rect"`
	}
	if err := xml.Unmarshal([]byte(sampleReport.chart()), &svg); err != nil {
		t.Fatal(err)
	}
	var widths []float64
	for _, bar := range svg.Bars {
		widths = append(widths, bar.Width)
	}
	if want := []float64{maxBarWidth, 0, maxBarWidth / 10, maxBarWidth, maxBarWidth, maxBarWidth / 2, maxBarWidth, 0}; !slices.Equal(widths, want) {
		t.Errorf("got the bar widths %v, want %v", widths, want)
	}
}

// TestReplaceResults checks that new results replace only the old results in the real pages.
func TestReplaceResults(t *testing.T) {
	for _, c := range [][2]string{{"README.md", "results"}, {"docs/benchmarks.md", "results"}, {"docs/benchmarks.md", "queues results"}, {"docs/benchmarks.md", "cluster results"}, {"docs/benchmarks.md", "backlog results"}} {
		page, name := "../../"+c[0], c[1]
		beginMarker, endMarker := markers(name)
		original, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		file := filepath.Join(t.TempDir(), "page.md")
		if err := os.WriteFile(file, original, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := replaceResults(file, name, "new\n"); err != nil {
			t.Fatal(err)
		}
		text := string(original)
		want := text[:strings.Index(text, beginMarker)] + beginMarker + "new\n" + text[strings.Index(text, endMarker):]
		if got, err := os.ReadFile(file); err != nil || string(got) != want {
			t.Errorf("%s: got %v and\n%s", page, err, got)
		}
	}
}

// TestPartsShareReadmeTable checks that each part replaces only its own rows in the README.
func TestPartsShareReadmeTable(t *testing.T) {
	root := t.TempDir()
	if err := os.MkdirAll(filepath.Join(root, "docs", "images"), 0o700); err != nil {
		t.Fatal(err)
	}
	begin, end := markers("results")
	backlogBegin, backlogEnd := markers("backlog results")
	queuesBegin, queuesEnd := markers("queues results")
	clusterBegin, clusterEnd := markers("cluster results")
	page := begin + end + backlogBegin + backlogEnd + queuesBegin + queuesEnd + clusterBegin + clusterEnd
	for _, name := range []string{"README.md", "docs/benchmarks.md"} {
		if err := os.WriteFile(filepath.Join(root, name), []byte(page), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	result := func(w workload, value float64) report {
		return report{workloads: []workload{w}, brokers: []brokerResults{{values: [][]float64{{value}}}, {values: [][]float64{{9}}}}}
	}
	queuesRow := ""
	expectRows := func(writeErr error, rate, size string) {
		t.Helper()
		want := "--:|\n" + queuesRow + "| Topic | 1/s | " + rate + " | **9** |\n| " + backlogReadmeRow + " | " + mebibytes + " | **" + size + "** | 9 |\n" + end
		got, err := os.ReadFile(filepath.Join(root, "README.md"))
		if err = errors.Join(writeErr, err); err != nil || !strings.Contains(string(got), want) {
			t.Errorf("got %v and\n%swant\n%s", err, got, want)
		}
	}
	topic, backlog := workload{name: "Topic", unit: "1/s", isInReadme: true}, backlogWorkloads[0]
	expectRows(errors.Join(result(topic, 1).write(root), result(backlog, 2).writeBacklog(root)), "1", "2")
	queuesRow = "| 200 queues, slow disk: rate | messages/s | 5 | **9** |\n"
	queues := queueStages[0].workloads[0]
	expectRows(errors.Join(result(queues, 6).writeQueues(root), result(queues, 5).writeQueues(root)), "1", "2")
	queuesRow += "| " + clusterReadmeRow + " | messages/s | 7 | n/a | **9** | n/a |\n"
	cluster := result(clusterStages[0].workloads[0], 7)
	cluster.brokers[0].name = "natstomp"
	cluster.brokers[1].name = rabbitMQQuorum
	expectRows(errors.Join(cluster.writeCluster(root), cluster.writeCluster(root)), "1", "2")
	expectRows(result(topic, 3).write(root), "3", "2")
	expectRows(result(backlog, 4).writeBacklog(root), "3", "4")
}
