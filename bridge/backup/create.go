package backup

import (
	"archive/zip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/transaction"
)

// maxTransactionWait is how long a backup waits for the records of recent transactions to be deleted, which normally
// takes up to 4 s. A record that stays longer is restored, and may store its messages a second time.
const maxTransactionWait = 6 * time.Second

// creation is a backup that is being written.
type creation struct {
	*Node
	manifest
	zip        *zip.Writer
	entryCount int
}

// Create writes a backup to w. It holds one stream's consumers and a few MiB of messages in memory, and slows down to
// the speed of w. JetStream gives up on a snapshot if w blocks for 5 s, and Create then starts that stream again. After
// an error, w has an incomplete file that Restore rejects. The error matches ErrRefused if another backup or a restore
// is running.
func (n *Node) Create(ctx context.Context, w io.Writer) (Summary, error) {
	ctx, end, err := n.begin(ctx)
	if err != nil {
		return Summary{}, err
	}
	defer end()
	resumeSweeps, err := n.suspendSweeps(ctx)
	if err != nil {
		return Summary{}, fmt.Errorf("suspending the expiry of messages: %w", err)
	}
	defer resumeSweeps()
	return n.write(ctx, w)
}

// write writes a backup of the streams to w.
func (n *Node) write(ctx context.Context, w io.Writer) (Summary, error) {
	c := &creation{Node: n, zip: zip.NewWriter(w)}
	c.Format = formatVersion
	c.DataFormat = n.cfg.Broker.DataFormat().Format
	c.Summary.StartedAt = time.Now().UTC()
	if err := c.saveTransactions(ctx); err != nil {
		return Summary{}, err
	}
	names, err := n.listStreams()
	if err != nil {
		return Summary{}, fmt.Errorf("listing the streams: %w", err)
	}
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return !hasOwnName(name) || name == transaction.StreamName }) {
		if err := c.saveStream(ctx, name); err != nil {
			return Summary{}, err
		}
	}
	if c.DefaultHost, err = n.cfg.Bridge.DefaultHostName(); err != nil {
		return Summary{}, err
	}
	entry, err := createEntry(c.zip, manifestName)
	if err == nil {
		err = json.NewEncoder(entry).Encode(c.manifest)
	}
	if err != nil {
		return Summary{}, err
	}
	return c.Summary, c.zip.Close()
}

// saveTransactions saves the redo stream, and selects the records to restore: those that existed when the backup began
// and still exist after the snapshot. If a record is gone, its transaction has finished, so the later snapshots have
// the transaction's messages.
func (c *creation) saveTransactions(ctx context.Context) (err error) {
	if c.Transactions, c.LastRedoSequence, err = c.cfg.Redo.ListRecords(); err != nil {
		return err
	}
	forgetFinished := func() error {
		remaining, _, err := c.cfg.Redo.ListRecords()
		c.Transactions = slices.DeleteFunc(c.Transactions, func(id string) bool {
			_, exists := slices.BinarySearch(remaining, id)
			return !exists
		})
		return err
	}
	const checkInterval = 250 * time.Millisecond
	for deadline := time.Now().Add(maxTransactionWait); len(c.Transactions) > 0 && time.Now().Before(deadline); {
		if err := errors.Join(sleep(ctx, checkInterval), forgetFinished()); err != nil {
			return err
		}
	}
	if err := c.saveStream(ctx, transaction.StreamName); err != nil {
		return err
	}
	err = forgetFinished()
	c.Summary.Transactions = len(c.Transactions)
	return err
}

// listStreams returns the sorted names of the streams, including those that the embedded server could not load. A
// cluster lists them itself, but on a single node only their files remain.
func (n *Node) listStreams() ([]string, error) {
	names, err := n.listNames("STREAM.NAMES")
	if !n.cfg.Broker.IsShared() {
		names = append(names, nodestore.StreamNames(n.cfg.Broker.StoreDir())...)
		slices.Sort(names)
	}
	return slices.Compact(names), err
}

// checkIsGone returns an error if a stream that JetStream has not found is still listed.
func (n *Node) checkIsGone(name string) error {
	names, err := n.listStreams()
	if err == nil && slices.Contains(names, name) {
		return errors.New("NATS could not load the stream from its files")
	}
	return err
}

