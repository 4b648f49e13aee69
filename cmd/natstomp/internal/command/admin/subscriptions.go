package admin

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/adminapi"
)

const (
	subscriptionsPath = "/api/v1/subscriptions"
	// maxCellLength is the number of characters of a client's text that the table of subscriptions shows.
	maxCellLength = 60
)

// NewSubscriptionsCommand returns the subscriptions command and its subcommands.
func NewSubscriptionsCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "subscriptions",
		Short: "List, inspect, purge and delete durable subscriptions",
		Long: `Manage the durable subscriptions and the virtual-topic queues of a running
broker. Both keep collecting messages while no client is attached. The commands
call the admin API, like "natstomp queues". All nodes of a cluster have the same
subscriptions.

Identify a subscription by the ID that "natstomp subscriptions ls" shows. For a
virtual-topic queue, you can also use its name or destination
(Consumer.billing.VirtualTopic.orders).`,
		Args: cli.RequireSubcommand,
		RunE: func(*cobra.Command, []string) error { return nil },
	}
	c.AddCommand(newSubscriptionsListCommand(p), newSubscriptionsShowCommand(p), newSubscriptionsPeekCommand(p),
		newSubscriptionsPurgeCommand(p), newSubscriptionsDeleteCommand(p))
	return c
}

// describeSubscription identifies a subscription in a question or a result.
func describeSubscription(s *adminapi.DurableSubscription) string {
	if s.Kind == adminapi.KindVirtualQueue {
		return "virtual-topic queue " + formatCell(s.Name)
	}
	text := fmt.Sprintf("subscription %s (%s on %s", s.ID, formatCell(s.Name), formatCell(s.Destination))
	if s.Owner != "" {
		text += ", owner " + formatCell(s.Owner)
	}
	return text + ")"
}

// describeActivity says when the subscription was last active, or on which nodes clients are attached now.
func describeActivity(s *adminapi.DurableSubscription, now time.Time) string {
	if s.IsAttached {
		return "now, on " + strings.Join(s.Nodes, ", ")
	}
	return formatAge(s.LastActiveAt, now) + " ago"
}

// formatCell returns a client's text in a form that is safe to print and at most maxCellLength characters long.
func formatCell(text string) string {
	if runes := []rune(text); len(runes) > maxCellLength {
		text = string(runes[:maxCellLength-3]) + "..."
	}
	return cmp.Or(cli.SanitizeForTerminal(text), "-")
}

func newSubscriptionsListCommand(p cli.Process) *cobra.Command {
	var searchText, state, sortKey string
	var limit, offset int
	c := &cobra.Command{
		Use:   "ls",
		Short: "List durable subscriptions and virtual-topic queues",
		Long: `List the durable subscriptions and the virtual-topic queues, including those
without an attached client. The table has these columns:

  ID           identifies the subscription in the other commands
  NAME         the name that the client chose
  OWNER        the user who created the subscription
  DESTINATION  the destination that clients subscribe to
  MESSAGES     the backlog, including unacknowledged messages
  OLDEST       age of the oldest message
  ACTIVE       the last delivery or ack, or where a client is attached now

A selector is applied when messages are delivered, so the backlog also includes
the messages that the selector will skip.`,
		Example: `  natstomp subscriptions ls

  # Find abandoned subscriptions
  natstomp subscriptions ls --state detached --sort last_attached`,
		Args: cli.MaxArgs(0),
	}
	c.Flags().StringVar(&searchText, "search", "", "list only subscriptions whose ID, name, owner, client ID or destination contains this `text`")
	c.Flags().StringVar(&state, "state", "", "list only subscriptions in this `state`: attached or detached")
	c.Flags().StringVar(&sortKey, "sort", "name", "sort `key`: name, owner, destination, messages, oldest or last_attached")
	c.Flags().IntVar(&limit, "limit", 1_000, "maximum `number` of subscriptions to list, up to 10000")
	c.Flags().IntVar(&offset, "offset", 0, "`number` of subscriptions to skip")
	host := addHostFlag(c)
	return withTableOutput(c, p, func(api *Client, _ []string) error {
		query := url.Values{
			"search": {searchText}, "host": {*host}, "state": {state}, "sort": {sortKey}, "limit": {strconv.Itoa(limit)}, "offset": {strconv.Itoa(offset)},
		}
		var page adminapi.DurablePage
		if printed, err := api.getAndMaybePrintJSON(subscriptionsPath+"?"+query.Encode(), &page); err != nil || printed {
			return err
		}
		api.warnUnresponsiveNodes(page.UnresponsiveNodes)
		if page.OfflineCount > 0 {
			api.warnIncomplete("no NATS server responds for some of the data", []string{cli.FormatCount(page.OfflineCount, "subscription")})
		}
		if err := printSubscriptionTable(api.Stdout, page.Subscriptions, time.Now()); err != nil || offset+len(page.Subscriptions) >= page.Total {
			return err
		}
		return cli.WriteWithTimeout(api.Stderr, fmt.Sprintf("Showing %d of %d subscriptions. Use --offset and --limit to see more.\n", len(page.Subscriptions), page.Total))
	})
}

