package admin

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/router"
)

func newQueuesShowCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "show QUEUE",
		Short: "Show a queue and its consumers",
		Long: `Show a queue, its settings and its consumers on all nodes.

The source of a setting is "default", "configuration", "creator" (the client
that created the queue) or "operator" ("natstomp queues create" or "set").

The mode is "dispatched" while the queue uses selectors, message groups,
priorities or exclusive consumers, and otherwise "plain". It is "unknown" if the
dispatching node does not respond. Waiting messages are those that no STOMP
consumer holds, including those that the dispatcher holds or has set aside.

For a dispatched queue, the table of consumers also shows what each consumer
asked for. A selector is cut off after 256 bytes.

The command also shows a session queue, although "natstomp queues ls" does not
list it by name. The size and the rates of a session queue are not measured.`,
		Example: "  natstomp queues show orders.eu\n  natstomp queues show /queue/orders/eu",
		Args:    requireQueueNameArg,
	}
	return withTableOutput(c, p, func(api *Client, args []string) error {
		var q adminapi.QueueDetail
		if printed, err := api.getAndMaybePrintJSON(queueAPIPath(args[0]), &q); err != nil || printed {
			return err
		}
		api.warnUnresponsiveNodes(q.UnresponsiveNodes)
		return printQueueDetails(api.Stdout, &q, time.Now())
	})
}

// describeMode returns the mode with its details, as in "dispatched by node-a, exclusive, priorities 0 to 9".
func describeMode(d adminapi.QueueDispatch) string {
	text := d.Mode
	if d.Node != "" {
		text += " by " + d.Node
	}
	if d.IsExclusive {
		text += ", exclusive"
	}
	if d.MaxPriority > 0 {
		text += fmt.Sprintf(", priorities 0 to %d", d.MaxPriority)
	}
	return text
}

// describeLimit returns a text such as "max_length: 3 of 100, then rejects new messages".
func describeLimit(l adminapi.QueueLimit) string {
	used, maximum, state, effect := formatSize(l.Used), formatSize(l.Max), "then", "rejects new messages"
	if l.Name == "max_length" {
		used, maximum = fmt.Sprint(l.Used), fmt.Sprint(l.Max)
	}
	if l.IsReached {
		state = "now"
	}
	if l.Drops {
		effect = "drops the oldest messages"
	}
	return fmt.Sprintf("%s: %s of %s, %s %s", l.Name, used, maximum, state, effect)
}

// describeReplicas returns a text such as "node-1 (leader), node-2, node-3 (offline)".
func describeReplicas(replicas []adminapi.QueueReplica) string {
	texts := make([]string, len(replicas))
	for i, r := range replicas {
		if texts[i] = r.Server; r.IsLeader {
			texts[i] += " (leader)"
		} else if !r.IsActive {
			texts[i] += " (offline)"
		}
	}
	return strings.Join(texts, ", ")
}

// deadLetterKindNotes follow the name of a dead-letter queue.
var deadLetterKindNotes = map[string]string{
	adminapi.DeadLettersShared: " (shared with other queues)", adminapi.DeadLettersRetried: " (a retry loop)",
}

// printQueueDetails prints a queue's statistics, and tables of its settings and its consumers.
func printQueueDetails(w io.Writer, q *adminapi.QueueDetail, now time.Time) error {
	table := cli.NewTable(w)
	table.Rowf("queue\t%s", q.Name)
	table.Rowf("destination\t%s", q.Destination)
	if q.Warning != "" {
		table.Rowf("warning\t%s", describeWarning(&q.Queue))
	}
	if q.IsSessionQueue {
		table.Rowf("type\tsession queue")
	} else {
		table.Rowf("mode\t%s", describeMode(q.Dispatch))
	}
	table.Rowf("messages\t%d (%d unacked)", q.MessageCount, q.Unacked)
	if q.Dispatch.Mode == adminapi.ModeDispatched {
		table.Rowf("waiting\t%d (%d in the window, %d set aside)", q.Waiting, q.Dispatch.InWindow, q.Dispatch.SetAside)
		table.Rowf("groups\t%d", q.Dispatch.GroupCount)
	} else {
		table.Rowf("waiting\t%d", q.Waiting)
	}
	if q.OldestMessageAt != nil {
		table.Rowf("oldest\t%s ago", formatAge(*q.OldestMessageAt, now))
	}
	if !q.IsBoundToExistingStream && !q.IsSessionQueue {
		table.Rowf("size\t%s", formatSize(q.Bytes))
	}
	for _, l := range q.Limits {
		table.Rowf("limit\t%s", describeLimit(l))
	}
	if q.IsSessionQueue {
		table.Rowf("JetStream\tstream %s", q.Stream)
	} else {
		table.Rowf("rates\t%.1f/s in, %.1f/s out", q.InPerSecond, q.OutPerSecond)
		if !q.IsBoundToExistingStream {
			table.Rowf("lost\t%d expired, %d dropped at a length limit (estimated since the node started)", q.Losses.Expired, q.Losses.Dropped)
		}
		table.Rowf("dead letters\t%s", describeDeadLetterCount(&q.Queue))
		if q.DeadLetterQueue != "" && q.DeadLetterQueue != router.DeadLetterChannel(q.Name) {
			table.Rowf("dead-letter queue\t%s%s", q.DeadLetterQueue, deadLetterKindNotes[q.DeadLetterKind])
		}
		table.Rowf("JetStream\tstream %s, consumer %s", q.Stream, q.Consumer)
	}
	if len(q.Replicas) > 0 {
		table.Rowf("replicas\t%s", describeReplicas(q.Replicas))
	}
	table.Rowf("consumers\t%d", q.SubscriberCount)
	printSettingsTable(table, q.Settings)
	if len(q.Subscribers) > 0 {
		printConsumerTable(table, q.Subscribers, q.Dispatch.Mode != adminapi.ModePlain)
	}
	return table.Flush()
}

// printConsumerTable adds one row per consumer to table. If showOptions is set, it
// adds the columns that matter only on a dispatched queue.
func printConsumerTable(table cli.Table, consumers []adminapi.QueueSubscriber, showOptions bool) {
	header := "\nUNACKED\tACK\tCONNECTION\tUSER\tCLIENT-ID\tADDRESS\tNODE\tSUBSCRIPTION"
	if showOptions {
		header += "\tPRIORITY\tEXCLUSIVE\tSELECTOR"
	}
	table.Row(header)
	for _, c := range consumers {
		row := fmt.Sprintf("%d\t%s\t%s\t%s\t%s\t%s\t%s\t%s", c.Unacked, c.Ack, c.ConnectionID, cli.SanitizeForTerminal(c.Username),
			formatClientID(c.ConnectClientID), c.RemoteAddr, c.Node, cli.SanitizeForTerminal(c.SubscriptionID))
		if showOptions {
			exclusive := "-"
			if c.IsExclusive {
				exclusive = "requested"
			}
			row += fmt.Sprintf("\t%d\t%s\t%s", c.Priority, exclusive, cmp.Or(cli.SanitizeForTerminal(c.Selector), "-"))
		}
		table.Row(row)
	}
}
