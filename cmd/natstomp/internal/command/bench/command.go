package bench

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
)

// destinationPrefixes maps each value of --pattern to the prefix of the generated destination.
var destinationPrefixes = map[string]string{"topic": "/topic/", "queue": "/queue/", "store": "/topic-store/", "rpc": "/queue/"}

// minBodySize is the size of the send timestamp at the start of each body, in bytes.
const minBodySize = 8

// options holds the flags that are specific to the bench command.
type options struct {
	pattern, destination, ackMode             string
	publisherCount, subscriberCount, bodySize int
	maxPendingReceipts, messagesPerSecond     int
	duration                                  time.Duration
}

// NewCommand returns the bench command.
func NewCommand(p cli.Process) *cobra.Command {
	var clientFlags client.Flags
	var o options
	c := &cobra.Command{
		Use:   "bench",
		Short: "Measure the throughput and latency of a STOMP server",
		Long: `Run publishers and subscribers for a fixed time, then print the results as JSON.
The results include messages per second and latency percentiles in milliseconds.
Two latencies are measured: from SEND to MESSAGE, and from SEND to RECEIPT.
Publishers slow down to match the subscribers, so no message is dropped.

With "--pattern rpc", the subscribers reply to each message, and the latency is
the round-trip time. To measure a responder that is already running, also set
"--subs 0" and set --destination to the responder's /query or /command
destination.

The command works with any STOMP server. For RabbitMQ, add "--host /".`,
		Example: "  natstomp bench --duration 2s\n  natstomp bench --pattern queue --pubs 4 --subs 4 --receipts 100 --duration 2s\n" +
			"  natstomp bench --pattern rpc --url ws://127.0.0.1:15674/stomp --duration 2s",
		Args: cli.MaxArgs(0),
	}
	clientFlags.Register(c, 10*time.Second, "how long to wait for messages in flight at the end")
	flags := c.Flags()
	flags.StringVar(&o.pattern, "pattern", "topic", "`workload`: topic, queue, store (stored topic) or rpc (request and reply)")
	flags.IntVar(&o.publisherCount, "pubs", 1, "`number` of publishers")
	flags.IntVar(&o.subscriberCount, "subs", 1, "`number` of subscribers")
	flags.IntVar(&o.bodySize, "size", 128, "body size in `bytes`, at least 8")
	flags.IntVar(&o.maxPendingReceipts, "receipts", 0, "maximum `number` of outstanding receipts or replies per publisher;\n0 disables receipts (the rpc workload treats 0 as 1)")
	cli.DurationVar(flags, &o.duration, "duration", 10*time.Second, "how long to send messages")
	flags.IntVar(&o.messagesPerSecond, "rate", 0, "`number` of messages per second for each publisher; 0 means no limit")
	flags.StringVar(&o.ackMode, "ack", "auto", "acknowledgment `mode`: auto, client or client-individual")
	flags.StringVar(&o.destination, "destination", "", "`destination` to use (default: a random name)")
	c.RunE = func(c *cobra.Command, _ []string) error {
		headers, err := clientFlags.ParseHeaders()
		if err == nil {
			err = o.validate()
		}
		target, err := clientFlags.ResolveTarget(p, err)
		if err != nil {
			return cli.NewUsageError(c, err)
		}
		ctx, stop := signal.NotifyContext(c.Context(), syscall.SIGINT, syscall.SIGTERM)
		defer stop()
		b := newBenchmark(o, target, headers, clientFlags.Timeout)
		report, err := b.run(ctx, p)
		if err != nil {
			return err
		}
		encoder := json.NewEncoder(p.Stdout)
		encoder.SetIndent("", "  ")
		if err := encoder.Encode(report); err != nil {
			return err
		}
		if len(report.Errors) > 0 {
			return errors.New(report.Errors[0])
		}
		return nil
	}
	return c
}

// validate checks the options, and generates a random destination if none was given.
func (o *options) validate() error {
	prefix, isKnownPattern := destinationPrefixes[o.pattern]
	switch {
	case !isKnownPattern:
		return fmt.Errorf("invalid --pattern %q: must be topic, queue, store or rpc", o.pattern)
	case o.publisherCount < 1 || o.subscriberCount < 0 || o.maxPendingReceipts < 0 || o.messagesPerSecond < 0:
		return errors.New("--pubs must be at least 1, and --subs, --receipts and --rate must not be negative")
	case o.bodySize < minBodySize:
		return fmt.Errorf("invalid --size %d: must be at least %d", o.bodySize, minBodySize)
	case o.duration <= 0:
		return fmt.Errorf("invalid --duration %v: must be positive", o.duration)
	case !slices.Contains([]string{"auto", "client", "client-individual"}, o.ackMode):
		return fmt.Errorf("invalid --ack %q: must be auto, client or client-individual", o.ackMode)
	}
	if o.destination == "" {
		o.destination = prefix + "bench-" + strings.ToLower(rand.Text()[:8])
	}
	return nil
}

// Report is the result that the bench command prints as JSON.
type Report struct {
	URL                string  `json:"url"`
	Server             string  `json:"server"`
	Pattern            string  `json:"pattern"`
	Destination        string  `json:"destination"`
	PublisherCount     int     `json:"pubs"`
	SubscriberCount    int     `json:"subs"`
	BodySize           int     `json:"size"`
	MaxPendingReceipts int     `json:"receipts"`
	SendSeconds        float64 `json:"seconds"`

	SentCount         uint64  `json:"sent"`
	ReceivedCount     uint64  `json:"received"`
	MissingCount      uint64  `json:"missing"` // deliveries or replies that did not arrive in time
	SentPerSecond     float64 `json:"sent_per_second"`
	ReceivedPerSecond float64 `json:"received_per_second"`

	Latency        *Latency `json:"latency_ms"` // from SEND to MESSAGE; null if no message arrived
	ReceiptLatency *Latency `json:"receipt_ms"` // from SEND to RECEIPT; null without receipts
	Errors         []string `json:"errors"`
}

// Latency holds latency percentiles in milliseconds.
type Latency struct {
	P50  float64 `json:"p50"`
	P90  float64 `json:"p90"`
	P99  float64 `json:"p99"`
	P999 float64 `json:"p99.9"`
	Max  float64 `json:"max"`
}

// showProgress updates a line on stderr with the current rates once a second, until ctx is done.
func (b *benchmark) showProgress(ctx context.Context, p cli.Process) {
	ticker := time.NewTicker(time.Second)
	defer ticker.Stop()
	var previousSentCount, previousReceivedCount uint64
	for {
		select {
		case <-ctx.Done():
			// Erase the progress line. The write fails only if the terminal has been closed.
			_, _ = fmt.Fprint(cli.Unguarded(p.Stderr), "\r"+cli.ClearToEndOfLine)
			return
		case <-ticker.C:
		}
		sent, received := b.sentCount.Load(), b.receivedCount.Load()
		_, _ = fmt.Fprintf(cli.Unguarded(p.Stderr), "\r%4.0f s  %d sent/s  %d received/s"+cli.ClearToEndOfLine, time.Since(b.startTime).Seconds(), sent-previousSentCount, received-previousReceivedCount)
		previousSentCount, previousReceivedCount = sent, received
	}
}
