package migrate

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os/signal"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
)

// messagesFlags holds the flags of "migrate messages".
type messagesFlags struct {
	from, to                       client.TargetFlags
	all, follow, dryRun, moveEmpty bool
	definitions, managementURL     string
	idleTimeout                    time.Duration
}

func newMessagesCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "messages --from URL --to URL [QUEUE...]",
		Short: "Move or forward messages from another broker",
		Long: `Move the messages of queues from one STOMP broker to another, with their bodies,
headers and order. A message is acknowledged on the old broker only after the new
one has stored it. You can run the command again after an interruption, which can
duplicate messages. A message that the new broker rejects stays on the old one.

A QUEUE is a name or a destination. SOURCE=TARGET moves its messages to another
destination. With --follow, the command runs until it is stopped, reconnects to
either broker, and also accepts topics. Those are forwarded only while connected.

The command ends with a table of counts. It exits with code 1 if messages were
left behind, or if a queue that you named was empty.`,
		Example: `  natstomp migrate messages --from tcp://old --to tcp://new --all --dry-run
  natstomp migrate messages --from tcp://old --to tcp://new orders invoices
  natstomp migrate messages --from tcp://old --to tcp://new --all --follow '/topic/prices.>'`,
	}
	var f messagesFlags
	f.register(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		m, named, err := newMigration(p, f, args)
		if err != nil {
			return cli.NewUsageError(c, err)
		}
		ctx, stop := signal.NotifyContext(c.Context(), syscall.SIGINT, syscall.SIGTERM)
		defer stop()
		context.AfterFunc(ctx, stop) // A second signal kills the process.

		var drawing sync.WaitGroup
		drawCtx, stopDrawing := context.WithCancel(c.Context())
		if cli.IsTerminal(p.Stderr) {
			drawing.Go(func() { m.progress.drawBars(drawCtx) })
		}
		err = m.run(ctx, named)
		stopDrawing()
		drawing.Wait()
		if err != nil {
			return err
		}
		err = m.printTable(p.Stdout)
		if ctx.Err() != nil && !m.follow {
			return errors.New("interrupted; run the command again to move the rest")
		}
		return err
	}
	return c
}

func (f *messagesFlags) register(c *cobra.Command) {
	flags := c.Flags()
	flags.SortFlags = false
	flags.StringVar(&f.from.URL, "from", "", "`URL` of the old broker, with the scheme tcp, tls, ws or wss")
	flags.StringVar(&f.to.URL, "to", "", "`URL` of the new broker")
	flags.BoolVar(&f.all, "all", false, "move all queues of ActiveMQ or RabbitMQ")
	flags.StringVar(&f.definitions, "definitions", "", "read the queues and their dead-letter targets from this `file`: RabbitMQ's definitions or activemq.xml")
	flags.StringVar(&f.managementURL, "management-url", "", "`URL` of RabbitMQ's management API, which lists and counts the queues\n"+
		"(default: port 15672 of the old broker, if --from is tcp on port 61613)")
	flags.BoolVar(&f.follow, "follow", false, "keep forwarding until the command is stopped")
	flags.BoolVar(&f.dryRun, "dry-run", false, "only check the logins and permissions, and list the queues")
	cli.DurationVar(flags, &f.idleTimeout, "idle-timeout", 5*time.Second, "treat a queue as empty after this time without a message")
	flags.BoolVar(&f.moveEmpty, "move-empty", false, "also move JMS messages that ActiveMQ delivers without a body")
	flags.StringVar(&f.from.VirtualHost, "from-host", "", "virtual host `name` on the old broker (default: /, or all hosts with --all)")
	f.from.Register(c, "from-")
	flags.StringVar(&f.to.VirtualHost, "to-host", "", "virtual host `name` on the new broker (default: the same as on the old one)")
	f.to.Register(c, "to-")
}

// listsQueues reports whether the names of the queues come from the old broker.
func (f *messagesFlags) listsQueues() bool { return f.all && f.definitions == "" }

func (f *messagesFlags) validate(args []string) error {
	switch {
	case f.from.URL == "" || f.to.URL == "":
		return errors.New("--from and --to are required")
	case len(args) == 0 && !f.all:
		return errors.New("name the queues to move, or use --all")
	case f.all && f.to.VirtualHost != "" && f.from.VirtualHost == "":
		return errors.New("--to-host with --all requires --from-host")
	case f.idleTimeout <= 0:
		return fmt.Errorf("invalid --idle-timeout %v: must be positive", f.idleTimeout)
	}
	return nil
}

