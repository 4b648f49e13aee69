package admin

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// maxStatusRows is how many queues, and how many ERRORs, status shows.
const maxStatusRows = 10

func NewStatusCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "status",
		Short: "Show what is wrong with a running server, if anything",
		Long: "status is where to begin. It says whether the node is ready, which servers of a NATS cluster are absent, which queues\n" +
			"somebody should look at, and which ERRORs the clients of all nodes got last. It exits with 0 whenever the node answers.",
		Example: "  natstomp status",
		Args:    cli.MaxArgs(0),
	}
	return withClient(c, p, func(a *Client, _ []string) error {
		var s serverStatus
		if _, err := a.do(http.MethodGet, "/api/v1/overview", &s); err != nil {
			return err
		}
		_, s.queuesErr = a.do(http.MethodGet, "/api/v1/queues", &s)
		_, s.refusalsErr = a.do(http.MethodGet, "/api/v1/refusals", &s)
		a.warnSilentNodes(s.SilentNodes)
		return s.write(a.Stdout, time.Now())
	})
}

// serverStatus is three answers of the admin listener in one, as far as they are shown.
type serverStatus struct {
	Node, Version string
	StartedAt     time.Time `json:"started_at"`
	NotReady      string    `json:"not_ready"`
	Checks        []struct{ Name, Reason string }
	NATS          struct{ Mode, Version, Server, Address, Durability string }

	Queues        []queueInfo
	AbsentServers []string `json:"absent_servers"`
	queuesErr     error

	Refusals    []refusalInfo
	SilentNodes []string `json:"silent_nodes"`
	refusalsErr error
}

// refusalInfo is an ERROR that a client got.
type refusalInfo struct {
	At                   time.Time
	Count                int
	Node, Username, Text string
	Roles                []string
	Host                 string `json:"remote_host"`
}

func (s *serverStatus) write(w io.Writer, now time.Time) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	line := func(format string, values ...any) { _, _ = fmt.Fprintf(t, format+"\n", values...) } // Flush tells.
	line("node\t%s, natstomp %s, up for %s", s.Node, s.Version, formatAge(s.StartedAt, now))
	if s.NotReady == "" {
		line("ready\tyes")
	} else {
		line("ready\tno: %s", s.NotReady)
	}
	for _, check := range s.Checks {
		if check.Reason != "" && check.Reason != s.NotReady {
			line("%s\t%s", check.Name, check.Reason)
		}
	}
	if n := s.NATS; n.Version == "" {
		line("nats\tno connection to %s", n.Address)
	} else {
		line("nats\t%s %s, server %s, durability %s", n.Mode, n.Version, n.Server, n.Durability)
	}
	if len(s.AbsentServers) > 0 {
		line("absent\tNATS server %s: queues have fewer copies than they should", strings.Join(s.AbsentServers, ", "))
	}
	remarked := slices.DeleteFunc(slices.Clone(s.Queues), func(q queueInfo) bool { return q.Remark == "" })
	slices.SortStableFunc(remarked, func(a, b queueInfo) int {
		return cmp.Or(cmp.Compare(remarkPriority[b.Remark], remarkPriority[a.Remark]), cmp.Compare(b.Messages, a.Messages))
	})
	if s.queuesErr != nil {
		line("queues\tNATS does not tell; are enough of its servers up? (%v)", s.queuesErr)
	} else {
		line("queues\t%d, %d to look at", len(s.Queues), len(remarked))
	}
	if s.refusalsErr != nil {
		line("errors\tnot known, the log has them (%v)", s.refusalsErr)
	}
	if len(remarked) > 0 {
		line("")
		if err := printQueueTable(t, remarked[:min(len(remarked), maxStatusRows)], now); err != nil {
			return err
		}
	}
	if len(s.Refusals) > 0 {
		line("\nAGO\tTIMES\tLOGIN\tROLES\tFROM\tNODE\tERROR")
	}
	for _, r := range s.Refusals[:min(len(s.Refusals), maxStatusRows)] {
		line("%s\t%d\t%s\t%s\t%s\t%s\t%s", formatAge(r.At, now), r.Count, cmp.Or(sanitize(r.Username), "-"), cmp.Or(sanitize(strings.Join(r.Roles, ",")), "-"),
			r.Host, r.Node, sanitize(r.Text))
	}
	return t.Flush()
}

// remarkPriority has the remarks on queues that come before the others.
var remarkPriority = map[string]int{"nearly full": 2, "not acknowledged": 1}
