package message

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
	"github.com/natstomp/natstomp/connector/frame"
)

// RequestGracePeriod is how long the request command keeps waiting after --timeout, so that the server's own timeout
// error can arrive and be shown to the user.
const RequestGracePeriod = 2 * time.Second

// NewRequestCommand returns the request command, which sends a request and prints the reply.
func NewRequestCommand(p cli.Process) *cobra.Command {
	var f client.Flags
	c := &cobra.Command{
		Use:   "request DESTINATION [BODY]",
		Short: "Send a request and print the reply",
		Long: `Send a request to a /command or /query destination and print the reply. For any
other destination, the command sets the reply-to header to a temporary
destination and prints the first message that arrives there.

If BODY is omitted, the request is empty. If BODY is "-", the body is read from
standard input. If no reply arrives, the command prints the reason and exits
with code 1.`,
		Example: "  natstomp request /query/stock tea\n  natstomp request /command/reindex --timeout 5s --output json",
		Args:    cli.RequireDestination(2),
	}
	f.Register(c, 30*time.Second, "how long to wait for the reply")
	f.RegisterOutputFlag(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		headers, err := f.ParseHeaders()
		target, err := f.ResolveTarget(p, err)
		if err == nil && f.Timeout < time.Millisecond {
			err = errors.New("--timeout must be at least 1ms")
		}
		if err != nil {
			return cli.NewUsageError(c, err)
		}
		body, err := p.ReadBody(args)
		if err != nil {
			return err
		}
		f.TimeoutGracePeriod = RequestGracePeriod
		return f.WithConn(c.Context(), target, func(ctx context.Context, conn *client.Conn) error {
			warnIfUnprefixed(p.Stderr, conn, args[0], headers)
			reply, err := sendRequest(ctx, conn, args[0], headers, body, f.Timeout)
			if err != nil {
				return fmt.Errorf("requesting %s: %w", args[0], err)
			}
			return printMessage(p.Stdout, f.OutputFormat, reply)
		})
	}
	return c
}

// sendRequest sends a request and waits for the reply.
func sendRequest(ctx context.Context, c *client.Conn, destination string, headers []frame.Header, body []byte, timeout time.Duration) (*frame.Frame, error) {
	requestID := rand.Text()
	replyTo := "/temp-queue/" + requestID
	extraHeaders := slices.Clone(headers)
	if isRPCDestination(destination) {
		extraHeaders = append(extraHeaders, client.Header("timeout", strconv.FormatInt(timeout.Milliseconds(), 10)))
		replyTo = "/reply/" + requestID
	}
	if !strings.HasPrefix(c.ServerName, "RabbitMQ/") { // RabbitMQ refuses a SUBSCRIBE to a temporary queue.
		subscribeFrame := frame.Frame{Command: frame.Subscribe, Headers: []frame.Header{client.Header("destination", replyTo), client.Header("id", "1")}}
		if err := c.SendWithReceipt(ctx, subscribeFrame, "subscribed", nil); err != nil {
			return nil, err
		}
	}
	// STOMP uses the first value of a repeated header. The user's headers therefore come before the generated timeout
	// and correlation-id headers, so that the user can override those.
	sendFrame := frame.Frame{Command: frame.Send, Body: body, Headers: append([]frame.Header{
		client.Header("destination", destination), client.Header("reply-to", replyTo),
	}, append(extraHeaders, client.Header("correlation-id", requestID))...)}
	sendErr := c.Send(sendFrame)
	for {
		f, err := c.Receive(ctx)
		switch {
		case err != nil && sendErr != nil && errors.Is(err, client.ErrClosed):
			return nil, sendErr
		case err != nil:
			return nil, err
		case f.Command != frame.Message:
			continue
		}
		if reason, hasErrorHeader := f.Lookup("x-error"); hasErrorHeader {
			return nil, noReplyError(string(reason), f)
		}
		return f, nil
	}
}

// isRPCDestination reports whether the destination uses the command or query pattern.
func isRPCDestination(destination string) bool {
	prefix, _, _ := strings.Cut(strings.TrimPrefix(destination, "/"), "/")
	switch prefix {
	case "command", "commands", "query", "queries":
		return true
	}
	return false
}

// noReplyError builds the error for a failed request. The server reports the failure with a MESSAGE, f, whose x-error
// header holds the reason.
func noReplyError(reason string, f *frame.Frame) error {
	text := "no reply: " + reason
	if code := f.Get("x-error-code"); code != "" {
		text += " " + code
	}
	if detail := f.Get("x-error-text"); detail != "" {
		text += ": " + detail
	}
	return errors.New(text)
}
