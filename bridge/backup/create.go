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

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/redo"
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

// Create writes a backup to w. It holds a few MiB in memory, and slows down to the speed of w. JetStream gives up on a
// snapshot if w blocks for 5 s, and Create then starts that stream again. After an error, w has an incomplete file that
// Restore rejects. The error matches ErrRefused if another backup or a restore is running.
func (n *Node) Create(ctx context.Context, w io.Writer) (Summary, error) {
	ctx, end, err := n.begin(ctx)
	if err != nil {
		return Summary{}, err
	}
	defer end()
	c := &creation{Node: n, zip: zip.NewWriter(w)}
	c.Format, c.Summary.StartedAt = formatVersion, time.Now().UTC()
	if err := c.saveTransactions(ctx); err != nil {
		return Summary{}, err
	}
	names, err := n.listStreamNames()
	if err != nil {
		return Summary{}, err
	}
	for _, name := range slices.DeleteFunc(names, func(name string) bool { return name == redo.StreamName }) {
		if err := c.saveStream(ctx, name); err != nil {
			return Summary{}, err
		}
	}
	if n.cfg.HasStoredPolicy {
		if c.Policy, err = n.readPolicy(); err != nil {
			return Summary{}, err
		}
		c.Summary.Policy = c.Policy != nil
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
// and still exist after the snapshot. A record that has gone was finished, so the later snapshots have its messages.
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
	if err := c.saveStream(ctx, redo.StreamName); err != nil {
		return err
	}
	err = forgetFinished()
	c.Summary.Transactions = len(c.Transactions)
	return err
}

// listStreamNames returns the sorted names of the streams that may be natstomp's. It includes every stream that exists
// during the whole call. The pages overlap, because the deletion of a stream shifts the later names to earlier pages.
func (n *Node) listStreamNames() (names []string, err error) {
	const overlap = 64
	for offset := 0; ; {
		var page struct {
			broker.APIResponse
			Total   int      `json:"total"`
			Streams []string `json:"streams"`
		}
		err := n.streams.Retry(func(ctx context.Context) error {
			return n.cfg.Broker.CallAPI(ctx, "STREAM.NAMES", map[string]any{"offset": offset}, &page)
		})
		if err != nil {
			return nil, fmt.Errorf("listing the streams: %w", err)
		}
		if offset > 0 && (len(page.Streams) == 0 || page.Streams[0] > names[len(names)-1]) {
			offset = max(offset-overlap, 0)
			continue
		}
		names = append(names, page.Streams...)
		if slices.Sort(names); offset+len(page.Streams) >= page.Total {
			return slices.DeleteFunc(slices.Compact(names), func(name string) bool { return !hasOwnName(name) }), nil
		}
		offset += max(len(page.Streams)-overlap, 1)
	}
}

// saveStream adds a stream to the backup, unless it does not exist or is not natstomp's.
func (c *creation) saveStream(ctx context.Context, name string) error {
	for attempt := 1; ; attempt++ {
		s, err := c.streams.FindStream(name)
		if err == nil {
			err = c.trySaveStream(ctx, &s.CachedInfo().Config)
		}
		switch {
		case err == nil || errors.Is(err, jetstream.ErrStreamNotFound):
			return nil
		case errors.Is(err, errSnapshotFormat):
			return errOldServer
		case attempt == maxAttempts || errors.Is(err, broker.ErrDenied) || c.zip.Flush() != nil || sleep(ctx, retryDelay) != nil:
			return fmt.Errorf("saving stream %s: %w", name, err)
		}
		c.cfg.Logger.Info("failed to save a stream; trying again", "stream", name, "err", err)
	}
}

func (c *creation) trySaveStream(ctx context.Context, current *jetstream.StreamConfig) error {
	kind := c.kindOf(current)
	if kind == foreignStream {
		return nil
	}
	c.entryCount++
	entryName, summary := fmt.Sprintf("streams/%06d-%s", c.entryCount, current.Name), c.Summary
	cfg, err := c.readSnapshot(ctx, current.Name, kind == topicStream, func(r io.Reader) error {
		entry, err := createEntry(c.zip, entryName)
		if err != nil {
			return err
		}
		// Reading the snapshot proves that it is complete.
		r = io.TeeReader(r, entry)
		if err := countContent(r, kind, &summary); err != nil {
			return err
		}
		_, err = io.Copy(io.Discard, r)
		return err
	})
	if err == nil {
		c.Summary, c.Streams = summary, append(c.Streams, savedStream{Entry: entryName, Config: cfg})
	}
	return err
}

// countContent reads a snapshot and adds its content to summary.
func countContent(r io.Reader, kind streamKind, summary *Summary) error {
	snapshot, err := newSnapshotReader(r)
	if err != nil {
		return err
	}
	if kind == queueStream {
		summary.Queues++
	}
	for range snapshot.consumers() {
		summary.Subscriptions++
	}
	for m := range snapshot.messages() {
		if !strings.HasPrefix(m.Name, internalSubjectPrefix) {
			summary.Messages++
		}
	}
	return snapshot.err
}

// readPolicy returns the policy that is stored in NATS, or nil if there is none.
func (n *Node) readPolicy() (text []byte, err error) {
	err = n.streams.Retry(func(ctx context.Context) error {
		bucket, err := n.cfg.Broker.JS.KeyValue(ctx, broker.PolicyBucket)
		if err != nil {
			return err
		}
		entry, err := bucket.Get(ctx, broker.PolicyKey)
		if err == nil {
			text = entry.Value()
		}
		return err
	})
	if err != nil && !errors.Is(err, jetstream.ErrBucketNotFound) && !errors.Is(err, jetstream.ErrKeyNotFound) {
		return nil, fmt.Errorf("reading the policy: %w", err)
	}
	return text, nil
}
