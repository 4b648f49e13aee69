package admin

import (
	"errors"
	"fmt"
	"net/http"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// NewDrainCommand returns the drain command, which disconnects all clients of a node.
func NewDrainCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "drain",
		Short: "Send the clients of a running server elsewhere",
		Long: "drain ends the sessions of all clients as a stop does: what they sent takes effect, what they held goes to others, and\n" +
			"they are closed without an ERROR, so that they connect again, to another node. The server lets nobody in any more, its\n" +
			"/readyz answers 503, and it runs on until it is stopped.",
		Example: "  natstomp drain",
		Args:    cli.MaxArgs(0),
	}
	return withClient(c, p, func(api *Client, _ []string) error {
		var result struct{ Connections int }
		if _, err := api.do(http.MethodPost, "/api/v1/drain", &result); err != nil {
			return err
		}
		_, err := fmt.Fprintf(api.Stdout, "drained, %s ended; stop it now, or start it anew to let clients in\n", cli.FormatCount(result.Connections, "session"))
		return err
	})
}

// NewLogLevelCommand returns the log-level command, which shows or sets the log level of a node.
func NewLogLevelCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "log-level [LEVEL]",
		Short: "Show or change what a running server logs",
		Long: "log-level shows the level of the process log of a running server, or sets it to debug, info, warn or error until the\n" +
			"server ends. The audit log has every event in any case.",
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
func (c *Client) ExplainPolicy(identity string, roles []string, args []string) (explanation authz.Explanation, err error) {
	if len(args) != 2 {
		return explanation, cli.NewUsageError(c.command, errors.New("with --running an action and a destination are wanted, such as: read /topic/orders/eu"))
	}
	query := url.Values{"identity": {identity}, "role": roles, "action": {args[0]}, "destination": {args[1]}}
	_, err = c.do(http.MethodGet, "/api/v1/policy/explain?"+query.Encode(), &explanation)
	return explanation, err
}
