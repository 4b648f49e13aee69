package message

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os/signal"
	"sync"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
	"github.com/natstomp/natstomp/connector/frame"
)

// errNoMessage means that no message arrived within --timeout.
var errNoMessage = errors.New("no message within --timeout")

// errOutputClosed means that the output of the sub command goes to a pipe, and the reading process has closed that
// pipe.
var errOutputClosed = errors.New("the output pipe was closed")

// subscriber holds the flags and the state of the sub command.
type subscriber struct {
	cli.Process
	flags       client.Flags
	ackMode     string
	maxMessages int
	pipe        *outputPipe // nil unless stdout is a pipe
}

// NewSubCommand returns the sub command, which prints the messages of a destination.
func NewSubCommand(p cli.Process) *cobra.Command {
	s := subscriber{Process: p}
	c := &cobra.Command{
		Use:   "sub DESTINATION",
		Short: "Subscribe to a destination and print its messages",
		Long: `Subscribe to a destination and print each message to standard output. The
command prints a notice to standard error when the subscription is ready. It
runs until you press Ctrl-C. To stop it automatically, set --count or --timeout.

On a terminal, a control character in a body is shown as "?". A pipe or a file
gets the body unchanged.

The command acknowledges a queue message after printing it. On Linux, if the
output is a pipe, the command also waits until the receiving program has read
the message. Unacknowledged messages are requeued when the command exits. With
"--ack auto", messages that were delivered but not yet printed can be lost.

The exit code is 1 if --timeout expires before --count messages have arrived.`,
		Example: `  # Print the messages of all topics below /topic/greetings
  natstomp sub '/topic/greetings/>'

  # Consume one message from a queue and print it with its headers
  natstomp sub /queue/orders --count 1 --timeout 5s --output json

  # Share the messages of a topic with the other subscribers in a group
  natstomp sub /topic/prices -H x-group:workers`,
		Args: cli.RequireDestination(1),
	}
	c.Flags().IntVar(&s.maxMessages, "count", 0, "exit after this `number` of messages; 0 means no limit")
	c.Flags().StringVar(&s.ackMode, "ack", "client-individual", "acknowledgment `mode`: auto, client or client-individual")
	s.flags.Register(c, 0, "exit if no message arrives for this long; 0 means no limit")
	s.flags.RegisterOutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		headers, err := s.flags.ParseHeaders()
		switch {
		case err != nil:
		case s.maxMessages < 0:
			err = fmt.Errorf("invalid --count %d: must not be negative", s.maxMessages)
		case s.ackMode != "auto" && s.ackMode != "client" && s.ackMode != "client-individual":
			err = fmt.Errorf("invalid --ack %q: must be auto, client or client-individual", s.ackMode)
		}
		target, err := s.flags.ResolveTarget(p, err)
		if err != nil {
			return cli.NewUsageError(c, err)
		}
		ctx, stop := signal.NotifyContext(c.Context(), syscall.SIGINT, syscall.SIGTERM)
		defer stop()
		// After the first signal, restore the default signal handling, so that a second signal kills the process.
		context.AfterFunc(ctx, stop)
		signal.Ignore(syscall.SIGPIPE)
		s.pipe = newOutputPipe(p.Stdout)
		return s.run(ctx, target, args[0], headers)
	}
	return c
}

