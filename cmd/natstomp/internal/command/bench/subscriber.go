package bench

import (
	"context"
	"strings"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
	"github.com/natstomp/natstomp/connector/frame"
)

// runSubscriber connects, subscribes and reports the outcome on subscribeResult. It then receives messages until the
// connection is closed. With the rpc pattern it echoes each request to its reply-to destination.
func (b *benchmark) runSubscriber(ctx context.Context, subscribeResult chan<- error) error {
	c, w, err := b.connect(ctx)
	if err != nil {
		subscribeResult <- err
		return nil
	}
	defer c.Socket.Close()
	b.mu.Lock()
	b.subscriberConns = append(b.subscriberConns, c)
	b.mu.Unlock()
	headers := append([]frame.Header{client.Header("ack", b.ackMode)}, b.headers...)
	if strings.HasPrefix(c.ServerName, "natstomp/") && strings.HasPrefix(b.destination, "/queue/bench-") {
		// Ask natstomp to delete the generated queue after the run. The auto-delete header is sent only to natstomp.
		// Other brokers would then require the same header on every SEND to that queue.
		headers = append(headers, client.Header("auto-delete", "true"))
	}
	err = b.subscribe(c, b.destination, headers...)
	subscribeResult <- err
	if err != nil {
		return nil
	}
	c.SetBeforeReadHook(w.Flush)
	var stats workerStats
	defer b.mergeStats(&stats)
	var f frame.Frame
	var buf []byte
	for {
		if err := c.Decoder.Decode(&f); err != nil {
			return client.TranslateReadError(err)
		}
		if f.Command != frame.Message {
			return client.UnexpectedFrameError(&f)
		}
		if b.pattern == "rpc" {
			buf = frame.Append(buf[:0], c.Version, &frame.Frame{Command: frame.Send, Headers: []frame.Header{client.Header("destination", f.Get("reply-to"))}, Body: f.Body})
		} else {
			b.recordMessage(&stats, &f)
			buf = buf[:0]
		}
		if b.ackMode != "auto" {
			buf = frame.Append(buf, c.Version, new(client.AckFrame(&f, "1")))
		}
		if _, err := w.Write(buf); err != nil {
			return err
		}
	}
}
