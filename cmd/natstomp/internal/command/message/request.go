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

// RequestGrace is how much longer than the server request waits for the answer, which comes in any case.
const RequestGrace = 2 * time.Second

func NewRequestCommand(p cli.Process) *cobra.Command {
	var f client.Flags
	c := &cobra.Command{
		Use:   "request DEST [BODY]",
		Short: "Send a request to a STOMP destination and show the reply",
		Long: "request sends a request to /command or /query and shows the reply. To other destinations it sends a message whose\n" +
			"reply-to is an address of its own, and shows the first message that comes there. BODY is as in pub. It exits with 1 when\n" +
			"there is no reply, and says why.",
		Example: "  natstomp request /query/stock tea\n  natstomp request /command/reindex --timeout 5s --output json",
		Args:    destinationArgs(1, 2),
	}
	f.Register(c, 30*time.Second, "how long to wait for the reply")
	f.RegisterOutput(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		headers, err := f.Headers()
		t, err := f.Resolve(p, err)
		if err == nil && f.Timeout < time.Millisecond {
			err = errors.New("--timeout is less than 1ms")
		}
		if err != nil {
			return cli.NewUsageError(c, err)
		}
		body, err := readBody(p, args)
		if err != nil {
			return err
		}
		f.TimeoutGrace = RequestGrace
		return f.WithConn(c.Context(), t, func(ctx context.Context, conn *client.Conn) error {
			reply, err := sendRequest(ctx, conn, args[0], headers, body, f.Timeout)
			if err != nil {
				return fmt.Errorf("requesting %s: %w", args[0], err)
			}
			return printMessage(p.Stdout, f.Output, reply)
		})
	}
	return c
}

// sendRequest sends a request and returns the reply.
func sendRequest(ctx context.Context, c *client.Conn, destination string, headers []frame.Header, body []byte, timeout time.Duration) (*frame.Frame, error) {
	name := rand.Text()
	to := "/temp-queue/" + name
	given := slices.Clone(headers)
	if isRPCDestination(destination) {
		given = append(given, client.Header("timeout", strconv.FormatInt(timeout.Milliseconds(), 10)))
		to = "/reply/" + name
		subscribe := frame.Frame{Command: frame.Subscribe, Headers: []frame.Header{client.Header("destination", to), client.Header("id", "1")}}
		if err := c.SendWithReceipt(ctx, subscribe, "subscribed", nil); err != nil {
			return nil, err
		}
	}
	// The first of repeated headers counts: the user's.
	send := frame.Frame{Command: frame.Send, Body: body, Headers: append([]frame.Header{
		client.Header("destination", destination), client.Header("reply-to", to),
	}, append(given, client.Header("correlation-id", name))...)}
	unsent := c.Send(send)
	for {
		f, err := c.Receive(ctx)
		switch {
		case err != nil && unsent != nil && errors.Is(err, client.ErrClosed):
			return nil, unsent
		case err != nil:
			return nil, err
		case f.Command != frame.Message:
			continue
		}
		if reason, failed := f.Lookup("x-error"); failed {
			return nil, noReplyError(string(reason), f)
		}
		return f, nil
	}
}

// isRPCDestination says whether a destination is one of commands or queries.
func isRPCDestination(destination string) bool {
	first, _, _ := strings.Cut(strings.TrimPrefix(destination, "/"), "/")
	switch first {
	case "command", "commands", "query", "queries":
		return true
	}
	return false
}

// noReplyError is what an answer without a reply says.
func noReplyError(reason string, f *frame.Frame) error {
	text := "no reply: " + reason
	if code := f.Get("x-error-code"); code != "" {
		text += " " + code
	}
	if why := f.Get("x-error-text"); why != "" {
		text += ": " + why
	}
	return errors.New(text)
}
