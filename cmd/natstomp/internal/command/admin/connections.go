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

// connectionInfo is a connection in the answer of the admin listener, as far as it is shown in a table.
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
	Unacked       int               `json:"unacked"`
	Login         string            `json:"username"`
	FramesIn      uint64            `json:"frames_in"`
	FramesOut     uint64            `json:"frames_out"`

	inRate, outRate float64 // frames each second, where they are measured
}

func newConnectionsListCommand(p cli.Process) *cobra.Command {
	var cluster bool
	var search, by string
	var limit, offset int
	c := &cobra.Command{
		Use:   "ls",
		Short: "List the sessions, the oldest first",
		Example: "  natstomp connections ls\n  natstomp connections ls --cluster --sort unacked --limit 20\n  natstomp connections ls --search /queue/orders\n" +
			"  natstomp connections ls --listeners-admin-address 127.0.0.1:8161",
		Args: cli.MaxArgs(0),
	}
	c.Flags().BoolVar(&cluster, "cluster", false, "those of all nodes")
	c.Flags().StringVar(&search, "search", "", "only those with this `text` in ID, session, login, address or the destination of a subscription")
	c.Flags().StringVar(&by, "sort", "connected_at", "`key` to sort by: connected_at, unacked, pending_bytes, bytes_in or bytes_out")
	c.Flags().IntVar(&limit, "limit", 1_000, "how `many` to show, at most 10000")
	c.Flags().IntVar(&offset, "offset", 0, "how `many` to skip")
	return withTableOutput(c, p, func(a *Client, _ []string) error {
		query := url.Values{"search": {search}, "sort": {by}, "limit": {strconv.Itoa(limit)}, "offset": {strconv.Itoa(offset)}}
		if cluster {
			query.Set("scope", "cluster")
		}
		var page struct {
			Connections []connectionInfo
			Total       int
			Silent      []string `json:"silent_nodes"`
		}
		if done, err := a.getOrPrint("/api/v1/connections?"+query.Encode(), &page); err != nil || done {
			return err
		}
		a.warnSilentNodes(page.Silent)
		if err := printConnectionTable(a.Stdout, page.Connections, cluster, time.Now()); err != nil || offset+len(page.Connections) >= page.Total {
			return err
		}
		return cli.WriteWithTimeout(a.Stderr, fmt.Sprintf("these are %d of %d, --offset and --limit show others\n", len(page.Connections), page.Total))
	})
}

// printConnectionTable shows sessions, a line for each.
func printConnectionTable(w io.Writer, list []connectionInfo, nodes bool, now time.Time) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	last := func(title string) string {
		if nodes {
			return "\t" + title
		}
		return ""
	}
	_, _ = fmt.Fprintln(t, "ID\tSESSION\tREMOTE\tTRANSPORT\tSTOMP\tAGE\tSUBSCRIPTIONS\tPENDING\tUNACKED"+last("NODE")) // Flush tells.
	for _, s := range list {
		_, _ = fmt.Fprintf(t, "%s\t%s\t%s\t%s\t%s\t%s\t%d\t%d\t%d%s\n", s.ID, s.ClientID, s.RemoteAddr, s.Transport, s.Version,
			formatAge(s.ConnectedAt, now), len(s.Subscriptions), s.PendingBytes, s.Unacked, last(s.Node))
	}
	return t.Flush()
}

// connectionIDArg wants the ID of a connection.
var connectionIDArg = exactlyOneArg("ID", "natstomp connections ls shows them")

func newConnectionsShowCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:     "show ID",
		Short:   "Show all that is known of one session, as JSON",
		Example: "  natstomp connections show 5c1e0f9a7b3d2846",
		Args:    connectionIDArg,
	}
	return withClient(c, p, func(a *Client, args []string) error {
		var page struct {
			Connections []json.RawMessage
			Silent      []string `json:"silent_nodes"`
		}
		query := url.Values{"scope": {"cluster"}, "id": {args[0]}}
		if _, err := a.do(http.MethodGet, "/api/v1/connections?"+query.Encode(), &page); err != nil {
			return err
		}
		if len(page.Connections) == 0 {
			a.warnSilentNodes(page.Silent)
			return fmt.Errorf("there is no connection %s", args[0])
		}
		out := json.NewEncoder(a.Stdout)
		out.SetIndent("", "  ")
		return out.Encode(page.Connections[0])
	})
}

func newConnectionsKickCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "kick ID",
		Short: "End a session",
		Long: "kick ends a session with the ERROR \"disconnected by an operator\". What its client held goes to others at once.\n" +
			"The client may come again, unless its right to log in is gone.",
		Example: "  natstomp connections kick 5c1e0f9a7b3d2846",
		Args:    connectionIDArg,
	}
	return withClient(c, p, func(a *Client, args []string) error {
		var result struct{ Disconnected string }
		if _, err := a.do(http.MethodDelete, "/api/v1/connections/"+url.PathEscape(args[0]), &result); err != nil {
			return err
		}
		_, err := fmt.Fprintf(a.Stdout, "%s is disconnected\n", args[0])
		return err
	})
}
