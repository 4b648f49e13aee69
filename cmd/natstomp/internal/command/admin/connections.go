package admin

import (
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/safetext"
)

// NewConnectionsCommand returns the connections command and its subcommands.
func NewConnectionsCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "connections",
		Short: "List, inspect and close client connections",
		Long: `List, inspect and close the client connections of a running node. The commands
call the admin API. They read the API's address from the same configuration as
"natstomp serve", unless you set --admin-url.`,
		Args: cli.RequireSubcommand,
		RunE: func(*cobra.Command, []string) error { return nil },
	}
	c.AddCommand(newConnectionsListCommand(p), newConnectionsShowCommand(p), newConnectionsKickCommand(p))
	return c
}

func newConnectionsListCommand(p cli.Process) *cobra.Command {
	var allNodes bool
	var searchText, sortKey string
	var limit, offset int
	c := &cobra.Command{
		Use:   "ls",
		Short: "List connections",
		Long: `List the connections of one node, oldest first. With --cluster, the list
includes all nodes that use the same NATS cluster. The PENDING column shows the
number of bytes that are waiting in memory to be written to the client. The
OVERFLOW column shows the bytes of topic messages that are waiting on disk,
because the client is behind. The sort key pending_bytes is the sum of both.`,
		Example: `  # List the connections of the local node
  natstomp connections ls

  # Find the connections with the most unacknowledged messages on any node
  natstomp connections ls --cluster --sort unacked --limit 20

  # Find the consumers of a queue
  natstomp connections ls --search /queue/orders`,
		Args: cli.MaxArgs(0),
	}
	c.Flags().BoolVar(&allNodes, "cluster", false, "list the connections of all nodes")
	c.Flags().StringVar(&searchText, "search", "", "list only connections whose ID, session name, user, client-id, address or subscribed destination contains this `text`")
	c.Flags().StringVar(&sortKey, "sort", "connected_at", "sort `key`: connected_at, username, node, unacked, pending_bytes, bytes_in or bytes_out")
	c.Flags().IntVar(&limit, "limit", 1_000, "maximum `number` of connections to list, up to 10000")
	c.Flags().IntVar(&offset, "offset", 0, "`number` of connections to skip")
	host := addHostFlag(c)
	return withTableOutput(c, p, func(api *Client, _ []string) error {
		query := url.Values{"search": {searchText}, "host": {*host}, "sort": {sortKey}, "limit": {strconv.Itoa(limit)}, "offset": {strconv.Itoa(offset)}}
		if allNodes {
			query.Set("scope", "cluster")
		}
		var page adminapi.ConnectionPage
		if printed, err := api.getAndMaybePrintJSON("/api/v1/connections?"+query.Encode(), &page); err != nil || printed {
			return err
		}
		api.warnUnresponsiveNodes(page.UnresponsiveNodes)
		if err := printConnectionTable(api.Stdout, page.Connections, allNodes, time.Now()); err != nil || offset+len(page.Connections) >= page.Total {
			return err
		}
		return cli.WriteWithTimeout(api.Stderr, fmt.Sprintf("Showing %d of %d connections. Use --offset and --limit to see more.\n", len(page.Connections), page.Total))
	})
}

// optionalCell returns a further cell of a table's row, or nothing if its column is not shown.
func optionalCell(isShown bool, text string) string {
	if isShown {
		return "\t" + text
	}
	return ""
}

// printConnectionTable prints one row per connection. If showNode is set, it adds a column with the node.
func printConnectionTable(w io.Writer, connections []adminapi.Connection, showNode bool, now time.Time) error {
	table := cli.NewTable(w)
	showHost := slices.ContainsFunc(connections, func(c adminapi.Connection) bool { return c.Host != "" })
	table.Row("ID\tSESSION\tCLIENT-ID\tADDRESS\tTRANSPORT\tSTOMP\tAGE\tSUBSCRIPTIONS\tPENDING\tOVERFLOW\tUNACKED" +
		optionalCell(showHost, "HOST") + optionalCell(showNode, "NODE"))
	for _, conn := range connections {
		table.Rowf("%s\t%s\t%s\t%s\t%s\t%s\t%s\t%d\t%d\t%d\t%d%s", conn.ID, conn.ClientID, formatClientID(conn.ConnectClientID), conn.RemoteAddr,
			conn.Transport, conn.Version, formatAge(conn.ConnectedAt, now), len(conn.Subscriptions), conn.PendingBytes, conn.OverflowBytes,
			conn.Unacked, optionalCell(showHost, cmp.Or(conn.Host, "/"))+optionalCell(showNode, conn.Node))
	}
	return table.Flush()
}

// formatClientID formats a client-id for a table. It shortens a long one, which would otherwise widen every row.
func formatClientID(id string) string {
	const maxLength = 64
	if characters := []rune(id); len(characters) > maxLength {
		id = string(characters[:maxLength]) + "..."
	}
	return cmp.Or(cli.SanitizeForTerminal(id), "-")
}

// requireConnectionIDArg requires exactly one argument, the ID of a connection.
var requireConnectionIDArg = exactlyOneArg("connection ID", "list them with 'natstomp connections ls'")

func newConnectionsShowCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:     "show ID",
		Short:   "Print the details of a connection as JSON",
		Long:    "Print the details of a connection as JSON. The connection can be on any node.",
		Example: "  natstomp connections show OKBFBBD33WJ4",
		Args:    requireConnectionIDArg,
	}
	return withClient(c, p, func(api *Client, args []string) error {
		var page struct {
			adminapi.ConnectionPage
			Connections []json.RawMessage `json:"connections"` // Printed as the server sent them.
		}
		query := url.Values{"scope": {"cluster"}, "id": {args[0]}}
		if _, err := api.do(http.MethodGet, "/api/v1/connections?"+query.Encode(), &page); err != nil {
			return err
		}
		if len(page.Connections) == 0 {
			api.warnUnresponsiveNodes(page.UnresponsiveNodes)
			return fmt.Errorf("connection %s not found", args[0])
		}
		encoder := safetext.NewJSONEncoder(api.Stdout)
		encoder.SetIndent("", "  ")
		return encoder.Encode(page.Connections[0])
	})
}

func newConnectionsKickCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "kick ID",
		Short: "Close a connection",
		Long: `Close a connection on any node. The client receives an ERROR frame, and its
unacknowledged messages are requeued immediately. The client can reconnect as
long as its credentials are valid.`,
		Example: "  natstomp connections kick OKBFBBD33WJ4",
		Args:    requireConnectionIDArg,
	}
	return withClient(c, p, func(api *Client, args []string) error {
		var result struct{ Disconnected string }
		if _, err := api.do(http.MethodDelete, "/api/v1/connections/"+url.PathEscape(args[0]), &result); err != nil {
			return err
		}
		_, err := fmt.Fprintf(api.Stdout, "Closed connection %s.\n", args[0])
		return err
	})
}
