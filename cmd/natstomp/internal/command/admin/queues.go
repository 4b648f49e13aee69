package admin

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// NewQueuesCommand returns the queues command and its subcommands.
func NewQueuesCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "queues",
		Short: "See, empty and delete the queues of a running server",
		Long: "queues asks the running server through its admin listener, whose address it finds in the configuration that serve\n" +
			"uses. Every node of one NATS gives the same answer. A queue is named by its channel, orders.eu, or by its destination,\n" +
			"/queue/orders/eu.",
		Args: cli.RequireSubcommand,
		RunE: func(*cobra.Command, []string) error { return nil },
	}
	c.AddCommand(newQueuesListCommand(p), newQueuesShowCommand(p), newQueuesPeekCommand(p), newQueuesPurgeCommand(p), newQueuesRedriveCommand(p), newQueuesDeleteCommand(p))
	return c
}

// queueInfo describes a queue, as reported by the admin API. It has only the fields that the commands show.
type queueInfo struct {
	Name                 string     `json:"name"`
	Destination          string     `json:"destination"`
	Stream               string     `json:"stream"`
	Consumer             string     `json:"consumer"`
	IsBoundToStream      bool       `json:"bound"`
	MessageCount         uint64     `json:"messages"`
	UnackedCount         int        `json:"unacked"`
	Bytes                uint64     `json:"bytes"`
	MaxBytes             uint64     `json:"max_bytes"`
	ConsumerCount        int        `json:"consumers"`
	OldestMessageAt      *time.Time `json:"oldest_at"`
	MessagesInPerSecond  float64    `json:"in_per_second"`
	MessagesOutPerSecond float64    `json:"out_per_second"`
	DeadLetterCount      uint64     `json:"dead_letters"`
	Warning              string     `json:"remark"`
}

// fillRatio returns the queue's size as a fraction of its limit, or 0 if it has no limit.
func (q queueInfo) fillRatio() float64 {
	if q.MaxBytes == 0 {
		return 0
	}
	return float64(q.Bytes) / float64(q.MaxBytes)
}

// queueComparators maps each value of --sort to its comparison function.
var queueComparators = map[string]func(a, b queueInfo) int{
	"name":      func(a, b queueInfo) int { return cmp.Compare(a.Name, b.Name) },
	"messages":  func(a, b queueInfo) int { return cmp.Compare(b.MessageCount, a.MessageCount) },
	"unacked":   func(a, b queueInfo) int { return cmp.Compare(b.UnackedCount, a.UnackedCount) },
	"consumers": func(a, b queueInfo) int { return cmp.Compare(b.ConsumerCount, a.ConsumerCount) },
	"size":      func(a, b queueInfo) int { return cmp.Compare(b.Bytes, a.Bytes) },
	"full":      func(a, b queueInfo) int { return cmp.Compare(b.fillRatio(), a.fillRatio()) },
	"in":        func(a, b queueInfo) int { return cmp.Compare(b.MessagesInPerSecond, a.MessagesInPerSecond) },
	"out":       func(a, b queueInfo) int { return cmp.Compare(b.MessagesOutPerSecond, a.MessagesOutPerSecond) },
	"dead":      func(a, b queueInfo) int { return cmp.Compare(b.DeadLetterCount, a.DeadLetterCount) },
	"oldest": func(a, b queueInfo) int {
		switch {
		case a.OldestMessageAt == nil || b.OldestMessageAt == nil:
			return cmp.Compare(b.MessageCount, a.MessageCount)
		default:
			return a.OldestMessageAt.Compare(*b.OldestMessageAt)
		}
	},
}

// sortQueues sorts queues by sortKey, which must be a key of queueComparators. Ties are sorted by queue name.
func sortQueues(c *cobra.Command, queues []queueInfo, sortKey string) error {
	compare := queueComparators[sortKey]
	if compare == nil {
		return cli.NewUsageError(c, fmt.Errorf("--sort %q is none of name, messages, unacked, consumers, oldest, size, full, in, out and dead", sortKey))
	}
	slices.SortFunc(queues, func(a, b queueInfo) int { return cmp.Or(compare(a, b), cmp.Compare(a.Name, b.Name)) })
	return nil
}