func (s *subscriber) run(ctx context.Context, target client.Target, destination string, headers []frame.Header) error {
	c, err := client.Dial(ctx, target, s.flags.HeartbeatInterval)
	if err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return err
	}
	defer c.Close()
	subscribeFrame := frame.Frame{Command: frame.Subscribe, Headers: append([]frame.Header{
		client.Header("destination", destination), client.Header("id", "1"), client.Header("ack", s.ackMode),
	}, headers...)}
	subscribeCtx, cancel := context.WithTimeout(ctx, client.DialTimeout)
	defer cancel()
	if err := c.SendWithReceipt(subscribeCtx, subscribeFrame, "subscribed", nil); err != nil {
		return fmt.Errorf("subscribing to %s: %w", destination, err)
	}
	warnIfUnprefixed(s.Stderr, c, destination, headers)
	_, _ = fmt.Fprintf(s.Stderr, "natstomp: subscribed to %s\n", destination)
	printedCount, err := s.printMessages(ctx, c)
	switch {
	case errors.Is(err, errOutputClosed) && s.maxMessages == 0:
		// The process that reads the output has exited, as in "natstomp sub | head". That is not an error unless
		// --count asked for a certain number of messages.
		err = nil
	case errors.Is(err, errOutputClosed):
		err = fmt.Errorf("%w: got %d of %d", err, printedCount, s.maxMessages)
	case errors.Is(err, errNoMessage) && s.maxMessages == 0, errors.Is(err, context.Canceled) && ctx.Err() != nil:
		// Exit successfully if a signal arrived, or if --timeout expired and no --count was given.
		err = nil
	case errors.Is(err, errNoMessage):
		err = fmt.Errorf("%w (%v): got %d of %d", err, s.flags.Timeout, printedCount, s.maxMessages)
	// A PathError means that writing to stdout failed. The connection still works, so the command disconnects normally.
	// The server then requeues, in order, the messages that were not printed.
	case errors.As(err, new(*fs.PathError)):
		err = fmt.Errorf("receiving from %s: %w", destination, err)
	case err != nil:
		return fmt.Errorf("receiving from %s: %w", destination, err)
	}
	// The RECEIPT of DISCONNECT confirms that the server has processed all acks.
	disconnectCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), client.DialTimeout)
	defer cancel()
	return errors.Join(err, c.Disconnect(disconnectCtx))
}

// printMessages prints and acks messages until --count is reached or an error occurs. It returns how many it printed.
func (s *subscriber) printMessages(ctx context.Context, c *client.Conn) (printedCount int, err error) {
	ctx, stop := s.cancelOnOutputClose(ctx)
	defer stop()
	for s.maxMessages == 0 || printedCount < s.maxMessages {
		f, err := s.nextFrame(ctx, c)
		if err != nil {
			return printedCount, err
		}
		if f.Command != frame.Message {
			continue
		}
		if err := s.printAndWaitUntilRead(ctx, f); err != nil {
			return printedCount, err
		}
		printedCount++
		if s.ackMode == "auto" {
			continue
		}
		if err := c.Send(client.AckFrame(f, f.Get("subscription"))); err != nil {
			return printedCount, err
		}
	}
	return printedCount, nil
}

// cancelOnOutputClose returns a context that is canceled with errOutputClosed when the reader of the output pipe exits.
// The caller must call the returned function.
func (s *subscriber) cancelOnOutputClose(ctx context.Context) (context.Context, func()) {
	if s.pipe == nil {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var pipeWatcherGroup sync.WaitGroup
	pipeWatcherGroup.Go(func() {
		if s.pipe.waitClosed(ctx) == nil {
			cancel(errOutputClosed)
		}
	})
	return ctx, func() {
		cancel(nil)
		pipeWatcherGroup.Wait()
	}
}

// printAndWaitUntilRead prints a message. If stdout is a pipe, it then waits until the message has been read.
func (s *subscriber) printAndWaitUntilRead(ctx context.Context, f *frame.Frame) error {
	err := printMessage(s.Stdout, s.flags.OutputFormat, f)
	if errors.Is(err, syscall.EPIPE) {
		return errOutputClosed
	}
	if err == nil && s.pipe != nil {
		err = s.pipe.waitDrained(ctx)
	}
	return err
}

// nextFrame waits up to --timeout for the next frame.
func (s *subscriber) nextFrame(ctx context.Context, c *client.Conn) (*frame.Frame, error) {
	if s.flags.Timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, s.flags.Timeout, errNoMessage)
		defer cancel()
	}
	return c.Receive(ctx)
}