// printSubscriptionTable prints one row per subscription.
func printSubscriptionTable(w io.Writer, subscriptions []adminapi.DurableSubscription, now time.Time) error {
	table := cli.NewTable(w)
	table.Row("ID\tNAME\tOWNER\tDESTINATION\tMESSAGES\tOLDEST\tACTIVE")
	for i := range subscriptions {
		s, oldestMessageAge := &subscriptions[i], "-"
		if s.OldestMessageAt != nil {
			oldestMessageAge = formatAge(*s.OldestMessageAt, now)
		}
		activity := describeActivity(s, now)
		if s.IsPaused {
			activity += ", " + adminapi.WarningPaused
		}
		table.Rowf("%s\t%s\t%s\t%s\t%d\t%s\t%s",
			s.ID, formatCell(s.Name), formatCell(s.Owner), formatCell(s.Destination), s.MessageCount, oldestMessageAge, activity)
	}
	return table.Flush()
}

// mentionVirtualQueues tells the reader of a list of queues where to find the queues of virtual topics, if there are
// any. It is only a hint, so it ignores errors.
func (c *Client) mentionVirtualQueues(host string) {
	var page adminapi.DurablePage
	if _, err := c.do(http.MethodGet, subscriptionsPath+"?limit=0&kind="+adminapi.KindVirtualQueue+"&host="+url.QueryEscape(host), &page); err == nil && page.Total > 0 {
		_ = cli.WriteWithTimeout(c.Stderr, fmt.Sprintf("Not listed: %s with %s. Run 'natstomp subscriptions ls'.\n",
			cli.FormatCount(page.Total, "virtual-topic queue"), cli.FormatCount(page.MessageCount, "message")))
	}
}

// requireSubscriptionArg requires exactly one argument, the ID of a subscription.
var requireSubscriptionArg = exactlyOneArg("subscription ID", "list them with 'natstomp subscriptions ls'")

// subscriptionAPIPath returns the admin API path of a subscription.
func subscriptionAPIPath(id string) string { return subscriptionsPath + "/" + url.PathEscape(id) }

func newSubscriptionsShowCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:     "show ID",
		Short:   "Show a subscription and its attached clients",
		Long:    "Show a durable subscription or a virtual-topic queue, and the clients that are\nattached to it on any node. A selector is cut off after 256 bytes.",
		Example: "  natstomp subscriptions show k3xq7mfa2dwe\n  natstomp subscriptions show Consumer.billing.VirtualTopic.orders",
		Args:    requireSubscriptionArg,
	}
	return withTableOutput(c, p, func(api *Client, args []string) error {
		var s adminapi.DurableDetail
		if printed, err := api.getAndMaybePrintJSON(subscriptionAPIPath(args[0]), &s); err != nil || printed {
			return err
		}
		api.warnUnresponsiveNodes(s.UnresponsiveNodes)
		return printSubscriptionDetails(api.Stdout, &s, time.Now())
	})
}