const queueSortUsage = "`key` to sort by: name, messages, unacked, consumers, oldest, size, full, in, out or dead"

func newQueuesListCommand(p cli.Process) *cobra.Command {
	var sortKey string
	c := &cobra.Command{
		Use:   "ls",
		Short: "List the queues",
		Long: "ls lists all queues, those too that nobody uses: messages, how many of them clients hold (unacked), consumers on all\n" +
			"nodes, the age of the oldest message, the size, messages stored and gone each second, and dead letters.",
		Example: "  natstomp queues ls\n  natstomp queues ls --sort messages\n  natstomp queues ls --output json",
		Args:    cli.MaxArgs(0),
	}
	c.Flags().StringVar(&sortKey, "sort", "name", queueSortUsage)
	return withTableOutput(c, p, func(api *Client, _ []string) error {
		var list struct {
			Queues            []queueInfo
			UnresponsiveNodes []string `json:"silent_nodes"`
		}
		if printed, err := api.getAndMaybePrintJSON("/api/v1/queues", &list); err != nil || printed {
			return err
		}
		if err := sortQueues(c, list.Queues, sortKey); err != nil {
			return err
		}
		api.warnUnresponsiveNodes(list.UnresponsiveNodes)
		return printQueueTable(api.Stdout, list.Queues, time.Now())
	})
}

// printQueueTable prints one row per queue.
func printQueueTable(w io.Writer, queues []queueInfo, now time.Time) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	// Write errors are ignored here; the final table.Flush reports them.
	_, _ = fmt.Fprintln(table, "QUEUE\tMESSAGES\tUNACKED\tCONSUMERS\tOLDEST\tSIZE\tFULL\tIN/S\tOUT/S\tDEAD\tREMARK")
	for _, q := range queues {
		oldestMessageAge, size, percentFull := "-", formatSize(q.Bytes), "-"
		if q.MaxBytes > 0 {
			percentFull = fmt.Sprintf("%.0f%%", 100*q.fillRatio())
		}
		if q.OldestMessageAt != nil {
			oldestMessageAge = formatAge(*q.OldestMessageAt, now)
		}
		if q.IsBoundToStream {
			size = "-"
		}
		_, _ = fmt.Fprintf(table, "%s\t%d\t%d\t%d\t%s\t%s\t%s\t%.1f\t%.1f\t%d\t%s\n",
			q.Name, q.MessageCount, q.UnackedCount, q.ConsumerCount, oldestMessageAge, size, percentFull, q.MessagesInPerSecond, q.MessagesOutPerSecond, q.DeadLetterCount, cmp.Or(q.Warning, "-"))
	}
	return table.Flush()
}

// requireQueueNameArg requires exactly one argument, the name of a queue.
var requireQueueNameArg = exactlyOneArg("queue", "natstomp queues ls shows them")

// queueAPIPath returns the admin API path of a queue.
func queueAPIPath(name string) string { return "/api/v1/queues/" + url.PathEscape(name) }

func newQueuesShowCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:     "show QUEUE",
		Short:   "Show a queue and who holds its messages",
		Example: "  natstomp queues show orders.eu\n  natstomp queues show /queue/orders/eu",
		Args:    requireQueueNameArg,
	}
	return withTableOutput(c, p, func(api *Client, args []string) error {
		var q struct {
			queueInfo
			Readers           []queueConsumer
			UnresponsiveNodes []string `json:"silent_nodes"`
		}
		if printed, err := api.getAndMaybePrintJSON(queueAPIPath(args[0]), &q); err != nil || printed {
			return err
		}
		api.warnUnresponsiveNodes(q.UnresponsiveNodes)
		return printQueueDetails(api.Stdout, q.queueInfo, q.Readers, time.Now())
	})
}

