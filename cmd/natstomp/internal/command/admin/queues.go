package admin

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/adminapi"
)

// NewQueuesCommand returns the queues command and its subcommands.
func NewQueuesCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "queues",
		Short: "Manage queues and their messages",
		Long: `Manage the queues of a running broker. The commands call the admin API. They
read the API's address from the same configuration as "natstomp serve", unless
you set --admin-url. Nodes that share a NATS cluster have the same queues.

You can identify a queue by its name (orders.eu) or by its destination
(/queue/orders/eu).`,
		Args: cli.RequireSubcommand,
		RunE: func(*cobra.Command, []string) error { return nil },
	}
	c.AddCommand(newQueuesListCommand(p), newQueuesShowCommand(p), newQueuesPeekCommand(p), newQueuesPurgeCommand(p), newQueuesDeleteCommand(p))
	c.AddCommand(newQueuesMoveCommand(p), newQueuesRedriveCommand(p), newQueuesDeleteMessagesCommand(p))
	c.AddCommand(newQueuesSearchCommand(p), newQueuesWatchCommand(p))
	c.AddCommand(newQueuesCreateCommand(p), newQueuesSetCommand(p), newQueuesPauseCommand(p), newQueuesResumeCommand(p))
	return c
}

// queueRows returns the rows of the queue table: the summary of the session queues, if there is one, and then the
// queues.
func queueRows(l *adminapi.QueueList) []adminapi.Queue {
	s := l.SessionQueues
	if s == nil {
		return l.Queues
	}
	summary := adminapi.Queue{
		Name:         fmt.Sprintf("(session queues: %d with messages)", s.QueueCount),
		MessageCount: s.MessageCount, Unacked: s.Unacked, Bytes: s.Bytes, MaxBytes: s.MaxBytes,
		SubscriberCount: s.SubscriberCount, InPerSecond: s.InPerSecond, OutPerSecond: s.OutPerSecond,
		FillLimit: s.FillLimit, FillRatio: s.FillRatio, Warning: s.Warning,
	}
	return append([]adminapi.Queue{summary}, l.Queues...)
}

// describeWarning returns the queue's warning with its limit and its pause, as in "full (max_length), paused".
func describeWarning(q *adminapi.Queue) string {
	text := q.Warning
	if q.Warning == adminapi.WarningFull || q.Warning == adminapi.WarningNearlyFull {
		text += " (" + q.FillLimit + ")"
	}
	if q.IsPaused && q.Warning != adminapi.WarningPaused {
		text += ", " + adminapi.WarningPaused
	}
	return text
}

// describeDeadLetterCount returns the number of dead letters, or the reason why they are not counted.
func describeDeadLetterCount(q *adminapi.Queue) string {
	switch {
	case q.DeadLetterKind == adminapi.DeadLettersHidden:
		return "-"
	case q.DeadLetterKind != adminapi.DeadLettersShared:
		return fmt.Sprint(q.DeadLetterCount)
	case q.DeadLetterCount > 0:
		return fmt.Sprintf("%d+shared", q.DeadLetterCount)
	}
	return "shared"
}

// describeContents returns the number and size of the messages, such as "2 messages (183 B)".
func describeContents(q adminapi.Queue) string {
	return fmt.Sprintf("%s (%s)", cli.FormatCount(q.MessageCount, "message"), formatSize(q.Bytes))
}