// printSubscriptionDetails prints the subscription's properties and a table of its clients.
func printSubscriptionDetails(w io.Writer, s *adminapi.DurableDetail, now time.Time) error {
	table := cli.NewTable(w)
	// printRow omits an empty value.
	printRow := func(name, value string) {
		if value != "" {
			table.Row(name, cli.SanitizeForTerminal(value))
		}
	}
	printRow("id", s.ID)
	printRow("kind", s.Kind)
	printRow("name", s.Name)
	printRow("owner", cmp.Or(s.Owner, "-"))
	printRow("client-id", s.ClientID)
	printRow("destination", s.Destination)
	printRow("selector", s.Selector)
	printRow("warning", s.Warning)
	messages := fmt.Sprintf("%d (%d unacked)", s.MessageCount, s.Unacked)
	if s.Selector != "" {
		messages += ", including those that the selector will skip"
	}
	printRow("messages", messages)
	if s.OldestMessageAt != nil {
		printRow("oldest", formatAge(*s.OldestMessageAt, now)+" ago")
	}
	printRow("active", describeActivity(&s.DurableSubscription, now))
	printRow("created", formatAge(s.CreatedAt, now)+" ago")
	if s.ExpiresSeconds > 0 {
		printRow("expires", fmt.Sprintf("after %v without a client", time.Duration(s.ExpiresSeconds*float64(time.Second))))
	}
	printRow("JetStream", fmt.Sprintf("stream %s, consumer %s", s.Stream, s.Consumer))
	printRow("consumers", strconv.Itoa(len(s.Subscribers)))
	if len(s.Subscribers) > 0 {
		printConsumerTable(table, s.Subscribers, s.Kind == adminapi.KindVirtualQueue)
	}
	return table.Flush()
}

func newSubscriptionsPeekCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "peek ID",
		Short: "Print or search the messages of a subscription without consuming them",
		Long: `Print the first messages of a subscription's backlog that match its selector,
one JSON object per line. With --selector or --contains, search the whole
backlog and print the matches. The messages stay in the backlog, and their order
and delivery counts do not change.

The output starts at the oldest unacknowledged message. If a client has
acknowledged later messages first, the output can include those too.`,
		Example: "  natstomp subscriptions peek k3xq7mfa2dwe\n  natstomp subscriptions peek k3xq7mfa2dwe --contains 4711",
		Args:    requireSubscriptionArg,
	}
	return withPeek(c, p, "subscription", subscriptionAPIPath)
}

func newSubscriptionsPurgeCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "purge ID",
		Short: "Discard the backlog of a subscription",
		Long: `Discard the backlog of a subscription, including unacknowledged messages. Other
subscriptions to the same topic keep their messages, and a stored topic can
still be replayed. Attached clients stay attached. They can finish processing
the messages that they have already received, but those messages are never
redelivered. Messages that arrive during the purge stay. The command asks for
confirmation unless you pass --yes.`,
		Example: "  natstomp subscriptions purge k3xq7mfa2dwe\n  natstomp subscriptions purge k3xq7mfa2dwe --yes",
		Args:    requireSubscriptionArg,
	}
	skipConfirmation, isDryRun := cli.AddYesFlag(c), addDryRunFlag(c)
	return withClient(c, p, func(api *Client, args []string) error {
		var s adminapi.DurableDetail
		_, err := api.do(http.MethodGet, subscriptionAPIPath(args[0]), &s)
		if err == nil && *isDryRun {
			_, err = api.reportMatches(&messageChoice{isDryRun: isDryRun, matchCount: int(s.MessageCount)})
			return err
		}
		if err == nil && !*skipConfirmation {
			err = api.Confirm(fmt.Sprintf("Purge %s from %s?", cli.FormatCount(s.MessageCount, "message"), describeSubscription(&s.DurableSubscription)))
		}
		if err != nil {
			return err
		}
		count, err := api.purgeSubscription(s.ID)
		if err == nil || count > 0 {
			_, printErr := fmt.Fprintf(api.Stdout, "Purged %s from %s.\n", cli.FormatCount(count, "message"), describeSubscription(&s.DurableSubscription))
			err = cmp.Or(err, printErr)
		}
		return err
	})
}

