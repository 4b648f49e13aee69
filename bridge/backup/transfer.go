package backup

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// chunkBytes is the size of the NATS messages that carry a snapshot.
	chunkBytes = 128 << 10
	// windowBytes is how much of a snapshot JetStream sends ahead. Queue deliveries share the connection.
	windowBytes = 1 << 20
	// chunkTimeout is how long JetStream may take to send or accept one chunk.
	chunkTimeout = 30 * time.Second
)

// callAPI is like Broker.CallAPI, but explains a missing NATS permission.
func (n *Node) callAPI(ctx context.Context, subject string, call func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, stream.APITimeout)
	defer cancel()
	sentAt := time.Now()
	err := call(ctx)
	if err == nil {
		return nil
	}
	return cmp.Or(n.cfg.Broker.ControlConn.CheckDenied(true, n.cfg.Broker.APIPrefix()+subject, sentAt), err)
}

// download reads a snapshot from JetStream.
type download struct {
	ctx   context.Context
	sub   *nats.Subscription
	chunk []byte
	err   error
}

// readSnapshot asks JetStream for a snapshot and passes it to read. It returns the configuration of the stream.
func (n *Node) readSnapshot(ctx context.Context, name string, withConsumers bool, read func(io.Reader) error) (cfg jetstream.StreamConfig, err error) {
	conn := n.cfg.Broker.ControlConn
	sub, err := conn.SubscribeSync(conn.NewInbox())
	if err != nil {
		return cfg, err
	}
	defer sub.Unsubscribe() //nolint:errcheck // Fails only if the connection is closed.
	var response struct {
		broker.APIResponse
		Config jetstream.StreamConfig `json:"config"`
	}
	subject := "STREAM.SNAPSHOT." + name
	err = n.callAPI(ctx, subject, func(ctx context.Context) error {
		return n.cfg.Broker.CallAPI(ctx, subject, map[string]any{
			"deliver_subject": sub.Subject, "no_consumers": !withConsumers, "chunk_size": n.chunkSize(), "window_size": windowBytes,
		}, &response)
	})
	if err != nil {
		return cfg, err
	}
	d := &download{ctx: ctx, sub: sub}
	if err = read(d); d.err != nil && !errors.Is(d.err, io.EOF) {
		err = d.err // The decompressor reports every failure as corrupt data.
	}
	return response.Config, err
}

func (n *Node) chunkSize() int {
	return min(chunkBytes, max(int(n.cfg.Broker.ControlConn.MaxPayload())/2, 1<<10))
}

// Read implements io.Reader.
func (d *download) Read(p []byte) (int, error) {
	if len(d.chunk) == 0 && d.err == nil {
		d.chunk, d.err = d.nextChunk()
	}
	if d.err != nil {
		return 0, d.err
	}
	count := copy(p, d.chunk)
	d.chunk = d.chunk[count:]
	return count, nil
}

func (d *download) nextChunk() ([]byte, error) {
	ctx, cancel := context.WithTimeout(d.ctx, chunkTimeout)
	defer cancel()
	m, err := d.sub.NextMsgWithContext(ctx)
	if err != nil {
		return nil, fmt.Errorf("waiting for NATS: %w", err)
	}
	switch status := m.Header.Get("Status"); {
	case len(m.Data) > 0 && m.Reply != "":
		return m.Data, m.Respond(nil)
	case len(m.Data) > 0:
		return m.Data, nil
	case status == "" || status == "204":
		return nil, io.EOF
	case status == "408":
		return nil, errors.New("NATS ended the snapshot because it was not read for 5 s")
	default:
		return nil, fmt.Errorf("NATS ended the snapshot: %s", m.Header.Get("Description"))
	}
}

// writeSnapshot makes JetStream create a stream from the snapshot that write produces. After an error, the stream may
// exist with a part of its messages.
func (n *Node) writeSnapshot(ctx context.Context, cfg jetstream.StreamConfig, state server.StreamState, write func(io.Writer) error) error {
	var response struct {
		broker.APIResponse
		DeliverSubject string `json:"deliver_subject"`
	}
	subject := "STREAM.RESTORE." + cfg.Name
	err := n.callAPI(ctx, subject, func(ctx context.Context) error {
		return n.cfg.Broker.CallAPI(ctx, subject, map[string]any{"config": cfg, "state": state}, &response)
	})
	if err != nil {
		return err
	}
	w := n.newChunkWriter(func(chunk []byte) error { return n.sendChunk(ctx, response.DeliverSubject, chunk) })
	if err = write(w); err == nil {
		err = w.Flush()
	}
	// An empty chunk ends the transfer. It is also sent after an error, so that JetStream stops working on the stream.
	endErr := n.sendChunk(n.streams.Lifetime(), response.DeliverSubject, nil)
	return cmp.Or(err, endErr)
}

// newChunkWriter returns a writer that passes its data to send, in chunks that fit into a NATS message.
func (n *Node) newChunkWriter(send func(chunk []byte) error) *bufio.Writer {
	chunkSize := n.chunkSize()
	return bufio.NewWriterSize(writerFunc(func(p []byte) (int, error) {
		for sent := 0; sent < len(p); sent += chunkSize {
			if err := send(p[sent:min(sent+chunkSize, len(p))]); err != nil {
				return sent, err
			}
		}
		return len(p), nil
	}), chunkSize)
}

func (n *Node) sendChunk(ctx context.Context, subject string, chunk []byte) error {
	ctx, cancel := context.WithTimeout(ctx, chunkTimeout)
	defer cancel()
	conn, sentAt := n.cfg.Broker.ControlConn, time.Now()
	m, err := conn.RequestWithContext(ctx, subject, chunk)
	if err != nil {
		return cmp.Or(conn.CheckDenied(true, subject, sentAt), err)
	}
	if len(m.Data) == 0 {
		return nil
	}
	var response broker.APIResponse
	if err := json.Unmarshal(m.Data, &response); err != nil || response.Error == nil {
		return err
	}
	return response.Error
}