// queueComparators maps each value of --sort to its comparison function.
var queueComparators = map[string]func(a, b adminapi.Queue) int{
	"name":      func(a, b adminapi.Queue) int { return cmp.Compare(a.Name, b.Name) },
	"messages":  func(a, b adminapi.Queue) int { return cmp.Compare(b.MessageCount, a.MessageCount) },
	"unacked":   func(a, b adminapi.Queue) int { return cmp.Compare(b.Unacked, a.Unacked) },
	"consumers": func(a, b adminapi.Queue) int { return cmp.Compare(b.SubscriberCount, a.SubscriberCount) },
	"size":      func(a, b adminapi.Queue) int { return cmp.Compare(b.Bytes, a.Bytes) },
	"full":      func(a, b adminapi.Queue) int { return cmp.Compare(b.FillRatio, a.FillRatio) },
	"in":        func(a, b adminapi.Queue) int { return cmp.Compare(b.InPerSecond, a.InPerSecond) },
	"out":       func(a, b adminapi.Queue) int { return cmp.Compare(b.OutPerSecond, a.OutPerSecond) },
	"dead":      func(a, b adminapi.Queue) int { return cmp.Compare(b.DeadLetterCount, a.DeadLetterCount) },
	"oldest": func(a, b adminapi.Queue) int {
		switch {
		case a.OldestMessageAt == nil || b.OldestMessageAt == nil:
			return cmp.Compare(b.MessageCount, a.MessageCount)
		default:
			return a.OldestMessageAt.Compare(*b.OldestMessageAt)
		}
	},
}

// sortQueues sorts queues by sortKey, which must be a key of queueComparators. Ties are sorted by queue name.
func sortQueues(c *cobra.Command, queues []adminapi.Queue, sortKey string) error {
	compare := queueComparators[sortKey]
	if compare == nil {
		return cli.NewUsageError(c, fmt.Errorf("invalid --sort %q: must be one of name, messages, unacked, consumers, oldest, size, full, in, out, dead", sortKey))
	}
	slices.SortFunc(queues, func(a, b adminapi.Queue) int { return cmp.Or(compare(a, b), cmp.Compare(a.Name, b.Name)) })
	return nil
}

const queueSortUsage = "sort `key`: name, messages, unacked, consumers, oldest, size, full, in, out or dead"

func newQueuesListCommand(p cli.Process) *cobra.Command {
	var sortKey string
	c := &cobra.Command{
		Use:   "ls",
		Short: "List queues",
		Long: `List all queues, including queues without consumers. The table has these
columns:

  MESSAGES   messages in the queue, including unacknowledged messages
  UNACKED    messages that are delivered but not yet acknowledged
  CONSUMERS  consumers on all nodes
  OLDEST     age of the oldest message
  SIZE       size of the stored messages
  FULL       used part of the closest limit that rejects messages
  IN/S       messages added per second
  OUT/S      messages removed per second
  DEAD       messages in the queue's dead-letter queue, or "shared" if that
             also serves other queues
  WARNING    a problem that needs attention

If queues.sessions is set, the first row sums up the session queues of all
nodes. To see one of them, use "natstomp queues show". The queues of virtual
topics are listed by "natstomp subscriptions ls".`,
		Example: "  natstomp queues ls\n  natstomp queues ls --sort messages\n  natstomp queues ls --output json",
		Args:    cli.MaxArgs(0),
	}
	c.Flags().StringVar(&sortKey, "sort", "name", queueSortUsage)
	host := addHostFlag(c)
	return withTableOutput(c, p, func(api *Client, _ []string) error {
		var list adminapi.QueueList
		if printed, err := api.getAndMaybePrintJSON("/api/v1/queues?host="+url.QueryEscape(*host), &list); err != nil || printed {
			return err
		}
		if err := sortQueues(c, list.Queues, sortKey); err != nil {
			return err
		}
		api.warnUnresponsiveNodes(list.UnresponsiveNodes)
		api.warnIncomplete("these streams are offline", list.OfflineStreams)
		if err := printQueueTable(api.Stdout, queueRows(&list), time.Now()); err != nil {
			return err
		}
		api.mentionVirtualQueues(*host)
		return nil
	})
}

