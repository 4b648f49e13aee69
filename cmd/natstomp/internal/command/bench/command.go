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
		Short: "Measure how fast a STOMP server is",
		Long: "bench has clients send and others receive for a while, and prints what came of it as JSON: messages each second, and\n" +
			"latencies in ms from SEND to MESSAGE and to RECEIPT. It works with any STOMP server; RabbitMQ wants --host / too. Who sends waits for who receives, so\n" +
			"that nothing is lost. With rpc, those who receive answer, and the latency is that of the way there and back; a --destination\n" +
			"with /query/ or /command/ and --subs 0 asks a service that is there.",
		Example: "  natstomp bench --duration 2s\n  natstomp bench --pattern queue --pubs 4 --subs 4 --receipts 100 --duration 2s\n" +
			"  natstomp bench --pattern rpc --url ws://127.0.0.1:15674/stomp --duration 2s",
		Args: cli.MaxArgs(0),
	}
	clientFlags.Register(c, 10*time.Second, "how long to wait for messages that are on their way at the end")
	flags := c.Flags()
	flags.StringVar(&o.pattern, "pattern", "topic", "`pattern`: topic, queue, store or rpc")
	flags.IntVar(&o.publisherCount, "pubs", 1, "how `many` clients send")
	flags.IntVar(&o.subscriberCount, "subs", 1, "how `many` clients receive")
	flags.IntVar(&o.bodySize, "size", 128, "`octets` of a body, at least 8")
	flags.IntVar(&o.maxPendingReceipts, "receipts", 0, "how `many` RECEIPTs, or answers, each sender waits for at once; 0 asks for no RECEIPT")
	flags.DurationVar(&o.duration, "duration", 10*time.Second, "how long to send")
	flags.IntVar(&o.messagesPerSecond, "rate", 0, "how `many` messages each sender sends a second; 0 for as many as it can")
	flags.StringVar(&o.ackMode, "ack", "auto", "`mode` of those who receive: auto, client or client-individual")
	flags.StringVar(&o.destination, "destination", "", "`destination` to use, instead of a new one")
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
		return fmt.Errorf("--pattern %q is none of topic, queue, store and rpc", o.pattern)
	case o.publisherCount < 1 || o.subscriberCount < 0 || o.maxPendingReceipts < 0 || o.messagesPerSecond < 0:
		return errors.New("--pubs must be at least 1, and --subs, --receipts and --rate not negative")
	case o.bodySize < minBodySize:
		return fmt.Errorf("--size %d is less than %d", o.bodySize, minBodySize)
	case o.duration <= 0:
		return fmt.Errorf("--duration %v is not positive", o.duration)
	case !slices.Contains([]string{"auto", "client", "client-individual"}, o.ackMode):
		return fmt.Errorf("--ack %q is not auto, client or client-individual", o.ackMode)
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
			_, _ = fmt.Fprint(p.Stderr, "\r"+cli.ClearToEndOfLine)
			return
		case <-ticker.C:
		}
		sent, received := b.sentCount.Load(), b.receivedCount.Load()
		_, _ = fmt.Fprintf(p.Stderr, "\r%4.0f s  %d sent/s  %d received/s"+cli.ClearToEndOfLine, time.Since(b.startTime).Seconds(), sent-previousSentCount, received-previousReceivedCount)
		previousSentCount, previousReceivedCount = sent, received
	}
}
