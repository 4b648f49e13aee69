package message

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
	"github.com/natstomp/natstomp/connector/frame"
)

// maxPendingReceipts is how many messages wait for their RECEIPT at once.
const maxPendingReceipts = 256

func NewPubCommand(p cli.Process) *cobra.Command {
	var f client.Flags
	var count int
	var noReceipt bool
	c := &cobra.Command{
		Use:   "pub DEST [BODY]",
		Short: "Send a message to a STOMP destination",
		Long: "pub sends a message and ends when the server has it: when NATS has that of a topic, when that of a queue is stored.\n" +
			"Without BODY it is empty; with - it is what stdin holds. It exits with 1 when the server refuses.",
		Example: "  natstomp pub /topic/greetings hello\n  natstomp pub /queue/orders -H content-type:text/plain -H table:7 'two teas'\n" +
			"  echo hello | natstomp pub --url ws://127.0.0.1:15674/stomp /topic/greetings -",
		Args: destinationArgs(1, 2),
	}
	c.Flags().IntVar(&count, "count", 1, "how many `times` to send it")
	c.Flags().BoolVar(&noReceipt, "no-receipt", false, "ask for no RECEIPT for each message, only for one at the end")
	f.Register(c, 30*time.Second, "how long to wait for the server altogether")
	c.RunE = func(c *cobra.Command, args []string) error {
		headers, err := f.Headers("reply-to")
		t, err := f.Resolve(p, err)
		if err == nil && count < 1 {
			err = fmt.Errorf("--count %d is less than 1", count)
		}
		if err != nil {
			return cli.NewUsageError(c, err)
		}
		body, err := readBody(p, args)
		if err != nil {
			return err
		}
		send := frame.Frame{Command: frame.Send, Headers: append([]frame.Header{client.Header("destination", args[0])}, headers...), Body: body}
		return f.WithConn(c.Context(), t, func(ctx context.Context, conn *client.Conn) error {
			if err := publish(ctx, conn, send, count, !noReceipt); err != nil {
				return fmt.Errorf("sending to %s: %w", args[0], err)
			}
			return nil
		})
	}
	return c
}

// publish sends a frame so many times and waits until the server has done all of it.
func publish(ctx context.Context, c *client.Conn, f frame.Frame, count int, receipts bool) error {
	waiting := 0
	one := func() error {
		if _, err := c.Receive(ctx); err != nil {
			return err
		}
		waiting--
		return nil
	}
	for n := range count {
		sent := f
		if receipts {
			sent.Headers = append(f.Headers[:len(f.Headers):len(f.Headers)], client.Header("receipt", strconv.Itoa(n+1)))
			waiting++
		}
		if err := c.Send(sent); err != nil {
			if _, told := c.Receive(ctx); told != nil {
				err = told
			}
			return err
		}
		if waiting >= maxPendingReceipts {
			if err := one(); err != nil {
				return err
			}
		}
	}
	for waiting > 0 {
		if err := one(); err != nil {
			return err
		}
	}
	return c.Disconnect(ctx)
}

// body is the message of a command line: nothing, an argument, or for "-" all of stdin.
func readBody(p cli.Process, args []string) ([]byte, error) {
	switch {
	case len(args) < 2:
		return nil, nil
	case args[1] != "-":
		return []byte(args[1]), nil
	}
	body, err := io.ReadAll(p.Stdin)
	if err != nil {
		return nil, fmt.Errorf("reading the body: %w", err)
	}
	return body, nil
}

// destinationArgs wants from least to most arguments, the first of which is a destination.
func destinationArgs(least, most int) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) < least {
			return cli.NewUsageError(c, errors.New("a destination is missing, such as /queue/orders"))
		}
		return cli.MaxArgs(most)(c, args)
	}
}
