package backup

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/semaphore"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/transaction"
)

// creation is a backup that is being written.
type creation struct {
	*Node
	manifest
	copies map[string]*trackedStream // by name
	// bytesInFlight has the size maxBytesInFlight.
	bytesInFlight *semaphore.Weighted

	zipMu      sync.Mutex // guards the following fields during a pass
	zip        *zip.Writer
	entryCount int
}

// Create writes a backup to w. It pauses the clients of all nodes once, for a time that does not depend on w. It slows
// down to the speed of w. JetStream gives up on a snapshot if w blocks for 5 s, and Create then starts that stream
// again. After an error, w has an incomplete file that Restore rejects. The error matches ErrRefused if another backup
// or a restore is running, or if a running node does not take part.
func (n *Node) Create(ctx context.Context, w io.Writer) (Summary, error) {
	ctx, end, err := n.begin(ctx)
	if err != nil {
		return Summary{}, err
	}
	defer end()
	if err := n.checkCanHold(ctx); err != nil {
		return Summary{}, err
	}
	limits, _ := n.cfg.Bridge.LoadLimits(ctx) // Without them, a restore is only more careful.
	return n.write(ctx, w, limits)
}

// write writes a backup of the streams to w. limits becomes manifest.Limits.
func (n *Node) write(ctx context.Context, w io.Writer, limits []byte) (Summary, error) {
	out := w
	c := &creation{Node: n, copies: make(map[string]*trackedStream), bytesInFlight: semaphore.NewWeighted(maxBytesInFlight)}
	c.zip = zip.NewWriter(writerFunc(func(p []byte) (int, error) { return out.Write(p) }))
	c.Format = formatVersion
	c.Limits = limits
	c.DataFormat = n.cfg.Broker.DataFormat().Format
	c.Summary.StartedAt = time.Now().UTC()
	names, err := n.listMessageStreams()
	if err != nil {
		return Summary{}, err
	}
	for _, name := range names {
		if err := c.saveStream(ctx, name); err != nil {
			return Summary{}, err
		}
		if err := c.zip.Flush(); err != nil {
			return Summary{}, err
		}
	}

	rest := &spool{broker: n.cfg.Broker}
	defer rest.close()
	out = rest
	if err := c.retry(ctx, func() error { return c.saveMoment(ctx) }); err != nil {
		return Summary{}, err
	}
	if err := rest.copyTo(w); err != nil {
		return Summary{}, err
	}
	out = w
	if err := c.writeManifest(); err != nil {
		return Summary{}, err
	}
	return c.Summary, c.zip.Close()
}

// retry repeats a step of the backup a few times, unless its error is permanent.
func (c *creation) retry(ctx context.Context, step func() error) error {
	for attempt := 1; ; attempt++ {
		err := step()
		if errors.Is(err, errSnapshotFormat) {
			return errOldServer
		}
		if err == nil || attempt == maxAttempts || errors.Is(err, broker.ErrDenied) || c.zip.Flush() != nil || sleep(ctx, retryDelay) != nil {
			return err
		}
		c.cfg.Logger.Info("a step of a backup has failed; trying again", "err", err)
	}
}

// writeManifest writes the state and the consumers of each stream, and then the manifest.
func (c *creation) writeManifest() (err error) {
	for _, name := range slices.Sorted(maps.Keys(c.copies)) {
		t := c.copies[name]
		if t.kind == foreignStream {
			continue
		}
		var buffer bytes.Buffer
		consumers := slices.Concat(t.subscriptions, t.nativeConsumers)
		state := server.StreamState{FirstSeq: t.firstSeq, LastSeq: t.lastSeq, Consumers: len(consumers)}
		out := newSnapshotWriter(&buffer, state)
		for _, consumer := range consumers {
			out.writeJSON(consumerEntryPrefix+consumer.Durable, consumer)
		}
		if err := out.finish(); err != nil {
			return err
		}
		if t.Entry, err = c.addEntry(name, buffer.Bytes()); err != nil {
			return err
		}
		sortRanges(t.Removed)
		c.Streams = append(c.Streams, t.savedStream)
		c.Summary.Messages += t.messages.count(t.firstSeq, t.lastSeq)
		c.Summary.Subscriptions += len(consumers)
		if t.kind == queueStream {
			c.Summary.Queues++
		}
	}
	c.Summary.Transactions = len(c.Transactions)
	if c.DefaultHost, err = c.cfg.Bridge.DefaultHostName(); err != nil {
		return err
	}
	entry, err := createEntry(c.zip, manifestName)
	if err != nil {
		return err
	}
	return json.NewEncoder(entry).Encode(c.manifest)
}

// addEntry adds a snapshot of a stream to the file, and returns the entry's name. It is safe for concurrent use.
func (c *creation) addEntry(streamName string, snapshot []byte) (name string, err error) {
	c.zipMu.Lock()
	defer c.zipMu.Unlock()
	name, entry, err := c.startEntry(streamName)
	if err == nil {
		_, err = entry.Write(snapshot)
	}
	return name, err
}

func (c *creation) startEntry(streamName string) (name string, entry io.Writer, err error) {
	c.entryCount++
	name = fmt.Sprintf("streams/%06d-%s", c.entryCount, streamName)
	entry, err = createEntry(c.zip, name)
	return name, entry, err
}

// listMessageStreams returns the sorted names of the streams that may hold queues or stored topics.
func (n *Node) listMessageStreams() ([]string, error) {
	names, err := n.listStreams()
	if err != nil {
		return nil, fmt.Errorf("listing the streams: %w", err)
	}
	return slices.DeleteFunc(names, func(name string) bool { return !hasOwnName(name) || name == transaction.StreamName }), nil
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

// saveStream saves a snapshot of a stream without its consumers, unless the stream does not exist or is not natstomp's.
func (c *creation) saveStream(ctx context.Context, name string) error {
	return c.retry(ctx, func() error {
		delete(c.copies, name)
		info, err := c.findInfo(name)
		if err == nil && c.kindOf(&info.Config) != foreignStream && !storedtopic.IsUnusedStore(info) {
			err = c.saveSnapshot(ctx, info)
		}
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			err = c.checkIsGone(name)
		}
		if err != nil {
			return fmt.Errorf("saving stream %s: %w", name, err)
		}
		return nil
	})
}

// saveSnapshot makes one attempt to save a stream.
func (c *creation) saveSnapshot(ctx context.Context, info *jetstream.StreamInfo) (err error) {
	t := &trackedStream{kind: c.kindOf(&info.Config), createdAt: info.Created}
	t.Config, err = c.readSnapshot(ctx, info.Config.Name, false, func(r io.Reader) error {
		in, err := newSnapshotReader(r, nil)
		if err != nil {
			return err
		}
		name, entry, err := c.startEntry(info.Config.Name)
		if err != nil {
			return err
		}
		t.MessageEntries = []string{name}
		t.firstSeq, t.lastSeq = in.state.FirstSeq, in.state.LastSeq
		out := newSnapshotWriter(entry, in.state)
		for m, data := range in.messages() {
			out.write(m, data)
			if out.err != nil {
				return out.err
			}
			t.track(m)
		}
		if in.err != nil {
			return in.err
		}
		if _, err := io.Copy(io.Discard, r); err != nil { // JetStream reports its result after the last chunk.
			return err
		}
		return out.finish()
	})
	if err == nil {
		c.copies[info.Config.Name] = t
	}
	return err
}
