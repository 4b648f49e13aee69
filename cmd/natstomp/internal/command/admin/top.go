package admin

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/safetext"
)

// ANSI escape sequences for drawing on a terminal. enterAltScreen also hides the cursor, and leaveAltScreen shows it
// again.
const (
	enterAltScreen, leaveAltScreen = "\x1b[?1049h\x1b[?25l", "\x1b[?25h\x1b[?1049l"
	cursorHome                     = "\x1b[H"
	clearBelow                     = "\x1b[J"
)

// defaultRows and defaultColumns are used if the terminal does not report its size.
const defaultRows, defaultColumns = 24, 80

// ctrlC is the byte that a terminal in raw mode sends for Ctrl-C, instead of raising SIGINT.
const ctrlC = 0x03

// snapshotInterval is the period over which the top command measures rates if its output is not a terminal.
const snapshotInterval = time.Second

// NewTopCommand returns the top command, which shows connections or queues with their rates.
func NewTopCommand(p cli.Process) *cobra.Command {
	t := &topCommandState{}
	var interval time.Duration
	c := &cobra.Command{
		Use:   "top [connections|queues]",
		Short: "Show live statistics for connections or queues",
		Long: `Show the connections or queues of a running node, with their frame or message
rates. The display refreshes until you quit. Press s to sort by the next column,
v to switch between connections and queues, and q to quit.

If the output is not a terminal, the command prints the table once and exits.`,
		Example: "  natstomp top\n  natstomp top --cluster --sort out\n  natstomp top queues --sort messages",
		Args: func(c *cobra.Command, args []string) error {
			if len(args) == 0 || len(args) == 1 && topSortColumns[args[0]] != nil {
				return nil
			}
			return cli.NewUsageError(c, errors.New("the argument must be connections or queues"))
		},
	}
	c.Flags().BoolVar(&t.showAllNodes, "cluster", false, "show the connections of all nodes")
	c.Flags().StringVar(&t.sortColumn, "sort", "", "`column` to sort by, in lower case (default: unacked for connections, messages for queues)")
	t.host = addHostFlag(c)
	cli.DurationVar(c.Flags(), &interval, "every", 2*time.Second, "refresh `interval`")
	return withClient(c, p, func(api *Client, args []string) error {
		t.Client, t.tableName = api, "connections"
		if len(args) > 0 {
			t.tableName = args[0]
		}
		if t.sortColumn = cmp.Or(t.sortColumn, topSortColumns[t.tableName][0]); !slices.Contains(topSortColumns[t.tableName], t.sortColumn) {
			return cli.NewUsageError(c, fmt.Errorf("invalid --sort %q: must be one of %s", t.sortColumn, strings.Join(topSortColumns[t.tableName], ", ")))
		}
		if out, ok := cli.Unguarded(p.Stdout).(*os.File); ok && cli.IsTerminal(out) {
			return t.runInteractive(out, max(interval, 100*time.Millisecond))
		}
		return t.printSnapshot()
	})
}

// topSortColumns lists the sortable columns of the connections table and the queues table. The first column of each
// list is the default.
var topSortColumns = map[string][]string{
	"connections": {"unacked", "in", "out", "pending", "subscriptions", "age"},
	"queues":      {"messages", "unacked", "in", "out", "oldest", "size", "full", "consumers", "dead", "name"},
}

// topCommandState holds the state of the top command: the selected table (connections or queues), its sort column, and
// the previous sample for computing rates.
type topCommandState struct {
	*Client
	showAllNodes          bool
	host                  *string
	tableName, sortColumn string
	lastPollTime          time.Time                      // when lastConnections was fetched
	lastConnections       map[string]adminapi.Connection // by connection ID
}

// printSnapshot prints the table once. For connections it takes two samples in order to compute rates.
func (t *topCommandState) printSnapshot() error {
	if t.tableName == "connections" {
		if _, err := t.fetchTable(time.Now()); err != nil {
			return err
		}
		time.Sleep(snapshotInterval)
	}
	text, err := t.fetchTable(time.Now())
	if err != nil {
		return err
	}
	_, err = t.Stdout.Write(text)
	return err
}