// queueConsumer is a subscription to a queue, as reported by the admin API.
type queueConsumer struct {
	Connection, Node, Username, Subscription, Ack string

	RemoteAddr string `json:"remote_addr"`
	Unacked    int
}

// printQueueDetails prints a queue's statistics and a table of its consumers.
func printQueueDetails(w io.Writer, q queueInfo, consumers []queueConsumer, now time.Time) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	// printRow ignores write errors; the final table.Flush reports them.
	printRow := func(name, format string, values ...any) { _, _ = fmt.Fprintf(table, name+"\t"+format+"\n", values...) }
	printRow("queue", "%s", q.Name)
	printRow("destination", "%s", q.Destination)
	if q.Warning != "" {
		printRow("remark", "%s", q.Warning)
	}
	printRow("messages", "%d, %d of them held by clients", q.MessageCount, q.UnackedCount)
	if q.OldestMessageAt != nil {
		printRow("oldest", "%s ago", formatAge(*q.OldestMessageAt, now))
	}
	if !q.IsBoundToStream {
		limitText := "no limit"
		if q.MaxBytes > 0 {
			limitText = "full at " + formatSize(q.MaxBytes)
		}
		printRow("size", "%s, %s", formatSize(q.Bytes), limitText)
	}
	printRow("in, out", "%.1f/s, %.1f/s", q.MessagesInPerSecond, q.MessagesOutPerSecond)
	printRow("dead letters", "%d", q.DeadLetterCount)
	printRow("on NATS", "stream %s, consumer %s", q.Stream, q.Consumer)
	printRow("consumers", "%d", q.ConsumerCount)
	if len(consumers) > 0 {
		_, _ = fmt.Fprintln(table, "\nUNACKED\tACK\tCONNECTION\tLOGIN\tREMOTE\tNODE\tSUBSCRIPTION")
	}
	for _, consumer := range consumers {
		_, _ = fmt.Fprintf(table, "%d\t%s\t%s\t%s\t%s\t%s\t%s\n", consumer.Unacked, consumer.Ack, consumer.Connection, sanitizeForTerminal(consumer.Username), consumer.RemoteAddr, consumer.Node, sanitizeForTerminal(consumer.Subscription))
	}
	return table.Flush()
}

func newQueuesPeekCommand(p cli.Process) *cobra.Command {
	var maxMessages int
	c := &cobra.Command{
		Use:   "peek QUEUE",
		Short: "Show the first messages of a queue and take none",
		Long: "peek shows the first messages of a queue, those included that clients hold, as one JSON object a line. It takes none,\n" +
			"and changes neither their order nor their count of deliveries.",
		Example: "  natstomp queues peek orders.eu\n  natstomp queues peek orders.eu --count 100",
		Args:    requireQueueNameArg,
	}
	c.Flags().IntVar(&maxMessages, "count", 10, "how many `messages` to show, at most 1000")
	return withClient(c, p, func(api *Client, args []string) error {
		var list struct {
			Messages []json.RawMessage
			// More is true if the queue has more messages than were requested.
			More bool
		}
		if _, err := api.do(http.MethodGet, fmt.Sprintf("%s/messages?limit=%d", queueAPIPath(args[0]), maxMessages), &list); err != nil {
			return err
		}
		for _, m := range list.Messages {
			if _, err := fmt.Fprintf(api.Stdout, "%s\n", m); err != nil {
				return err
			}
		}
		if list.More {
			return cli.WriteWithTimeout(api.Stderr, "there are more, --count shows them\n")
		}
		return nil
	})
}

func newQueuesPurgeCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "purge QUEUE",
		Short: "Remove all messages of a queue",
		Long: "purge removes all messages of a queue, those too that clients hold: they may finish their work, and nobody else gets\n" +
			"what they do not acknowledge. It says how many messages went.",
		Example: "  natstomp queues purge orders.eu",
		Args:    requireQueueNameArg,
	}
	return withClient(c, p, func(api *Client, args []string) error {
		return api.removeMessages(http.MethodPost, queueAPIPath(args[0])+"/purge", args[0]+" is empty")
	})
}