// purgeSubscription repeats the purge request until the backlog is gone. It returns the number of discarded messages,
// even if it fails.
func (c *Client) purgeSubscription(id string) (count uint64, _ error) {
	var result adminapi.DurablePurgeResult
	for {
		if _, err := c.do(http.MethodPost, fmt.Sprintf("%s/purge?last_seq=%d", subscriptionAPIPath(id), result.LastSeq), &result); err != nil {
			return count, err
		}
		switch count += result.RemovedCount; {
		case !result.HasMore:
			return count, nil
		case result.RemovedCount == 0:
			return count, errors.New("the purge ran out of time before it had discarded all messages; try again")
		}
	}
}

func newSubscriptionsDeleteCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "delete ID",
		Short: "Delete a subscription and its backlog",
		Long: `Delete a durable subscription or a virtual-topic queue, and its backlog. Other
subscriptions to the same topic keep their messages. The command asks for
confirmation unless you pass --yes.

You cannot delete a subscription while a client is attached to it. If a client
subscribes again later, it gets a new subscription.`,
		Example: "  natstomp subscriptions delete k3xq7mfa2dwe\n  natstomp subscriptions delete k3xq7mfa2dwe --yes",
		Args:    requireSubscriptionArg,
	}
	skipConfirmation := cli.AddYesFlag(c)
	return withClient(c, p, func(api *Client, args []string) error {
		var s adminapi.DurableDetail
		_, err := api.do(http.MethodGet, subscriptionAPIPath(args[0]), &s)
		switch {
		case err != nil:
		case s.IsAttached && !*skipConfirmation:
			// Do not send the request. If the client has just left, the request would succeed without a confirmation.
			err = fmt.Errorf("cannot delete %s because it has consumers: disconnect them first, or purge it instead", describeSubscription(&s.DurableSubscription))
		case !*skipConfirmation:
			err = api.Confirm(fmt.Sprintf("Delete %s and its %s?", describeSubscription(&s.DurableSubscription), cli.FormatCount(s.MessageCount, "message")))
		}
		if err != nil {
			return err
		}
		return api.removeMessages(http.MethodDelete, subscriptionAPIPath(s.ID), describeSubscription(&s.DurableSubscription), "Deleted %[2]s and %[1]s.\n")
	})
}

// subscriptionStatus is the part of the status report that concerns subscriptions.
type subscriptionStatus struct {
	all      adminapi.DurablePage // only the counts
	detached adminapi.DurablePage // only the counts
	warned   adminapi.DurablePage // the subscriptions with a warning and the largest backlogs
	err      error
}

func (c *Client) fetchSubscriptionStatus() (s subscriptionStatus) {
	if _, s.err = c.do(http.MethodGet, subscriptionsPath+"?limit=0", &s.all); s.err == nil && s.all.Attached < s.all.Total {
		_, s.err = c.do(http.MethodGet, subscriptionsPath+"?limit=0&state=detached", &s.detached)
	}
	if s.err == nil && s.all.Total > 0 {
		_, s.err = c.do(http.MethodGet, fmt.Sprintf("%s?state=warning&sort=messages&limit=%d", subscriptionsPath, maxStatusRows), &s.warned)
	}
	return s
}

// describe returns the totals in one line, or "" if there are no subscriptions.
func (s *subscriptionStatus) describe() string {
	switch {
	case s.err != nil:
		return fmt.Sprintf("unavailable (%v)", s.err)
	case s.all.Total+s.all.OfflineCount == 0:
		return ""
	}
	text := fmt.Sprintf("%d durable, with %s; %d detached, with %s", s.all.Total, cli.FormatCount(s.all.MessageCount, "message"),
		s.detached.Total, cli.FormatCount(s.detached.MessageCount, "message"))
	if s.all.OfflineCount > 0 {
		text += fmt.Sprintf("; %d offline and not counted", s.all.OfflineCount)
	}
	return text
}

// printBacklogs prints a table of the subscriptions that have a warning, unless there are none.
func (s *subscriptionStatus) printBacklogs(table cli.Table, now time.Time) error {
	if s.warned.Total == 0 {
		return nil
	}
	table.Row()
	err := printSubscriptionTable(table, s.warned.Subscriptions, now)
	printTotal(table, s.warned.Total, `subscriptions with warnings, see "natstomp subscriptions ls"`)
	return err
}
