package admin

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/adminapi"
)

// maxStatusRows limits the number of queues, errors and warnings of one kind that the status command prints.
const maxStatusRows = 10

// NewStatusCommand returns the status command, which summarizes the health of a node.
func NewStatusCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "status",
		Short: "Show the health of a running node",
		Long: `Show the health of a running node. Run this command first when you troubleshoot.
It shows whether the node is ready, which problems need your attention, which
NATS servers are offline, which queues have warnings, and which durable
subscriptions collect messages without a client. It also lists the latest ERROR
frames that any node sent to clients, and the compatibility warnings: headers of
other brokers that natstomp accepted but ignored.

The exit code is 0 if all is well, 1 if the node cannot be reached, and 3 if
something is wrong:

  - The node is not ready, cannot store messages or has a warning.
  - Another node, a NATS server, a queue or a subscription is unavailable.
  - A queue is full or nearly full.

Errors of single clients, compatibility warnings, paused queues and messages
that wait for a consumer do not change the exit code.`,
		Example: "  natstomp status",
		Args:    cli.MaxArgs(0),
	}
	return withClient(c, p, func(api *Client, _ []string) error {
		var s serverStatus
		if _, err := api.do(http.MethodGet, "/api/v1/overview", &s.Overview); err != nil {
			return err
		}
		if s.Caller.IsTeamMember {
			return errors.New(`the status of the broker is for administrators only: try "natstomp queues ls"`)
		}
		_, s.queuesErr = api.do(http.MethodGet, "/api/v1/queues", &s.queues)
		if s.queuesErr == nil { // Otherwise this request would most likely time out too.
			s.subscriptions = api.fetchSubscriptionStatus()
		}
		_, s.refusalsErr = api.do(http.MethodGet, "/api/v1/refusals", &s.refusals)
		_, s.compatibilityErr = api.do(http.MethodGet, "/api/v1/compatibility-warnings", &s.compatibility)
		api.warnUnresponsiveNodes(s.unresponsiveNodes())
		if err := s.printReport(api.Stdout, time.Now()); err != nil {
			return err
		}
		if problems := s.problems(); len(problems) > 0 {
			return fmt.Errorf("%w: %s", cli.ErrUnhealthy, strings.Join(problems, ", "))
		}
		return nil
	})
}

// serverStatus combines responses of the admin API: the node's overview, its queues and subscriptions, the ERROR
// frames recently sent to clients ("refusals"), and the compatibility warnings.
type serverStatus struct {
	adminapi.Overview
	queues        adminapi.QueueList
	subscriptions subscriptionStatus
	refusals      adminapi.RefusalList
	compatibility adminapi.CompatibilityWarningList

	queuesErr, refusalsErr, compatibilityErr error
}

// unresponsiveNodes returns the nodes that did not respond to the last request that succeeded.
func (s *serverStatus) unresponsiveNodes() []string {
	switch {
	case s.compatibilityErr == nil:
		return s.compatibility.UnresponsiveNodes
	case s.refusalsErr == nil:
		return s.refusals.UnresponsiveNodes
	}
	return s.queues.UnresponsiveNodes
}

func (s *serverStatus) printReport(w io.Writer, now time.Time) error {
	table := cli.NewTable(w)
	table.Rowf("node\t%s, natstomp %s, up for %s", s.Node, s.Version, formatAge(s.StartedAt, now))
	if s.NotReadyReason == "" {
		table.Rowf("ready\tyes")
	} else {
		table.Rowf("ready\tno: %s", s.NotReadyReason)
	}
	for _, check := range s.Checks {
		if check.Reason != "" && check.Reason != s.NotReadyReason {
			table.Rowf("%s\t%s", check.Name, check.Reason)
		}
	}
	if n := s.NATS; n.Version == "" {
		table.Rowf("nats\tnot connected to %s", n.Address)
	} else {
		table.Rowf("nats\t%s %s, server %s, durability %s", n.Mode, n.Version, n.ServerName, n.Durability)
	}
	if s.Quorum != nil {
		table.Rowf("cluster\t%s; see \"natstomp cluster status\"", describeQuorum(s.Quorum))
	}
	if len(s.queues.UnresponsiveNATSServers) > 0 && s.Quorum == nil { // In a cluster, a warning names the node.
		table.Rowf("offline\tNATS server %s (queues have fewer replicas than configured)", strings.Join(s.queues.UnresponsiveNATSServers, ", "))
	}
	for _, text := range s.warningTexts() {
		table.Rowf("warning\t%s", text)
	}
	queuesWithWarnings := slices.DeleteFunc(slices.Clone(s.queues.Queues), func(q adminapi.Queue) bool { return q.Warning == "" })
	slices.SortStableFunc(queuesWithWarnings, func(a, b adminapi.Queue) int {
		return cmp.Or(cmp.Compare(warningPriority[b.Warning], warningPriority[a.Warning]), cmp.Compare(b.MessageCount, a.MessageCount))
	})
	if s.queuesErr != nil {
		table.Rowf("queues\tunavailable: %v", s.queuesErr)
	} else if len(s.queues.OfflineStreams) > 0 {
		table.Rowf("queues\t%d online, %d with warnings; %d offline and not listed", len(s.queues.Queues), len(queuesWithWarnings), len(s.queues.OfflineStreams))
	} else {
		table.Rowf("queues\t%d total, %d with warnings", len(s.queues.Queues), len(queuesWithWarnings))
	}
	if s.queues.SessionQueues != nil {
		table.Rowf("session queues\t%s", describeSessionQueues(s.queues.SessionQueues))
	}
	if text := s.subscriptions.describe(); text != "" {
		table.Rowf("subscriptions\t%s", text)
	}
	if s.refusalsErr != nil {
		table.Rowf("errors\tunavailable, see the log (%v)", s.refusalsErr)
	}
	if s.compatibilityErr != nil {
		table.Rowf("compatibility\tunavailable, see the log (%v)", s.compatibilityErr)
	}
	if len(queuesWithWarnings) > 0 {
		table.Row()
		if err := printQueueTable(table, queuesWithWarnings[:min(len(queuesWithWarnings), maxStatusRows)], now); err != nil {
			return err
		}
		printTotal(table, len(queuesWithWarnings), `queues with warnings, see "natstomp queues ls"`)
	}
	if err := s.subscriptions.printBacklogs(table, now); err != nil {
		return err
	}
	printRefusals(table, s.refusals.Refusals, now)
	printCompatibilityWarnings(table, s.compatibility.Warnings, now)
	return table.Flush()
}

