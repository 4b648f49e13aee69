package admin

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/adminapi"
)

const (
	nodesAPIPath = "/api/v1/nodes"
	// stepInterval is the time between two steps of a rebalance or a removal.
	stepInterval = 500 * time.Millisecond
)

// NewClusterCommand returns the cluster command and its subcommands.
func NewClusterCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "cluster",
		Short: "Show, rebalance and remove the nodes of a cluster",
		Long: `Show the nodes of a cluster, spread the queues over them, and remove a node. You
can run these commands against any node that is up.`,
		Args: cli.RequireSubcommand,
		RunE: func(*cobra.Command, []string) error { return nil },
	}
	c.AddCommand(newClusterStatusCommand(p), newClusterRebalanceCommand(p), newClusterRemoveCommand(p))
	return c
}

func newClusterStatusCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "status",
		Short: "Show the nodes and whether the cluster has a quorum",
		Long: `Show the nodes and whether the cluster has a quorum, as one node sees them. The
command also works without a quorum. A node that fails is shown as down within
5 seconds.

STREAMS counts the streams of which a node holds a replica. LEADING counts those
that it leads, and BEHIND those in which it has yet to catch up. With external
NATS, the command lists the running nodes and their NATS servers instead.

The command also says how many further failures of nodes every queue survives,
and suggests "natstomp cluster rebalance" if the load is uneven.

It is a problem if two nodes do not reach each other, if queues have no leader,
if a disk is much slower than the others, or if replicas that are current hold
different messages for more than 10 seconds. If nodes have different settings,
users, policies or clocks, the command prints a warning, which does not change
the exit code.

The exit code is 0 if all nodes are up, ready and current, 1 if the node cannot
be reached, and 3 if something is wrong. During a rolling restart, wait for exit
code 0 before you stop the next node.`,
		Example: "  natstomp cluster status\n  natstomp cluster status --output json",
		Args:    cli.MaxArgs(0),
	}
	return withTableOutput(c, p, func(api *Client, _ []string) error {
		var list adminapi.NodeList
		printed, err := api.getAndMaybePrintJSON(nodesAPIPath, &list)
		if err == nil && !printed {
			err = printNodes(api.Stdout, &list, time.Now())
		}
		if err == nil && len(list.Problems) > 0 {
			err = fmt.Errorf("%w: %s", cli.ErrUnhealthy, cli.FormatCount(len(list.Problems), "problem"))
		}
		return err
	})
}

// describeQuorum returns the state of the quorum in one line.
func describeQuorum(q *adminapi.Quorum) string {
	state := cmp.Or(map[string]string{"ok": "has a quorum", "electing": "is electing a leader", "lost": "has NO QUORUM"}[q.State], q.State)
	line := fmt.Sprintf("%s: %d of %d nodes up, %d needed", state, q.UpCount, q.NodeCount, q.NeededCount)
	if len(q.Stopped) > 0 {
		line += ", but " + cli.FormatCount(len(q.Stopped), "stream") + " WITHOUT A LEADER"
	}
	return line
}

func printNodes(w io.Writer, l *adminapi.NodeList, now time.Time) error {
	table := cli.NewTable(w)
	isExternal, storeColumns := l.Mode == adminapi.ModeExternal, "DISK USED\tDISK FREE\tSTREAMS\tLEADING\tBEHIND"
	switch {
	case l.Quorum != nil && (l.Quorum.State == "lost" || len(l.Quorum.Stopped) > 0):
		table.Row("The cluster " + describeQuorum(l.Quorum) + ".\n")
	case l.Quorum != nil:
		table.Row("The cluster " + describeQuorum(l.Quorum) + ".")
		table.Row("Every queue survives " + cli.FormatCount(l.Quorum.SpareCount, "more node failure") + ".\n")
	case isExternal:
		storeColumns = "NATS SERVER"
		table.Row("The nodes use external NATS. Run \"natstomp status\" to check its servers.\n")
	default:
		table.Row("The messages are stored on a single node, not in a cluster.\n")
	}
	table.Row("NODE\tSTATE\tVERSION\tUPTIME\tCONNECTIONS", storeColumns)
	for i := range l.Nodes {
		n := &l.Nodes[i]
		cells := []string{cli.SanitizeForTerminal(n.Name), describeNodeState(n, now), "-", "-", "-"}
		if n.StartedAt != nil {
			cells = append(cells[:2], cmp.Or(cli.SanitizeForTerminal(n.Version), "-"), formatAge(*n.StartedAt, now), fmt.Sprint(n.ConnectionCount))
		}
		if isExternal {
			table.Row(append(cells, cmp.Or(cli.SanitizeForTerminal(n.NATSServer), "-"))...)
		} else {
			table.Row(append(cells, storeCells(n)...)...)
		}
	}
	if len(l.Problems)+len(l.Warnings) > 0 {
		table.Row()
	}
	for _, problem := range l.Problems {
		table.Row("problem: " + cli.SanitizeForTerminal(problem))
	}
	for _, warning := range l.Warnings {
		table.Row("warning: " + cli.SanitizeForTerminal(warning))
	}
	if l.IsUneven {
		table.Row("\nThe load is uneven. Run \"natstomp cluster rebalance\" to spread it.")
	}
	return table.Flush()
}