// removeMessages sends a purge or delete request, then prints summary and the number of removed messages.
func (c *Client) removeMessages(method, path, summary string) error {
	var result struct{ Messages int }
	if _, err := c.do(method, path, &result); err != nil {
		return err
	}
	_, err := fmt.Fprintf(c.Stdout, "%s, %s went\n", summary, cli.FormatCount(result.Messages, "message"))
	return err
}

func newQueuesRedriveCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "redrive QUEUE",
		Short: "Move the dead letters of a queue back to it",
		Long: "redrive moves the messages of the dead-letter queue of a queue back to it, in their order and each once, whatever fails\n" +
			"meanwhile. Those stay that clients hold, that wait for a delay, or that come from topics. It says how many went.",
		Example: "  natstomp queues redrive orders.eu",
		Args:    requireQueueNameArg,
	}
	return withClient(c, p, func(api *Client, args []string) error {
		var result struct {
			// Messages counts the dead letters that the server moved back to their queue. Stayed counts the dead
			// letters that it skipped, which remain in the dead-letter queue.
			Messages, Stayed int
			// More is true if another request is needed to move the remaining dead letters.
			More bool
		}
		movedCount := 0
		for result.More = true; result.More; movedCount += result.Messages {
			if _, err := api.do(http.MethodPost, queueAPIPath(args[0])+"/redrive", &result); err != nil {
				return err
			}
		}
		text := cli.FormatCount(movedCount, "message") + " went back"
		if result.Stayed > 0 {
			text += fmt.Sprintf("; %d stayed, since other subscribers of their topics would get them again", result.Stayed)
		}
		_, err := fmt.Fprintln(api.Stdout, text)
		return err
	})
}

func newQueuesDeleteCommand(p cli.Process) *cobra.Command {
	var skipConfirmation bool
	c := &cobra.Command{
		Use:   "delete QUEUE",
		Short: "Delete a queue with what is in it",
		Long: "delete says what would be lost and asks before it deletes a queue; --yes answers. It says how many messages went. A queue\n" +
			"that somebody reads from is not deleted, since he would make it anew; whoever sends to it later does.",
		Example: "  natstomp queues delete orders.eu\n  natstomp queues delete orders.eu --yes",
		Args:    requireQueueNameArg,
	}
	c.Flags().BoolVar(&skipConfirmation, "yes", false, "do not ask")
	return withClient(c, p, func(api *Client, args []string) error {
		if !skipConfirmation {
			var q queueInfo
			if _, err := api.do(http.MethodGet, queueAPIPath(args[0]), &q); err != nil {
				return err
			}
			prompt := fmt.Sprintf("%s has %s (%s). Delete it with all of them?", q.Name, cli.FormatCount(int(q.MessageCount), "message"), formatSize(q.Bytes))
			if q.ConsumerCount > 0 {
				// Skip the confirmation prompt, because the server will refuse to delete a queue that has consumers.
				prompt = ""
			}
			if err := api.confirm(prompt); err != nil {
				return err
			}
		}
		return api.removeMessages(http.MethodDelete, queueAPIPath(args[0]), args[0]+" is deleted")
	})
}

// confirm prints the prompt to stderr and returns an error unless the user enters "y" or "yes". An empty prompt skips
// the question.
func (c *Client) confirm(prompt string) error {
	if prompt == "" {
		return nil
	}
	if err := cli.WriteWithTimeout(c.Stderr, prompt+" [y/N] "); err != nil {
		return err
	}
	input, err := bufio.NewReader(c.Stdin).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if s := strings.ToLower(strings.TrimSpace(input)); s != "y" && s != "yes" {
		return errors.New("nothing was done; answer y, or give --yes")
	}
	return nil
}
