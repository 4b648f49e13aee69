package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

// markers returns the two lines in a Markdown file between which the results with the given name belong.
func markers(name string) (begin, end string) {
	return "<!-- begin " + name + " -->\n", "<!-- end " + name + " -->\n"
}

// report holds the results of all brokers and the conditions of the measurement.
type report struct {
	workloads   []workload
	brokers     []brokerResults
	machine     string
	runCount    int
	runDuration time.Duration
	date        time.Time
}

// withRows returns r with more workloads and their results. A broker may have results for only some rows.
func (r report) withRows(workloads []workload, results []brokerResults) report {
	oldCount := len(r.workloads)
	r.workloads, r.brokers = slices.Concat(r.workloads, workloads), slices.Clone(r.brokers)
	for _, added := range results {
		i := slices.IndexFunc(r.brokers, func(b brokerResults) bool { return b.name == added.name })
		if i < 0 {
			i, r.brokers = len(r.brokers), append(r.brokers, added)
			r.brokers[i].values = nil
		}
		old := r.brokers[i].values
		r.brokers[i].values = slices.Concat(old, make([][]float64, oldCount-len(old)), added.values)
	}
	for i, b := range r.brokers {
		r.brokers[i].values = slices.Concat(b.values, make([][]float64, len(r.workloads)-len(b.values)))
	}
	return r
}

// withoutBaseline returns r without the results of the executable that -baseline names.
func (r report) withoutBaseline() report {
	r.brokers = slices.DeleteFunc(slices.Clone(r.brokers), func(b brokerResults) bool { return b.name == baseline })
	return r
}

// write updates the README, the benchmarks page and the chart in the repository at root.
func (r report) write(root string) error {
	return errors.Join(
		r.writeReadme(root),
		replaceResults(filepath.Join(root, "docs", "benchmarks.md"), "results", r.page()),
		os.WriteFile(filepath.Join(root, "docs", "images", "benchmarks.svg"), []byte(r.chart()), 0o644),
	)
}

// writeCluster updates the comparison of clusters on the benchmarks page, and its row in the README.
func (r report) writeCluster(root string) error {
	var readme report // The README has a column for each broker, also for those that have no cluster.
	for _, b := range brokers {
		readme.brokers = append(readme.brokers, brokerResults{name: b.name})
	}
	return errors.Join(
		readme.withRows(r.workloads, r.brokers).withoutBaseline().writeReadme(root),
		replaceResults(filepath.Join(root, "docs", "benchmarks.md"), "cluster results", r.page()),
	)
}

// writeBacklog updates the comparison of backlogs on the benchmarks page, and its row in the README.
func (r report) writeBacklog(root string) error {
	return errors.Join(
		r.writeReadme(root),
		replaceResults(filepath.Join(root, "docs", "benchmarks.md"), "backlog results", r.page()),
	)
}

// writeQueues updates the comparison of many queues on the benchmarks page, and its rows in the README.
func (r report) writeQueues(root string) error {
	return errors.Join(r.writeReadme(root), replaceResults(filepath.Join(root, "docs", "benchmarks.md"), "queues results", r.page()))
}

// writeReadme replaces the rows of r's comparison in the README's table, and keeps those of the other comparisons.
func (r report) writeReadme(root string) error {
	return editResults(filepath.Join(root, "README.md"), "results", func(oldTable string) string {
		old, own := splitTable(oldTable), splitTable(r.table(func(w workload) bool { return w.isInReadme }))
		return own.header + cmp.Or(own.queues, old.queues) + cmp.Or(own.cluster, old.cluster) +
			cmp.Or(own.single, old.single) + cmp.Or(own.backlog, old.backlog)
	})
}

// readmeTable holds the lines of the README's table by the comparison that writes them.
type readmeTable struct{ header, queues, cluster, single, backlog string }

func splitTable(table string) (t readmeTable) {
	for i, line := range strings.SplitAfter(table, "\n") {
		switch {
		case i < 2:
			t.header += line
		case strings.HasPrefix(line, "| "+queuesRowPrefix):
			t.queues += line
		case strings.HasPrefix(line, "| "+clusterReadmeRow):
			t.cluster += line
		case strings.HasPrefix(line, "| "+backlogReadmeRow):
			t.backlog += line
		default:
			t.single += line
		}
	}
	return t
}

// page returns the results for the benchmarks page: the table of all workloads, and the conditions.
func (r report) page() string {
	return r.table(func(workload) bool { return true }) + "\n" + r.conditions()
}

func replaceResults(file, name, results string) error {
	return editResults(file, name, func(string) string { return results })
}

func editResults(file, name string, edit func(old string) string) error {
	beginMarker, endMarker := markers(name)
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	before, rest, _ := strings.Cut(string(text), beginMarker)
	old, after, found := strings.Cut(rest, endMarker)
	if !found {
		return fmt.Errorf("%s does not contain %q followed by %q", file, beginMarker, endMarker)
	}
	return os.WriteFile(file, []byte(before+beginMarker+edit(old)+endMarker+after), 0o644)
}