func describeNodeState(n *adminapi.Node, now time.Time) string {
	state := cli.SanitizeForTerminal(strings.ReplaceAll(n.State, "_", " "))
	if n.DownSince != nil {
		state += " for " + formatAge(*n.DownSince, now)
	}
	if n.IsLeader {
		state += ", leader"
	}
	return state
}

// storeCells returns the columns from DISK USED to BEHIND.
func storeCells(n *adminapi.Node) []string {
	if n.Disk == nil || n.Replicas == nil {
		return []string{"-", "-", "-", "-", "-"}
	}
	free := "-"
	if n.Disk.TotalBytes > 0 {
		free = formatSize(n.Disk.FreeBytes)
	}
	return []string{formatSize(n.Disk.UsedBytes), free, fmt.Sprint(n.Replicas.StreamCount), fmt.Sprint(n.Replicas.LeadingCount), fmt.Sprint(n.Replicas.NotCurrentCount)}
}

func newClusterRebalanceCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "rebalance",
		Short: "Spread the replicas and their leaders evenly over the nodes",
		Long: `Move replicas and leaders until all nodes have about the same number of each.
Run it after you have added nodes, and after a rolling restart. Clients keep
working. A replica is dropped only after its replacement has been copied.

The command shows its progress. You can interrupt it and run it again. It fails
if a node is down, if two nodes do not reach each other, after two minutes
without progress, or if a node has no room for a queue that it should take. A
node keeps 1 GiB free, or a third of a smaller disk. A node with a slow disk
gets no leaders.`,
		Example: "  natstomp cluster rebalance",
		Args:    cli.MaxArgs(0),
	}
	return withClient(c, p, func(api *Client, _ []string) error {
		return api.repeatStep(http.MethodPost, "/api/v1/rebalance", "The cluster is balanced.")
	})
}

// repeatStep repeats a request until its adminapi.Step is done, and prints each change of the progress.
func (c *Client) repeatStep(method, path, doneText string) error {
	for previous := ""; ; time.Sleep(stepInterval) {
		var step adminapi.Step
		if _, err := c.do(method, path, &step); err != nil {
			return err
		}
		if text := cmp.Or(step.Progress, doneText); text != previous {
			if _, err := fmt.Fprintln(c.Stdout, cli.SanitizeForTerminal(text)); err != nil || step.IsDone {
				return err
			}
			previous = text
		}
	}
}

func newClusterRemoveCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a node from the cluster for good",
		Long: `Remove a node from the cluster for good. At least three nodes must be left, or
as many as nats.replicas. The command asks for confirmation unless you pass
--yes.

A running node first closes its clients. Its replicas then move to the other
nodes, as with "natstomp cluster rebalance". Finally the node exits, and cannot
start again from its data directory. If you interrupt the command, run it again
to continue, or restart the node to cancel the removal.

A node that is down is removed at once, and the other nodes then copy its
queues from each other. The command refuses that while the cluster has no
quorum, another node is catching up, or a stream has no leader. A node that
comes back under its old name need not be removed, even if its disk is empty.

In both cases, the command fails if the other nodes have no room for the queues.`,
		Example: "  natstomp cluster remove node-3",
		Args:    exactlyOneArg("node name", `see "natstomp cluster status"`),
	}
	skipConfirmation := cli.AddYesFlag(c)
	return withClient(c, p, func(api *Client, args []string) error {
		n, err := api.findNode(args[0])
		if err == nil && !*skipConfirmation {
			err = api.Confirm(fmt.Sprintf("Node %s is %s. Remove it from the cluster for good?", n.Name, describeNodeState(n, time.Now())))
		}
		if err != nil {
			return err
		}
		return api.repeatStep(http.MethodDelete, fmt.Sprintf("%s/%s?down=%t", nodesAPIPath, url.PathEscape(n.Name), n.State == "down"),
			fmt.Sprintf(`Removed node %s. Wait until "natstomp cluster status" reports no problem.`, n.Name))
	})
}

// findNode returns the node with the given name.
func (c *Client) findNode(name string) (*adminapi.Node, error) {
	var list adminapi.NodeList
	if _, err := c.do(http.MethodGet, nodesAPIPath, &list); err != nil {
		return nil, err
	}
	for i := range list.Nodes {
		if list.Nodes[i].Name == name {
			return &list.Nodes[i], nil
		}
	}
	return nil, fmt.Errorf(`node %q not found; see "natstomp cluster status"`, name)
}
