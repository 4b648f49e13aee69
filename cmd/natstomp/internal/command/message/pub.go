package message

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
	"github.com/natstomp/natstomp/connector/frame"
)

// maxPendingReceipts is how many unconfirmed messages the pub command may have before it waits for a RECEIPT.
const maxPendingReceipts = 256

// NewPubCommand returns the pub command, which sends messages.
func NewPubCommand(p cli.Process) *cobra.Command {
	var f client.Flags
	var messageCount int
	var noReceipt bool
	c := &cobra.Command{
		Use:   "pub DESTINATION [BODY]",
		Short: "Send a message",
		Long: `Send a message to a destination and wait until the server confirms it. For a
queue, the confirmation means that the message is stored. For a topic, it means
that NATS has received the message.

If BODY is omitted, the message is empty. If BODY is "-", the body is read from
standard input. The exit code is 1 if the server rejects the message. An unknown
prefix, as in /qeue/orders, causes a warning on standard error.`,
		Example: `  # Publish to a topic
  natstomp pub /topic/greetings hello

  # Send a message with headers to a queue
  natstomp pub /queue/orders -H content-type:text/plain -H table:7 'two teas'

  # Read the body from standard input and connect over WebSocket
  echo hello | natstomp pub --url ws://127.0.0.1:15674/stomp /topic/greetings -`,
		Args: cli.RequireDestination(2),
	}
	c.Flags().IntVar(&messageCount, "count", 1, "`number` of times to send the message")
	c.Flags().BoolVar(&noReceipt, "no-receipt", false, "wait for one receipt at the end instead of one per message")
	f.Register(c, 30*time.Second, "time limit for the whole command; 0 means no limit")
	c.RunE = func(c *cobra.Command, args []string) error {
		headers, err := f.ParseHeaders("reply-to")
		target, err := f.ResolveTarget(p, err)
		if err == nil && messageCount < 1 {
			err = fmt.Errorf("invalid --count %d: must be at least 1", messageCount)
		}
		if err != nil {
			return cli.NewUsageError(c, err)
		}
		body, err := p.ReadBody(args)
		if err != nil {
			return err
		}
		sendFrame := frame.Frame{Command: frame.Send, Headers: append([]frame.Header{client.Header("destination", args[0])}, headers...), Body: body}
		return f.WithConn(c.Context(), target, func(ctx context.Context, conn *client.Conn) error {
			if err := publish(ctx, conn, sendFrame, messageCount, !noReceipt); err != nil {
				return fmt.Errorf("sending to %s: %w", args[0], err)
			}
			warnIfUnprefixed(p.Stderr, conn, args[0], headers)
			return nil
		})
	}
	return c
}

// publish sends the frame messageCount times, then disconnects and waits until the server has processed all frames.
func publish(ctx context.Context, c *client.Conn, f frame.Frame, messageCount int, wantReceipts bool) error {
	pendingReceiptCount := 0
	awaitReceipt := func() error {
		if _, err := c.Receive(ctx); err != nil {
			return err
		}
		pendingReceiptCount--
		return nil
	}
	for n := range messageCount {
		sendFrame := f
		if wantReceipts {
			sendFrame.Headers = append(f.Headers[:len(f.Headers):len(f.Headers)], client.Header("receipt", strconv.Itoa(n+1)))
			pendingReceiptCount++
		}
		if err := c.Send(sendFrame); err != nil {
			if _, receiveErr := c.Receive(ctx); receiveErr != nil {
				err = receiveErr
			}
			return err
		}
		if pendingReceiptCount >= maxPendingReceipts {
			if err := awaitReceipt(); err != nil {
				return err
			}
		}
	}
	for pendingReceiptCount > 0 {
		if err := awaitReceipt(); err != nil {
			return err
		}
	}
	return c.Disconnect(ctx)
}