// printQueueTable prints one row per queue.
func printQueueTable(w io.Writer, queues []adminapi.Queue, now time.Time) error {
	table := cli.NewTable(w)
	table.Row("QUEUE\tMESSAGES\tUNACKED\tCONSUMERS\tOLDEST\tSIZE\tFULL\tIN/S\tOUT/S\tDEAD\tWARNING")
	for _, q := range queues {
		oldestMessageAge, size, percentFull := "-", formatSize(q.Bytes), "-"
		if q.FillLimit != "" {
			percentFull = fmt.Sprintf("%.0f%%", 100*q.FillRatio)
		}
		if q.OldestMessageAt != nil {
			oldestMessageAge = formatAge(*q.OldestMessageAt, now)
		}
		if q.IsBoundToExistingStream {
			size = "-"
		}
		table.Rowf("%s\t%d\t%d\t%d\t%s\t%s\t%s\t%.1f\t%.1f\t%s\t%s",
			q.Name, q.MessageCount, q.Unacked, q.SubscriberCount, oldestMessageAge, size, percentFull, q.InPerSecond, q.OutPerSecond,
			describeDeadLetterCount(&q), cmp.Or(describeWarning(&q), "-"))
	}
	return table.Flush()
}

// requireQueueNameArg requires exactly one argument, the name of a queue.
var requireQueueNameArg = exactlyOneArg("queue name", "list them with 'natstomp queues ls'")

// queueAPIPath returns the admin API path of a queue.
func queueAPIPath(name string) string { return "/api/v1/queues/" + url.PathEscape(name) }

func newQueuesPurgeCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "purge QUEUE",
		Short: "Remove all messages from a queue",
		Long: `Remove all messages from a queue, including unacknowledged messages. Consumers
can finish processing the messages that they have already received, but those
messages are never redelivered. The command asks for confirmation unless you
pass --yes.`,
		Example: "  natstomp queues purge orders.eu\n  natstomp queues purge orders.eu --yes",
		Args:    requireQueueNameArg,
	}
	skipConfirmation, isDryRun := cli.AddYesFlag(c), addDryRunFlag(c)
	return withClient(c, p, func(api *Client, args []string) error {
		if !*skipConfirmation || *isDryRun {
			var q adminapi.QueueDetail
			if _, err := api.do(http.MethodGet, queueAPIPath(args[0]), &q); err != nil {
				return err
			}
			if *isDryRun {
				_, err := api.reportMatches(&messageChoice{isDryRun: isDryRun, matchCount: int(q.MessageCount)})
				return err
			}
			if err := api.Confirm(fmt.Sprintf("Purge %s from queue %s?", describeContents(q.Queue), q.Name)); err != nil {
				return err
			}
		}
		return api.removeMessages(http.MethodPost, queueAPIPath(args[0])+"/purge", args[0], "Purged %[1]s from queue %[2]s.\n")
	})
}

// removeMessages sends a purge or delete request, then prints the result. The arguments of format are the number of
// removed messages and the queue's name.
func (c *Client) removeMessages(method, path, queueName, format string) error {
	var result struct{ Messages int }
	if _, err := c.do(method, path, &result); err != nil {
		return err
	}
	_, err := fmt.Fprintf(c.Stdout, format, cli.FormatCount(result.Messages, "message"), queueName)
	return err
}

func newQueuesDeleteCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "delete QUEUE",
		Short: "Delete a queue and its messages",
		Long: `Delete a queue and all of its messages. The command asks for confirmation unless
you pass --yes.

You cannot delete a session queue, or a queue that has consumers or is listed in
queues.declare. If a client uses a deleted queue, natstomp creates the queue
again, unless its name matches queues.sessions.`,
		Example: "  natstomp queues delete orders.eu\n  natstomp queues delete orders.eu --yes",
		Args:    requireQueueNameArg,
	}
	skipConfirmation := cli.AddYesFlag(c)
	return withClient(c, p, func(api *Client, args []string) error {
		if !*skipConfirmation {
			var q adminapi.QueueDetail
			if _, err := api.do(http.MethodGet, queueAPIPath(args[0]), &q); err != nil {
				return err
			}
			// There is nothing to confirm if the server will refuse to delete the queue.
			if q.SubscriberCount == 0 && !q.IsSessionQueue {
				if err := api.Confirm(fmt.Sprintf("Delete queue %s and its %s?", q.Name, describeContents(q.Queue))); err != nil {
					return err
				}
			}
		}
		return api.removeMessages(http.MethodDelete, queueAPIPath(args[0]), args[0], "Deleted queue %[2]s and %[1]s.\n")
	})
}