// runInteractive redraws the screen at each interval until the user presses q or Ctrl-C, or a signal arrives.
func (t *topCommandState) runInteractive(screen *os.File, interval time.Duration) error {
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	defer signal.Stop(signals)
	keyPresses := make(chan byte)
	if in, ok := t.Stdin.(*os.File); ok && cli.IsTerminal(in) {
		// Raw mode delivers each key immediately, without echo. If raw mode is unavailable, the user must press Enter
		// after each key.
		if previousTerminalState, err := term.MakeRaw(int(in.Fd())); err == nil {
			// Restore fails only if the terminal has been closed, so its error is ignored.
			defer func() { _ = term.Restore(int(in.Fd()), previousTerminalState) }()
		}
		go readKeys(in, keyPresses) // This goroutine runs until the process exits.
	}
	if _, err := io.WriteString(screen, enterAltScreen); err != nil {
		return err
	}
	// On return, switch back to the normal screen. The write fails only if the terminal has been closed.
	defer func() { _, _ = io.WriteString(screen, leaveAltScreen) }()
	ticker := time.NewTicker(interval)
	defer ticker.Stop()
	for {
		text, err := t.fetchTable(time.Now())
		if err != nil {
			// Show the error in place of the table and keep polling, because the server may become reachable again.
			text = []byte(err.Error() + "\n")
		}
		if err := drawScreen(screen, t.title(), text); err != nil {
			return err
		}
		select {
		case <-ticker.C:
		case <-signals:
			return nil
		case key := <-keyPresses:
			if key == 'q' || key == ctrlC {
				return nil
			}
			t.handleKey(key)
		}
	}
}

func readKeys(in io.Reader, keyPresses chan<- byte) {
	var key [1]byte
	for {
		if _, err := in.Read(key[:]); err != nil {
			return
		}
		keyPresses <- key[0]
	}
}

// handleKey handles a key press: "s" selects the next sort column, and "v" switches between connections and queues.
func (t *topCommandState) handleKey(key byte) {
	sortColumns := topSortColumns[t.tableName]
	switch key {
	case 's':
		t.sortColumn = sortColumns[(slices.Index(sortColumns, t.sortColumn)+1)%len(sortColumns)]
	case 'v':
		t.tableName = map[string]string{"connections": "queues", "queues": "connections"}[t.tableName]
		t.sortColumn = topSortColumns[t.tableName][0]
	}
}

func (t *topCommandState) title() string {
	return fmt.Sprintf("%s, %s sorted by %s    s: sort  v: switch view  q: quit", t.baseURL.Host, t.tableName, t.sortColumn)
}

// drawScreen redraws the terminal with the title and the text, clipped to the terminal's size.
func drawScreen(screen *os.File, title string, text []byte) error {
	lines := append([]string{title, ""}, strings.Split(strings.TrimSuffix(string(text), "\n"), "\n")...)
	columns, rows, err := term.GetSize(int(screen.Fd()))
	if err != nil || rows == 0 || columns == 0 {
		rows, columns = defaultRows, defaultColumns
	}
	var b bytes.Buffer
	b.WriteString(cursorHome)
	for i, line := range lines[:min(len(lines), rows)] {
		if i > 0 {
			b.WriteString("\r\n")
		}
		if runes := []rune(line); len(runes) > columns {
			line = string(runes[:columns])
		}
		b.WriteString(safetext.ForTerminal(line) + cli.ClearToEndOfLine)
	}
	b.WriteString(clearBelow)
	_, err = screen.Write(b.Bytes())
	return err
}

