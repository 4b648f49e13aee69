package stream

import (
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/internal/resend"
)

// duplicateRetryDelay is the wait before a batch that was rejected as a duplicate is sent again. It gives the server
// time to finish storing another message with the same ID.
const duplicateRetryDelay = 20 * time.Millisecond

// maxBlockedIDTime is how long a stream's leader may claim that it is still storing a message.
const maxBlockedIDTime = 5 * time.Second

// replaceLeaderIfIDIsBlocked takes the result of each attempt. A server that leads a stream for the second time can
// reject the ID of a lost message for the whole duplicate window (TestLostMessageBlocksItsID in test/natsserver). The
// other replicas accept it, so the leader is asked to step down. That also helps if its disk hangs.
func (b *publishBatch) replaceLeaderIfIDIsBlocked(err error) {
	switch since := b.idBlockedSince.Load(); {
	case err == nil || b.stream.IsOperatorManaged || b.stream.client.cfg.Broker.IsExternal(): // The operator chooses those leaders.
	case !HasErrorCode(err, codeMessageIDBeingStored):
		b.idBlockedSince.Store(nil)
	case since == nil:
		b.idBlockedSince.Store(new(time.Now()))
	case time.Since(*since) >= maxBlockedIDTime:
		b.idBlockedSince.Store(nil)
		c := b.stream.client
		c.log.Warn("the leader of a stream does not finish storing a message; asking it to step down", "stream", b.stream.Name)
		// If the request is lost, a later attempt repeats it.
		_ = c.cfg.Broker.ControlConn.Publish(c.APIPrefix+"STREAM.LEADER.STEPDOWN."+b.stream.Name, nil)
	}
}

// dropDuplicates handles an atomic batch that JetStream rejected because one of its message IDs is a duplicate.
// JetStream does not say which one. dropDuplicates therefore checks each ID with the server, and submits the batch
// again without the duplicates. It blocks, and runs in its own goroutine.
func (b *publishBatch) dropDuplicates() {
	c, wasSentBefore := b.stream.client, b.wasRetransmitted || b.AttemptCount() > 1
	unstoredMsgs, err := c.withoutDuplicates(b.msgs)
	switch {
	case err == nil && len(unstoredMsgs) == 0 && !wasSentBefore:
		err = ErrDuplicate
	case err == nil && len(unstoredMsgs) == 0: // An earlier attempt stored the batch, but the PubAck was lost.
		b.finish(nil)
		return
	case (err == nil || c.cfg.Broker.IsShared() && isRetryablePublishError(err)) && time.Now().After(b.Deadline):
		err = ErrTimeout
	case err != nil && c.cfg.Broker.IsShared() && isRetryablePublishError(err):
		c.Sleep(resend.MinBackoff)
		// The duplicates could not be identified because of a temporary error, so submit the whole batch again.
		unstoredMsgs, err = b.msgs, nil
	case len(unstoredMsgs) == len(b.msgs):
		// JetStream rejected the batch for a duplicate ID, but checking the IDs one by one found no duplicate. Either
		// that ID has just expired, or its message is still being stored. Wait briefly before sending the batch again.
		c.Sleep(duplicateRetryDelay)
	}
	if err != nil {
		b.finish(err)
		return
	}
	b.stream.PublishWindow.Release(len(b.msgs)-len(unstoredMsgs), 0)
	retryBatch := publishBatch{
		RetryState: resend.RetryState{Deadline: b.Deadline}, stream: b.stream, msgs: unstoredMsgs, reservedBytes: b.reservedBytes,
		markerCount: b.markerCount, wasRetransmitted: wasSentBefore, streamSeqBeforeSend: b.streamSeqBeforeSend, done: b.done,
		options: PublishOptions{Sequence: b.options.Sequence},
	}
	retryBatch.submit()
}

// withoutDuplicates returns the messages whose IDs JetStream has not seen. To test an ID, it publishes a probe message
// with that ID and an invalid Nats-Rollup header. JetStream reports a duplicate if it knows the ID, and otherwise
// rejects the header. In neither case is the probe stored.
func (c *Client) withoutDuplicates(msgs []*nats.Msg) (unstoredMsgs []*nats.Msg, probeErr error) {
	var wg sync.WaitGroup
	probeResults := make([]error, len(msgs))
	for i, m := range msgs {
		id := m.Header.Get(jetstream.MsgIDHeader)
		if id == "" {
			continue
		}
		wg.Add(1)
		probe := &nats.Msg{Subject: m.Subject, Header: nats.Header{jetstream.MsgIDHeader: {id}, nats.MsgRollup: {"none"}}}
		c.cfg.Broker.DataConn.RequestAsync(probe, func(response *nats.Msg, err error) {
			if err == nil {
				err = ParsePubAck(response)
			}
			probeResults[i] = err
			wg.Done()
		})
	}
	wg.Wait()
	for i, err := range probeResults {
		switch {
		case errors.Is(err, ErrDuplicate):
		case err == nil || HasErrorCode(err, codeRollupFailed, codeMessageIDBeingStored):
			unstoredMsgs = append(unstoredMsgs, msgs[i])
		default:
			probeErr = errors.Join(probeErr, err)
		}
	}
	return unstoredMsgs, probeErr
}