// listNames returns the sorted names of streams or consumers that a JetStream API subject lists. The result includes
// every name that exists during the whole call. The pages overlap, because a deletion shifts the later names to earlier
// pages.
func (n *Node) listNames(subject string) (names []string, err error) {
	const overlap = 64
	for offset := 0; ; {
		var page struct {
			broker.APIResponse
			Total     int      `json:"total"`
			Streams   []string `json:"streams"`
			Consumers []string `json:"consumers"`
		}
		err := n.streams.Retry(func(ctx context.Context) error {
			return n.cfg.Broker.CallAPI(ctx, subject, map[string]any{"offset": offset}, &page)
		})
		if err != nil {
			return nil, err
		}
		pageNames := slices.Concat(page.Streams, page.Consumers)
		if offset > 0 && (len(pageNames) == 0 || pageNames[0] > names[len(names)-1]) {
			offset = max(offset-overlap, 0)
			continue
		}
		names = append(names, pageNames...)
		if slices.Sort(names); offset+len(pageNames) >= page.Total {
			return slices.Compact(names), nil
		}
		offset += max(len(pageNames)-overlap, 1)
	}
}

// saveStream adds a stream to the backup, unless it does not exist or is not natstomp's.
func (c *creation) saveStream(ctx context.Context, name string) error {
	for attempt := 1; ; attempt++ {
		s, err := c.streams.FindStream(name)
		if err == nil && storedtopic.IsUnusedStore(s.CachedInfo()) {
			return nil // Restoring it would only reserve storage, or conflict with the target's stream.
		}
		if err == nil {
			// On a single server, try once to include the consumers in the snapshot. Only there does a snapshot record
			// each unacked message.
			info := s.CachedInfo()
			isClustered := info.Cluster != nil && info.Cluster.Name != ""
			err = c.trySaveStream(ctx, &info.Config, isClustered || attempt > 1)
		}
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			err = c.checkIsGone(name)
		}
		switch {
		case err == nil:
			return nil
		case errors.Is(err, errSnapshotFormat):
			return errOldServer
		case attempt == maxAttempts || errors.Is(err, broker.ErrDenied) || c.zip.Flush() != nil || sleep(ctx, retryDelay) != nil:
			return fmt.Errorf("saving stream %s: %w", name, err)
		}
		c.cfg.Logger.Info("failed to save a stream; trying again", "stream", name, "err", err)
	}
}

// trySaveStream makes one attempt to save a stream. The consumers of a topic stream come from readConsumers if
// readConsumersFirst is true, and otherwise from the snapshot.
func (c *creation) trySaveStream(ctx context.Context, current *jetstream.StreamConfig, readConsumersFirst bool) (err error) {
	kind := c.kindOf(current)
	if kind == foreignStream {
		return nil
	}
	var consumers []server.SnapshotConsumerState
	if kind == topicStream && readConsumersFirst {
		if consumers, err = c.readConsumers(ctx, current.Name, isDurablePullConsumer, isSubscriptionName); err != nil {
			return err
		}
	}
	c.entryCount++
	entryName, summary := fmt.Sprintf("streams/%06d-%s", c.entryCount, current.Name), c.Summary
	if kind == queueStream {
		summary.Queues++
	}
	cfg, err := c.readSnapshot(ctx, current.Name, kind == topicStream && !readConsumersFirst, func(r io.Reader) error {
		entry, err := createEntry(c.zip, entryName)
		if err != nil {
			return err
		}
		return saveSnapshot(entry, r, consumers, &summary)
	})
	if err == nil {
		c.Summary, c.Streams = summary, append(c.Streams, savedStream{Entry: entryName, Config: cfg})
	}
	return err
}

// saveSnapshot copies a snapshot from r to w, and adds consumers to it. It adds the content to summary.
func saveSnapshot(w io.Writer, r io.Reader, consumers []server.SnapshotConsumerState, summary *Summary) error {
	in, err := newSnapshotReader(r, nil)
	if err != nil {
		return err
	}
	for _, c := range consumers {
		in.adaptConsumer(c)
	}
	consumers = slices.AppendSeq(consumers, in.consumers())
	summary.Subscriptions += len(consumers)
	state := in.state
	state.Consumers = len(consumers)
	out := newSnapshotWriter(w, state)
	for _, c := range consumers {
		out.writeJSON(consumerEntryPrefix+c.Durable, c)
	}
	for m, data := range in.messages() {
		if out.write(m, data); out.err != nil {
			return out.err
		}
		if !strings.HasPrefix(m.Name, internalSubjectPrefix) {
			summary.Messages++
		}
	}
	if in.err != nil {
		return in.err
	}
	if _, err := io.Copy(io.Discard, r); err != nil { // JetStream reports its result after the last chunk.
		return err
	}
	return out.finish()
}