// fetchTable queries the admin API and returns the selected table, formatted as text.
func (t *topCommandState) fetchTable(now time.Time) ([]byte, error) {
	var b bytes.Buffer
	if t.tableName == "queues" {
		var list adminapi.QueueList
		if _, err := t.getAndMaybePrintJSON("/api/v1/queues?host="+url.QueryEscape(*t.host), &list); err != nil {
			return nil, err
		}
		err := errors.Join(sortQueues(t.command, list.Queues, t.sortColumn), printQueueTable(&b, queueRows(&list), now))
		return b.Bytes(), err
	}
	path := "/api/v1/connections?limit=10000&host=" + url.QueryEscape(*t.host)
	if t.showAllNodes {
		path += "&scope=cluster"
	}
	var page adminapi.ConnectionPage
	if _, err := t.getAndMaybePrintJSON(path, &page); err != nil {
		return nil, err
	}
	previousConnections, elapsedSeconds := t.lastConnections, now.Sub(t.lastPollTime).Seconds()
	t.lastPollTime, t.lastConnections = now, make(map[string]adminapi.Connection, len(page.Connections))
	rows := make([]trafficRow, len(page.Connections))
	for i, conn := range page.Connections {
		t.lastConnections[conn.ID], rows[i].Connection = conn, conn
		if previousSample, known := previousConnections[conn.ID]; known {
			rows[i].framesInPerSecond = float64(conn.FramesIn-previousSample.FramesIn) / elapsedSeconds
			rows[i].framesOutPerSecond = float64(conn.FramesOut-previousSample.FramesOut) / elapsedSeconds
		}
	}
	compare := connectionComparators[t.sortColumn]
	slices.SortStableFunc(rows, func(a, b trafficRow) int { return compare(&a, &b) })
	err := printTrafficTable(&b, rows, page.Total, now)
	return b.Bytes(), err
}

// trafficRow is a connection with its rates since the previous sample.
type trafficRow struct {
	adminapi.Connection
	framesInPerSecond, framesOutPerSecond float64
}

// connectionComparators maps each sort column of the connections table to its comparison function.
var connectionComparators = map[string]func(a, b *trafficRow) int{
	"unacked":       func(a, b *trafficRow) int { return cmp.Compare(b.Unacked, a.Unacked) },
	"in":            func(a, b *trafficRow) int { return cmp.Compare(b.framesInPerSecond, a.framesInPerSecond) },
	"out":           func(a, b *trafficRow) int { return cmp.Compare(b.framesOutPerSecond, a.framesOutPerSecond) },
	"pending":       func(a, b *trafficRow) int { return cmp.Compare(b.PendingBytes, a.PendingBytes) },
	"subscriptions": func(a, b *trafficRow) int { return cmp.Compare(len(b.Subscriptions), len(a.Subscriptions)) },
	"age":           func(a, b *trafficRow) int { return a.ConnectedAt.Compare(b.ConnectedAt) },
}

// printTrafficTable prints the total frame rates, followed by one row per connection.
func printTrafficTable(w io.Writer, connections []trafficRow, connectionCount int, now time.Time) error {
	in, out := 0.0, 0.0
	for _, conn := range connections {
		in, out = in+conn.framesInPerSecond, out+conn.framesOutPerSecond
	}
	table := cli.NewTable(w)
	table.Rowf("%s, %.1f frames/s in, %.1f frames/s out", cli.FormatCount(connectionCount, "connection"), in, out)
	table.Row("ID\tUSER\tADDRESS\tNODE\tAGE\tSUBSCRIPTIONS\tPENDING\tUNACKED\tIN/S\tOUT/S")
	for _, conn := range connections {
		table.Rowf("%s\t%s\t%s\t%s\t%s\t%d\t%s\t%d\t%.1f\t%.1f", conn.ID, cli.SanitizeForTerminal(conn.Username), conn.RemoteAddr, conn.Node, formatAge(conn.ConnectedAt, now),
			len(conn.Subscriptions), formatSize(conn.PendingBytes), conn.Unacked, conn.framesInPerSecond, conn.framesOutPerSecond)
	}
	return table.Flush()
}