// printTotal gives the length of a list, if it was cut off after maxStatusRows.
func printTotal(table cli.Table, total int, text string) {
	if total > maxStatusRows {
		table.Rowf("%d of %d %s", maxStatusRows, total, text)
	}
}

// describeSessionQueues returns the totals in one line, followed by the warning if there is one.
func describeSessionQueues(s *adminapi.SessionQueueSummary) string {
	text := fmt.Sprintf("%d with a subscriber, %d with messages, %s of %s", s.SubscriberCount, s.QueueCount, formatSize(s.Bytes), formatSize(s.MaxBytes))
	if s.Warning != "" {
		text += ", " + s.Warning
	}
	return text
}

// printRefusals prints a table of the latest ERROR frames, unless there are none.
func printRefusals(table cli.Table, refusals []adminapi.Refusal, now time.Time) {
	shown := refusals[:min(len(refusals), maxStatusRows)]
	showHost := slices.ContainsFunc(shown, func(r adminapi.Refusal) bool { return r.Host != "" })
	if len(shown) > 0 {
		table.Row("\nAGE\tCOUNT\tUSER\tROLES\tADDRESS\tNODE" + optionalCell(showHost, "HOST") + "\tERROR")
	}
	for _, refusal := range shown {
		table.Rowf("%s\t%d\t%s\t%s\t%s\t%s\t%s", formatAge(refusal.At, now), refusal.Count, cmp.Or(cli.SanitizeForTerminal(refusal.Username), "-"), cmp.Or(cli.SanitizeForTerminal(strings.Join(refusal.Roles, ",")), "-"),
			refusal.RemoteHost, refusal.Node+optionalCell(showHost, cmp.Or(refusal.Host, "/")), cli.SanitizeForTerminal(refusal.Text))
	}
	printTotal(table, len(refusals), "errors, see the log")
}

// printCompatibilityWarnings prints the latest warning of each kind, so that a frequent kind cannot hide the others.
// warnings must be sorted newest first.
func printCompatibilityWarnings(table cli.Table, warnings []adminapi.CompatibilityWarning, now time.Time) {
	if len(warnings) == 0 {
		return
	}
	table.Rowf("\nAGE\tCOUNT\tUSER\tADDRESS\tHEADER\tDESTINATION\tCOMPATIBILITY WARNING")
	printed := map[[2]string]bool{}
	for _, w := range warnings {
		if kind := [2]string{w.Kind, w.Advice}; !printed[kind] { // Rules for different frames can have the same name.
			printed[kind] = true
			table.Rowf("%s\t%d\t%s\t%s\t%s\t%s\t%s", formatAge(w.At, now), w.Count, cmp.Or(cli.SanitizeForTerminal(w.Username), "-"),
				cmp.Or(w.RemoteHost, "-"), cli.SanitizeForTerminal(cmp.Or(w.Header, w.Kind)), cmp.Or(cli.SanitizeForTerminal(w.Destination), "-"), w.Advice)
		}
	}
	if omitted := len(warnings) - len(printed); omitted > 0 {
		table.Rowf("and %d more of these kinds, see the web UI", omitted)
	}
}

// warningTexts returns the texts of the node's warnings, at most maxStatusRows of each kind. The admin API sorts the
// warnings by kind.
func (s *serverStatus) warningTexts() []string {
	var texts []string
	countByKind := map[string]int{}
	for i, w := range s.Warnings {
		countByKind[w.Kind]++
		if omitted := countByKind[w.Kind] - maxStatusRows; omitted <= 0 {
			texts = append(texts, cli.SanitizeForTerminal(w.Text))
		} else if i+1 == len(s.Warnings) || s.Warnings[i+1].Kind != w.Kind {
			texts = append(texts, fmt.Sprintf("and %d more of the kind %s, see the log", omitted, w.Kind))
		}
	}
	return texts
}

// warningPriority ranks the warnings that the admin API can report for a queue (adminapi.Queue.Warning). The status
// command lists the queues with higher-ranked warnings first.
var warningPriority = map[string]int{
	adminapi.WarningFull: 5, adminapi.WarningNearlyFull: 4, adminapi.WarningDropsOldest: 3, adminapi.WarningPaused: 2,
	adminapi.WarningNotAcknowledged: 1,
}
