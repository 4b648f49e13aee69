package admin

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/access"
)

// NewDrainCommand returns the drain command, which disconnects all clients of a node.
func NewDrainCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "drain",
		Short: "Close all connections of a node before maintenance",
		Long: `Close all client connections of a node, as in a graceful shutdown. natstomp
processes the frames that it has already received and requeues unacknowledged
messages. It then closes the connections without an ERROR frame, so that clients
can reconnect to another node.

A drained node keeps running, but rejects new connections until it is restarted.
Its /readyz endpoint returns status 503.`,
		Example: "  natstomp drain",
		Args:    cli.MaxArgs(0),
	}
	return withClient(c, p, func(api *Client, _ []string) error {
		var result struct{ Connections int }
		if _, err := api.do(http.MethodPost, "/api/v1/drain", &result); err != nil {
			return err
		}
		_, err := fmt.Fprintf(api.Stdout, "Drained the node and closed %s. The node rejects new connections until it is restarted.\n",
			cli.FormatCount(result.Connections, "connection"))
		return err
	})
}

// NewLogLevelCommand returns the log-level command, which shows or sets the log level of a node.
func NewLogLevelCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "log-level [LEVEL]",
		Short: "Show or change the log level of a running node",
		Long: `Show the log level of a running node, or set it to debug, info, warn or error.
The change lasts until the node is restarted. A separate audit log file
(log.audit) is not affected by the log level.`,
		Example: "  natstomp log-level\n  natstomp log-level debug",
		Args:    cli.MaxArgs(1),
	}
	return withClient(c, p, func(api *Client, args []string) error {
		method, path := http.MethodGet, "/api/v1/log-level"
		if len(args) > 0 {
			method, path = http.MethodPut, path+"?level="+url.QueryEscape(args[0])
		}
		var result struct{ Level string }
		if _, err := api.do(method, path, &result); err != nil {
			return err
		}
		_, err := fmt.Fprintln(api.Stdout, result.Level)
		return err
	})
}

// ExplainPolicy asks the running node how its current policy decides a request. args must be an action and a
// destination.
func (c *Client) ExplainPolicy(identity string, roles, claims, args []string) (explanation access.Explanation, err error) {
	if len(args) != 2 {
		return explanation, cli.NewUsageError(c.command, errors.New("--running requires an action and a destination (example: read /topic/orders/eu)"))
	}
	query := url.Values{"identity": {identity}, "role": roles, "claim": claims, "action": {args[0]}, "destination": {args[1]}}
	_, err = c.do(http.MethodGet, "/api/v1/policy/explain?"+query.Encode(), &explanation)
	return explanation, err
}
