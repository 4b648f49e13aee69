package admin

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/safetext"
)

func newQueuesWatchCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "watch QUEUE",
		Short: "Show what happens to the messages of a queue",
		Long: `Print a line whenever a message of a queue is stored, delivered, acked, nacked,
requeued, dead-lettered or moved, on any node. The messages are not consumed.
The command runs until you press Ctrl-C.

A watch never slows the clients down. If it cannot keep up, it skips events and
reports them as "lost". With --output json, each line is a JSON
object that includes the message's headers.`,
		Example: "  natstomp queues watch orders.eu\n  natstomp queues watch orders.eu --contains 4711",
		Args:    requireQueueNameArg,
	}
	var filter messageFilter
	filter.addFlags(c)
	return withTableOutput(c, p, func(api *Client, args []string) error {
		response, err := api.send(c.Context(), http.MethodGet, queueAPIPath(args[0])+"/events?"+filter.params().Encode(), "", nil)
		if err != nil {
			return err
		}
		if response.StatusCode != http.StatusOK {
			_, err := api.readResponse(response, nil)
			return err
		}
		defer response.Body.Close() //nolint:errcheck // Closing a response body cannot lose data.
		if err := cli.WriteWithTimeout(api.Stderr, "Watching queue "+args[0]+". Press Ctrl-C to stop.\n"); err != nil {
			return err
		}
		return api.printEvents(response.Body)
	})
}

// printEvents prints the events of a watch, and returns the reason why it has ended.
func (c *Client) printEvents(body io.Reader) error {
	for decoder := json.NewDecoder(body); ; {
		var line struct {
			adminapi.QueueEvent
			Error string `json:"error,omitempty"`
		}
		if err := decoder.Decode(&line); err != nil {
			return fmt.Errorf("the connection to the node was lost: %w", err)
		}
		var err error
		switch {
		case line.Error != "":
			err = errors.New("the watch has ended: " + line.Error)
		case c.printJSON:
			err = safetext.NewJSONEncoder(c.Stdout).Encode(line)
		default:
			_, err = fmt.Fprintf(c.Stdout, "%s  %-13s  %s\n", line.At.Local().Format("15:04:05.000"), line.Kind, describeEvent(&line.QueueEvent))
		}
		if err != nil {
			return err
		}
	}
}

// describeEvent returns the text that follows the time and the kind of an event.
func describeEvent(e *adminapi.QueueEvent) string {
	switch {
	case e.LostCount > 0:
		return "at least " + cli.FormatCount(e.LostCount, "event") + ", because " + e.Reason
	case e.Kind == adminapi.EventsLost:
		return "events may be missing, because " + e.Reason
	}
	parts := []string{cmp.Or(e.ID, fmt.Sprint("#", e.Sequence))}
	if c := e.Consumer; c != nil {
		preposition := "by"
		if e.Kind == "delivered" {
			preposition = "to"
		}
		parts = append(parts, fmt.Sprintf("%s %s at %s, connection %s", preposition, cmp.Or(c.Username, c.ConnectClientID, "a client"), c.RemoteAddr, c.ConnectionID))
	}
	if e.Target != "" {
		parts = append(parts, "to "+e.Target)
	}
	if e.Reason != "" {
		parts = append(parts, "reason: "+e.Reason)
	}
	if e.Message != nil {
		parts = append(parts, previewBody(e.Message))
	}
	return cli.SanitizeForTerminal(strings.Join(parts, "  "))
}