// newMigration checks the command line. It also returns the routes that the arguments name.
func newMigration(p cli.Process, f messagesFlags, args []string) (m *migration, named []*route, err error) {
	if err := f.validate(args); err != nil {
		return nil, nil, err
	}
	m = &migration{messagesFlags: f, routesByKey: map[routeKey]*route{}, progress: &progress{out: cli.Unguarded(p.Stderr)}}
	if m.source, err = f.from.Resolve(p); err != nil {
		return nil, nil, fmt.Errorf("old broker: %w", err)
	}
	if m.target, err = f.to.Resolve(p); err != nil {
		return nil, nil, fmt.Errorf("new broker: %w", err)
	}
	if m.source.URL.Host == m.target.URL.Host && (f.to.VirtualHost == "" || f.to.VirtualHost == m.defaultSourceHost()) {
		return nil, nil, errors.New("--from and --to name the same broker")
	}
	// The request carries the password in the clear. With another STOMP port, 15672 may belong to another broker.
	if f.managementURL == "" && m.source.URL.Scheme == "tcp" && m.source.URL.Port() == "61613" {
		m.managementURL = "http://" + net.JoinHostPort(m.source.URL.Hostname(), "15672")
	}
	for _, arg := range args {
		r, err := parseRoute(m.defaultSourceHost(), arg)
		if err != nil {
			return nil, nil, err
		}
		if !r.isQueue() && !f.follow {
			return nil, nil, fmt.Errorf("%s is not a queue, so it requires --follow", r)
		}
		named = append(named, r)
	}
	return m, named, nil
}

// printTable prints the outcome for each route. It returns an error if one of them needs attention.
func (m *migration) printTable(w io.Writer) error {
	table := cli.NewTable(w)
	if m.dryRun {
		table.Row("SOURCE", "MESSAGES", "RESULT")
	} else {
		table.Row("SOURCE", "MOVED", "REJECTED", "RESULT")
	}
	problems := 0
	for _, r := range m.routes {
		result, isProblem := m.describeResult(r)
		if isProblem {
			problems++
		}
		switch {
		case !m.dryRun:
			table.Rowf("%s\t%d\t%d\t%s", r, r.moved.Load(), r.rejected, result)
		case r.waiting == unknownCount:
			table.Row(r.String(), "?", result)
		default:
			table.Row(r.String(), strconv.Itoa(r.waiting), result)
		}
	}
	if err := table.Flush(); err != nil {
		return err
	}
	if !m.dryRun {
		_, _ = fmt.Fprintf(w, "\nMoved %s.\n", cli.FormatCount(uint64(m.totalMoved()), "message"))
	}
	switch {
	case problems > 0:
		return fmt.Errorf("check the result of %s", cli.FormatCount(problems, "source"))
	case len(m.routes) == 0:
		m.progress.noticef("found no queue with messages")
	}
	return nil
}

// describeResult returns the last column of the table, and whether it makes the command fail.
func (m *migration) describeResult(r *route) (text string, isProblem bool) {
	switch {
	case r.skipReason != "" && r.waiting > 0 && !m.follow:
		return fmt.Sprintf("skipped with %s: %s", cli.FormatCount(r.waiting, "message"), r.skipReason), !m.dryRun
	case r.skipReason != "":
		return "skipped: " + r.skipReason, r.isNamed
	case r.err != nil:
		return cli.SanitizeForTerminal(r.err.Error()), true
	case !m.dryRun && !m.follow && r.waiting > r.rejected:
		return fmt.Sprintf("%d more left: delayed, held by another consumer, or stuck behind rejected ones", r.waiting-r.rejected), true
	case r.rejected > 0 && r.isQueue():
		return "the rejected messages are still on the old broker", true
	case r.rejected > 0:
		return "the rejected messages were not forwarded", true
	case r.moved.Load() == 0 && (r.waiting == 0 || !m.dryRun):
		if r.isNamed {
			return "no messages; check the name and the virtual host", !m.follow
		}
		return "no messages", false
	}
	return "ok", false
}