// medians returns each broker's median result for the workload with the given index. It is 0 for a broker that did not
// run the workload.
func (r report) medians(workloadIndex int) []float64 {
	medians := make([]float64, len(r.brokers))
	for i, b := range r.brokers {
		if values := b.values[workloadIndex]; len(values) > 0 {
			medians[i] = (values[(len(values)-1)/2] + values[len(values)/2]) / 2
		}
	}
	return medians
}

// bestResult returns the highest rate or the lowest time or size among medians. It ignores brokers without a result.
func bestResult(medians []float64, unit string) float64 {
	best := slices.Max(medians)
	for _, median := range medians {
		if strings.HasSuffix(unit, "lower is better") && median > 0 {
			best = min(best, median)
		}
	}
	return best
}

// table returns a Markdown table of the workloads that include selects. The best result in each row is bold.
func (r report) table(include func(workload) bool) string {
	var table strings.Builder
	table.WriteString("| Workload | Unit |")
	for _, b := range r.brokers {
		table.WriteString(" " + b.name + " |")
	}
	table.WriteString("\n|---|---|" + strings.Repeat("--:|", len(r.brokers)) + "\n")
	for i, w := range r.workloads {
		if !include(w) {
			continue
		}
		fmt.Fprintf(&table, "| %s | %s |", w.name, w.unit)
		medians := r.medians(i)
		for j, median := range medians {
			cell := formatResult(median)
			switch {
			case len(r.brokers[j].values[i]) == 0: // The broker did not run the workload.
			case w.unit == inAllRuns: // A count is exact, and may be 0.
				cell = strconv.Itoa(int(median))
			case median == bestResult(medians, w.unit):
				cell = "**" + cell + "**"
			}
			table.WriteString(" " + cell + " |")
		}
		table.WriteString("\n")
	}
	return table.String()
}

// conditions returns a Markdown list that describes the machine, the versions and the runs.
func (r report) conditions() string {
	var versions []string
	var deviations []float64 // for each result, the largest relative distance of a run from the median
	for brokerIndex, b := range r.brokers {
		version := strings.Replace(b.name, rabbitMQQuorum, rabbitMQ, 1) + " " + b.version // Both are the same program.
		if !slices.Contains(versions, version) {
			versions = append(versions, version)
		}
		for i, values := range b.values {
			if median := r.medians(i)[brokerIndex]; median > 0 && len(values) > 1 {
				deviations = append(deviations, max(slices.Max(values)-median, median-slices.Min(values))/median)
			}
		}
	}
	text := fmt.Sprintf(`- **Date:** %s
- **Versions:** %s
- **Machine:** %s
- **CPU use:** %s
`, r.date.Format(time.DateOnly), strings.Join(versions, ", "), r.machine, r.brokers[0].coreLayout)
	if len(deviations) == 0 {
		return text + "- **Runs:** Each result is from a single run.\n"
	}
	slices.Sort(deviations)
	return text + fmt.Sprintf(`- **Runs:** Each rate and latency is the median of %d runs of %v, after a shorter warm-up run.
- **Variation:** Runs typically differed from their median by %.0f%%, and at most by %.0f%%.
`, r.runCount, r.runDuration, 100*deviations[len(deviations)/2], 100*slices.Max(deviations))
}

// formatResult rounds a result to three significant digits and groups its digits, as in "1,520,000". Only a result
// below 10 keeps its decimals. It returns "n/a" for the result 0.
func formatResult(result float64) string {
	if result == 0 {
		return "n/a"
	}
	rounded, _ := strconv.ParseFloat(strconv.FormatFloat(result, 'g', 3, 64), 64) // The text is always a valid number.
	if rounded < 10 {
		return strconv.FormatFloat(rounded, 'f', -1, 64)
	}
	digits := strconv.FormatFloat(rounded, 'f', 0, 64)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits
}

// describeMachine returns the CPU, the memory and the file system on which the brokers store their data.
func describeMachine() (string, error) {
	cpuInfo, cpuErr := os.ReadFile("/proc/cpuinfo")
	memInfo, memErr := os.ReadFile("/proc/meminfo")
	fileSystem, fsErr := exec.Command("findmnt", "--noheadings", "--output", "FSTYPE", "--target", os.TempDir()).Output()
	if err := errors.Join(cpuErr, memErr, fsErr); err != nil {
		return "", fmt.Errorf("describing the machine: %w", err)
	}
	model := runtime.GOARCH
	if m := regexp.MustCompile(`(?m)^model name\s*: (.+)$`).FindSubmatch(cpuInfo); m != nil {
		model = string(m[1])
	}
	kind := "cores"
	if strings.Contains(string(cpuInfo), " hypervisor") {
		kind = "virtual cores"
	}
	var memoryKiB float64
	if _, err := fmt.Sscanf(string(memInfo), "MemTotal: %f", &memoryKiB); err != nil {
		return "", fmt.Errorf("reading /proc/meminfo: %w", err)
	}
	return fmt.Sprintf("%d %s (%s), %.0f GiB of memory, Linux, %s file system",
		runtime.NumCPU(), kind, model, memoryKiB/(1<<20), strings.TrimSpace(string(fileSystem))), nil
}
