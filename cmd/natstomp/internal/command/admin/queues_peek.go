package admin

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/safetext"
)

// messageFilter holds the flags --selector and --contains, and --host of a search of all queues.
type messageFilter struct{ selector, contains, host string }

// nonEmptyFlag is a string flag that refuses a blank value. An unset shell variable must not select all messages.
type nonEmptyFlag struct{ value *string }

func (f nonEmptyFlag) String() string { return *f.value }
func (f nonEmptyFlag) Type() string   { return "string" }

func (f nonEmptyFlag) Set(text string) error {
	if *f.value != "" {
		return errors.New("the flag may be given only once")
	}
	if *f.value = text; strings.TrimSpace(text) == "" {
		return errors.New("the value must not be empty")
	}
	return nil
}

func (f *messageFilter) addFlags(c *cobra.Command) {
	c.Flags().Var(nonEmptyFlag{&f.selector}, "selector", "only messages whose headers match this `selector`, such as \"region = 'eu'\"")
	c.Flags().Var(nonEmptyFlag{&f.contains}, "contains", "only messages with this `text` in the body or in a header's value")
}

func (f *messageFilter) isSet() bool { return f.selector != "" || f.contains != "" }

func (f *messageFilter) params() url.Values {
	return url.Values{"selector": {f.selector}, "contains": {f.contains}, "host": {f.host}}
}

// findMessages reads the messages at path page by page, and passes each match to handle. It stops after maxCount
// matches, unless that is 0. On a terminal, it shows its progress. hasMore is true if it left messages unexamined.
func (c *Client) findMessages(path string, filter *messageFilter, maxCount int, handle func(*adminapi.Message) error) (hasMore bool, err error) {
	if maxCount == 0 {
		maxCount = math.MaxInt
	}
	defer c.showProgress("")
	params, examinedCount, matchCount := filter.params(), 0, 0
	var offlineStreams, unresponsiveNodes []string
	for {
		var page adminapi.MessageList
		params.Set("limit", strconv.Itoa(min(maxCount-matchCount, adminapi.MaxMessageIDs)))
		if _, err := c.do(http.MethodGet, path+"?"+params.Encode(), &page); err != nil {
			return false, err
		}
		c.showProgress("")
		offlineStreams = slices.Compact(slices.Sorted(slices.Values(append(offlineStreams, page.OfflineStreams...))))
		unresponsiveNodes = slices.Compact(slices.Sorted(slices.Values(append(unresponsiveNodes, page.UnresponsiveNodes...))))
		for i := range page.Messages {
			if err := handle(&page.Messages[i]); err != nil {
				return false, err
			}
		}
		if matchCount += len(page.Messages); !page.HasMore || matchCount >= maxCount {
			c.warnIncomplete("these streams are offline", offlineStreams)
			c.warnUnresponsiveNodes(unresponsiveNodes)
			return page.HasMore, nil
		}
		examinedCount += page.ExaminedCount
		c.showProgress(fmt.Sprintf("Examined %s, found %d. Press Ctrl-C to stop.", cli.FormatCount(examinedCount, "message"), matchCount))
		params.Set("cursor", page.NextCursor)
	}
}

// showProgress replaces the last line of a terminal with text. It does nothing if stderr is not a terminal.
func (c *Client) showProgress(text string) {
	if cli.IsTerminal(c.Stderr) {
		_ = cli.WriteWithTimeout(cli.Unguarded(c.Stderr), "\r"+text+cli.ClearToEndOfLine) // The command can go on without it.
	}
}

func newQueuesPeekCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "peek QUEUE",
		Short: "Print or search the messages of a queue without consuming them",
		Long: `Print the oldest messages of a queue, one JSON object per line. With --selector
or --contains, search the whole queue and print the matches. The messages stay
in the queue, and their order and delivery counts do not change.

If a consumer has received a message but not acknowledged it, "unacked_by" names
that consumer. To move, redrive or delete a single message, pass its "id" to the
--id flag of that command.`,
		Example: "  natstomp queues peek orders.eu\n  natstomp queues peek orders.eu --contains 4711\n" +
			"  natstomp queues peek orders.eu --selector \"amount > 100\" --count 0",
		Args: requireQueueNameArg,
	}
	return withPeek(c, p, "queue", queueAPIPath)
}

// withPeek makes c print messages of the queue or subscription that its argument names. It returns c.
func withPeek(c *cobra.Command, p cli.Process, noun string, apiPath func(name string) string) *cobra.Command {
	var filter messageFilter
	filter.addFlags(c)
	maxCount := c.Flags().Uint32("count", 10, "maximum `number` of messages to show; 0 shows all")
	return withClient(c, p, func(api *Client, args []string) error {
		encoder, isFound := safetext.NewJSONEncoder(api.Stdout), false
		hasMore, err := api.findMessages(apiPath(args[0])+"/messages", &filter, int(*maxCount), func(m *adminapi.Message) error {
			isFound = true
			return encoder.Encode(m)
		})
		switch {
		case hasMore && filter.isSet():
			return cli.WriteWithTimeout(api.Stderr, "More messages may match. Use --count to see more.\n")
		case hasMore:
			return cli.WriteWithTimeout(api.Stderr, "The "+noun+" has more messages. Use --count to see more.\n")
		case err == nil && !isFound && filter.isSet():
			return cli.WriteWithTimeout(api.Stderr, "No message matches.\n")
		}
		return err
	})
}

func newQueuesSearchCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "search --contains TEXT",
		Short: "Find messages in all queues",
		Long: `Search all queues, including dead-letter queues and the queues of virtual
topics. The messages are not consumed. Session queues are left out; search one
of them with "natstomp queues peek".

The command prints one line for each match: the queue, the message's ID, its
position in the queue and the start of its body. With --output json, it prints
the whole messages. It fails if no message matches.`,
		Example: "  natstomp queues search --contains 4711\n  natstomp queues search --selector \"customer = 'acme'\" --output json",
		Args:    cli.MaxArgs(0),
	}
	var filter messageFilter
	filter.addFlags(c)
	host := addHostFlag(c)
	maxCount := c.Flags().Uint32("count", 100, "maximum `number` of messages to show; 0 shows all")
	return withTableOutput(c, p, func(api *Client, _ []string) error {
		if filter.host = *host; !filter.isSet() {
			return cli.NewUsageError(c, errors.New("--contains or --selector is required"))
		}
		encoder, isFound := safetext.NewJSONEncoder(api.Stdout), false
		hasMore, err := api.findMessages("/api/v1/messages", &filter, int(*maxCount), func(m *adminapi.Message) error {
			if isFound = true; api.printJSON {
				return encoder.Encode(m)
			}
			_, err := fmt.Fprintf(api.Stdout, "%s  %s  #%d  %s\n", m.Queue, cmp.Or(m.ID, "-"), m.Position, previewBody(m))
			return err
		})
		switch {
		case hasMore:
			return cli.WriteWithTimeout(api.Stderr, "More messages may match. Use --count to see more.\n")
		case err == nil && !isFound:
			return errors.New("no message matches; if it was sent, it has been consumed, or has expired or been dropped (see \"natstomp queues show\")")
		}
		return err
	})
}

// previewBody returns the start of a message's body, for one line of a terminal.
func previewBody(m *adminapi.Message) string {
	const maxCharacters = 60
	if m.Body == nil {
		return "(binary body)"
	}
	start := fmt.Sprintf("%.*s", maxCharacters, *m.Body)
	if len(start) < len(*m.Body) {
		start += "..."
	}
	return cli.SanitizeForTerminal(strings.Join(strings.Fields(start), " "))
}
