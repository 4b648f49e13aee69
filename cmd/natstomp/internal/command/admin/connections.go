package admin

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// NewConnectionsCommand returns the connections command and its subcommands.
func NewConnectionsCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "connections",
		Short: "List, show and end sessions of a running server",
		Long: "connections asks the running server through its admin listener, whose address it finds in the configuration that\n" +
			"serve uses. ls shows the sessions of that node, and with --cluster those of all nodes on the same NATS; show and kick\n" +
			"find a session wherever it is.",
		Args: cli.RequireSubcommand,
		RunE: func(*cobra.Command, []string) error { return nil },
	}
	c.AddCommand(newConnectionsListCommand(p), newConnectionsShowCommand(p), newConnectionsKickCommand(p))
	return c
}

// connectionInfo describes a client connection, as reported by the admin API. It has only the fields that the tables
// show.
type connectionInfo struct {
	ID            string            `json:"id"`
	Node          string            `json:"node"`
	ClientID      string            `json:"client_id"`
	RemoteAddr    string            `json:"remote_addr"`
	Version       string            `json:"version"`
	Transport     string            `json:"transport"`
	ConnectedAt   time.Time         `json:"connected_at"`
	Subscriptions []json.RawMessage `json:"subscriptions"`
	PendingBytes  int               `json:"pending_bytes"`
	UnackedCount  int               `json:"unacked"`
	Login         string            `json:"username"`
	FramesIn      uint64            `json:"frames_in"`
	FramesOut     uint64            `json:"frames_out"`

	framesInPerSecond, framesOutPerSecond float64 // frames per second; computed by the top command
}

func newConnectionsListCommand(p cli.Process) *cobra.Command {
	var allNodes bool
	var searchText, sortKey string
	var limit, offset int
	c := &cobra.Command{
		Use:   "ls",
		Short: "List the sessions, the oldest first",
		Example: "  natstomp connections ls\n  natstomp connections ls --cluster --sort unacked --limit 20\n  natstomp connections ls --search /queue/orders\n" +
			"  natstomp connections ls --listeners-admin-address 127.0.0.1:8161",
		Args: cli.MaxArgs(0),
	}
	c.Flags().BoolVar(&allNodes, "cluster", false, "those of all nodes")
	c.Flags().StringVar(&searchText, "search", "", "only those with this `text` in ID, session, login, address or the destination of a subscription")
	c.Flags().StringVar(&sortKey, "sort", "connected_at", "`key` to sort by: connected_at, unacked, pending_bytes, bytes_in or bytes_out")
	c.Flags().IntVar(&limit, "limit", 1_000, "how `many` to show, at most 10000")
	c.Flags().IntVar(&offset, "offset", 0, "how `many` to skip")
	return withTableOutput(c, p, func(api *Client, _ []string) error {
		query := url.Values{"search": {searchText}, "sort": {sortKey}, "limit": {strconv.Itoa(limit)}, "offset": {strconv.Itoa(offset)}}
		if allNodes {
			query.Set("scope", "cluster")
		}
		var page struct {
			Connections       []connectionInfo
			Total             int
			UnresponsiveNodes []string `json:"silent_nodes"`
		}
		if printed, err := api.getAndMaybePrintJSON("/api/v1/connections?"+query.Encode(), &page); err != nil || printed {
			return err
		}
		api.warnUnresponsiveNodes(page.UnresponsiveNodes)
		if err := printConnectionTable(api.Stdout, page.Connections, allNodes, time.Now()); err != nil || offset+len(page.Connections) >= page.Total {
			return err
		}
		return cli.WriteWithTimeout(api.Stderr, fmt.Sprintf("these are %d of %d, --offset and --limit show others\n", len(page.Connections), page.Total))
	})
}

// printConnectionTable prints one row per connection. If showNode is set, it adds a column with the node.
func printConnectionTable(w io.Writer, connections []connectionInfo, showNode bool, now time.Time) error {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	formatNodeCell := func(title string) string {
		if showNode {
			return "\t" + title
		}
		return ""
	}
	// Write errors are ignored here; the final table.Flush reports them.
	_, _ = fmt.Fprintln(table, "ID\tSESSION\tREMOTE\tTRANSPORT\tSTOMP\tAGE\tSUBSCRIPTIONS\tPENDING\tUNACKED"+formatNodeCell("NODE"))
	for _, conn := range connections {
		_, _ = fmt.Fprintf(table, "%s\t%s\t%s\t%s\t%s\t%s\t%d\t%d\t%d%s\n", conn.ID, conn.ClientID, conn.RemoteAddr, conn.Transport, conn.Version,
			formatAge(conn.ConnectedAt, now), len(conn.Subscriptions), conn.PendingBytes, conn.UnackedCount, formatNodeCell(conn.Node))
	}
	return table.Flush()
}

// requireConnectionIDArg requires exactly one argument, the ID of a connection.
var requireConnectionIDArg = exactlyOneArg("ID", "natstomp connections ls shows them")

func newConnectionsShowCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:     "show ID",
		Short:   "Show all that is known of one session, as JSON",
		Example: "  natstomp connections show 5c1e0f9a7b3d2846",
		Args:    requireConnectionIDArg,
	}
	return withClient(c, p, func(api *Client, args []string) error {
		var page struct {
			Connections       []json.RawMessage
			UnresponsiveNodes []string `json:"silent_nodes"`
		}
		query := url.Values{"scope": {"cluster"}, "id": {args[0]}}
		if _, err := api.do(http.MethodGet, "/api/v1/connections?"+query.Encode(), &page); err != nil {
			return err
		}
		if len(page.Connections) == 0 {
			api.warnUnresponsiveNodes(page.UnresponsiveNodes)
			return fmt.Errorf("there is no connection %s", args[0])
		}
		encoder := json.NewEncoder(api.Stdout)
		encoder.SetIndent("", "  ")
		return encoder.Encode(page.Connections[0])
	})
}

func newConnectionsKickCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "kick ID",
		Short: "End a session",
		Long: "kick ends a session with the ERROR \"disconnected by an operator\". What its client held goes to others at once.\n" +
			"The client may come again, unless its right to log in is gone.",
		Example: "  natstomp connections kick 5c1e0f9a7b3d2846",
		Args:    requireConnectionIDArg,
	}
	return withClient(c, p, func(api *Client, args []string) error {
		var result struct{ Disconnected string }
		if _, err := api.do(http.MethodDelete, "/api/v1/connections/"+url.PathEscape(args[0]), &result); err != nil {
			return err
		}
		_, err := fmt.Fprintf(api.Stdout, "%s is disconnected\n", args[0])
		return err
	})
}
