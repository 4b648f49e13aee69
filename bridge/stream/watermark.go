package stream

import (
	"strconv"
	"sync/atomic"

	"github.com/natstomp/natstomp/bridge/internal/nodestore"
)

// Watermark is the highest stream sequence that may already have been delivered. Messages at or below it are flagged as
// redelivered, whatever their JetStream delivery count. The count alone is not enough, because the server writes it to
// disk with a delay. After a restart, the server can report a second delivery as the first.
//
// On a single node, the watermark is set at startup (see Client.RestoreWatermark). Otherwise, it
// is needed only for streams with a single replica. After every outage it is raised to the stream's last sequence, and
// subscriptions do not pull until that is done.
type Watermark struct {
	sequence     atomic.Uint64
	replicaCount atomic.Int32 // the stream's replica count; set only for shared NATS
	// connGenerationAtUpdate is used to tell whether NATS has reconnected since the watermark was last updated. It
	// holds the control connection's reconnect counter at that time, plus connGenerationOffset. The value 0 means that
	// the watermark was never updated, and 1 that it was invalidated.
	connGenerationAtUpdate atomic.Uint64
	election               atomic.Pointer[electionCheck] // see Stream.mayHaveForgotten
}

// connGenerationOffset is added to the reconnect counter that is stored in Watermark.connGenerationAtUpdate. The offset
// keeps the values 0 and 1 free to mean "never updated" and "invalidated".
const connGenerationOffset = 2

// RestoredMetadataKey is the metadata key of a stream that was restored from a backup. Its value is the last restored
// sequence. The server that made the backup may have delivered any of those messages.
const RestoredMetadataKey = nodestore.RestoredMetadataKey

// raiseIfRestored raises the watermark above the restored messages of the stream with the given metadata.
func (w *Watermark) raiseIfRestored(metadata map[string]string) {
	if sequence, err := strconv.ParseUint(metadata[RestoredMetadataKey], 10, 64); err == nil {
		w.Raise(sequence)
	}
}

// Sequence returns the highest stream sequence that may have been delivered before.
func (w *Watermark) Sequence() uint64 { return w.sequence.Load() }

// Raise sets the watermark to sequence, unless it is already higher.
func (w *Watermark) Raise(sequence uint64) { storeMax(&w.sequence, sequence) }

// storeMax sets highest to value, unless it is already higher.
func storeMax(highest *atomic.Uint64, value uint64) {
	for old := highest.Load(); old < value && !highest.CompareAndSwap(old, value); old = highest.Load() {
	}
}

// RestoreWatermark records that the messages of a stream up to sequence may have been delivered before this process
// started. It must be called before NewStream for that stream.
func (c *Client) RestoreWatermark(streamName string, sequence uint64) {
	c.savedMaxDeliveredSeqs.Store(streamName, sequence)
}

// Watermarks returns, by stream name, the highest sequence that may have been delivered before. The result includes
// restored values for streams that are not in use.
func (c *Client) Watermarks() map[string]uint64 {
	watermarks := make(map[string]uint64)
	c.savedMaxDeliveredSeqs.Range(func(name, sequence any) bool {
		watermarks[name.(string)] = sequence.(uint64)
		return true
	})
	for _, st := range c.KnownStreams() {
		if sequence := st.Watermark.Sequence(); sequence > 0 {
			watermarks[st.Name] = sequence
		}
	}
	return watermarks
}

// isWatermarkValid reports whether it is known which of the stream's messages to flag as redelivered. Subscriptions
// pull only while it is true. It is always true on a single node. It is also always true for replicated streams,
// whose delivery counts survive the loss of a server; see also mayHaveForgotten.
func (st *Stream) isWatermarkValid() bool {
	return !st.client.cfg.Broker.IsShared() || st.Watermark.replicaCount.Load() > 1 || st.Watermark.connGenerationAtUpdate.Load() == st.client.cfg.Broker.ControlConn.ReconnectGeneration()+connGenerationOffset
}

// invalidateWatermark records that the stream's server may have restarted and lost its delivery counts. Subscriptions
// to a single-replica stream on an external server then stop pulling until the watermark has been updated.
func (st *Stream) invalidateWatermark() { st.Watermark.connGenerationAtUpdate.Store(1) }

// refreshWatermarkAsync raises the watermark to the stream's last sequence, so that every message now in the stream
// will be flagged as redelivered. It works in the background, and wakes the subscriptions when it is done.
func (st *Stream) refreshWatermarkAsync() {
	if !st.watermarkRefreshRunning.CompareAndSwap(false, true) {
		return
	}
	st.client.StartGoroutine(func() {
		defer st.forEachSubscriber(subscriber.Wake)
		defer st.watermarkRefreshRunning.Store(false)
		connGeneration := st.client.cfg.Broker.ControlConn.ReconnectGeneration()
		ctx, cancel := st.client.WithTimeout(existenceCheckTimeout)
		defer cancel()
		info, err := st.RefreshInfo(ctx)
		if info == nil && err == nil {
			err = st.verifyExists()
		}
		switch {
		case err != nil:
			st.client.log.Debug("failed to read the delivery state of a stream", "stream", st.Name, "err", err)
			st.client.Sleep(pullRetryDelay)
		case info != nil:
			st.MarkExists(info)
			st.Watermark.Raise(info.State.LastSeq)
			st.Watermark.connGenerationAtUpdate.Store(connGeneration + connGenerationOffset)
		}
	})
}
