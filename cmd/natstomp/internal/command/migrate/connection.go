package migrate

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
	"github.com/natstomp/natstomp/connector/frame"
)

// The brokers that the command treats specially, as they name themselves in the header "server".
const activeMQ, rabbitMQ, natstomp = "ActiveMQ", "RabbitMQ", "natstomp"

const (
	heartbeatInterval = 10 * time.Second
	// responseTimeout limits the wait for a RECEIPT.
	responseTimeout = time.Minute
)

var errNoResponse = fmt.Errorf("no response within %v", responseTimeout)

// connection is a STOMP connection whose frames arrive on a channel. Writes need no error check, because a broken
// connection also delivers an error there, after the ERROR frame that may explain it.
type connection struct {
	*client.Conn
	product  string // the start of the header "server", such as "RabbitMQ"
	incoming chan incoming
	cancel   context.CancelFunc
	wg       sync.WaitGroup
}

// incoming is a frame or an error. The connection has ended unless the error is a *client.ServerError.
type incoming struct {
	*frame.Frame
	err error
}

// dial logs in to t. The connection reads ahead by readAhead frames, and ends when ctx is done.
func dial(ctx context.Context, t client.Target, readAhead int) (*connection, error) {
	conn, err := client.Dial(ctx, t, heartbeatInterval)
	if err != nil {
		return nil, explain(err)
	}
	c := &connection{Conn: conn, incoming: make(chan incoming, readAhead+1)}
	c.product, _, _ = strings.Cut(conn.ServerName, "/")
	// natstomp may accept an unknown name as the default host. The queues of different hosts would then be mixed.
	if c.product == natstomp && t.VirtualHost != defaultHost && conn.VirtualHost == "" {
		conn.Close()
		return nil, fmt.Errorf("%s has no virtual host %q; add it to destinations.hosts", t.URL, t.VirtualHost)
	}
	ctx, c.cancel = context.WithCancel(ctx)
	c.wg.Go(func() { c.read(ctx) })
	return c, nil
}

func (c *connection) read(ctx context.Context) {
	defer c.Close() // This also interrupts a blocked write.
	for {
		f, err := c.Receive(ctx)
		select {
		case c.incoming <- incoming{f, explain(err)}:
		case <-ctx.Done():
			return
		}
		if err != nil && !errors.As(err, new(*client.ServerError)) {
			return
		}
	}
}

// explain adds the body of an ERROR frame from RabbitMQ to err, since its header "message" only has a code.
func explain(err error) error {
	e, ok := errors.AsType[*client.ServerError](err)
	if !ok || e.Body == "" || strings.Contains(e.Body, e.Message) {
		return err
	}
	firstLine, _, _ := strings.Cut(e.Body, "\n")
	return fmt.Errorf("%w (%s)", err, firstLine)
}

// send writes a frame without a body. The arguments after the command are pairs of header names and values.
func (c *connection) send(command frame.Command, headers ...string) {
	f := frame.Frame{Command: command}
	for i := 0; i < len(headers); i += 2 {
		f.Headers = append(f.Headers, client.Header(headers[i], headers[i+1]))
	}
	_ = c.Send(f)
}

// receiveUntil discards frames until isLast returns true for one.
func (c *connection) receiveUntil(ctx context.Context, isLast func(*frame.Frame) bool) error {
	for timeout := time.NewTimer(responseTimeout); ; timeout.Reset(responseTimeout) {
		select {
		case in := <-c.incoming:
			if in.err != nil || isLast(in.Frame) {
				return in.err
			}
		case <-timeout.C:
			return errNoResponse
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// request is like send, but waits for the RECEIPT.
func (c *connection) request(ctx context.Context, command frame.Command, headers ...string) error {
	c.send(command, append(headers, "receipt", "request")...)
	return c.receiveUntil(ctx, func(f *frame.Frame) bool { return f.Get("receipt-id") == "request" })
}

// close ends the connection and waits for its goroutines. It may be called more than once.
func (c *connection) close() {
	c.cancel()
	c.wg.Wait()
}
