package stream

import (
	"errors"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/internal/resend"
)

// duplicateRetryDelay is the wait before a batch that was rejected as a duplicate is sent again. It gives the server
// time to finish storing another message with the same ID.
const duplicateRetryDelay = 20 * time.Millisecond

// attemptsPerCommitCheck is the number of attempts, a few seconds' worth, between two checks of a blocked ID.
const attemptsPerCommitCheck = 4

// replaceLeaderIfIDIsBlocked takes the result of each attempt. A server that leads a stream for the second time can
// reject the ID of a lost message as "in process" for the whole duplicate window (TestLostMessageBlocksItsID in
// test/natsserver). The other replicas accept it, so the leader is asked to step down.
//
// A leader that is merely slow gives the same response, and an election would slow it down further. An ID therefore
// counts as blocked only if it is still in process after a later Raft entry has been applied.
func (b *publishBatch) replaceLeaderIfIDIsBlocked(attempt int, err error) {
	c := b.stream.client
	switch {
	case err == nil || !HasErrorCode(err, codeMessageIDBeingStored):
	case b.stream.IsOperatorManaged || c.cfg.Broker.IsExternal(): // The operator chooses those leaders.
	case b.attemptAfterCommit.Load() == int64(attempt):
		c.log.Warn("the leader of a stream blocks the ID of a lost message; asking it to step down", "stream", b.stream.Name)
		// If the request is lost, a later check repeats it.
		_ = c.cfg.Broker.ControlConn.Publish(c.APIPrefix+"STREAM.LEADER.STEPDOWN."+b.stream.Name, nil)
	case attempt%attemptsPerCommitCheck == 0:
		c.StartGoroutine(func() {
			if c.commitEmptyEntry(b.stream.Name) {
				b.attemptAfterCommit.Store(int64(attempt) + 1)
			}
		})
	}
}

// commitEmptyEntry reports whether a stream applies a new Raft entry before the next attempt of a publish is due. The
// entry deletes message 0, which never exists.
func (c *Client) commitEmptyEntry(streamName string) bool {
	ctx, cancel := c.WithTimeout(resend.MaxBackoff)
	defer cancel()
	err := c.cfg.Broker.CallAPI(ctx, "STREAM.MSG.DELETE."+streamName, map[string]any{"seq": 0, "no_erase": true}, &broker.APIResponse{})
	return HasErrorCode(err, CodeSequenceNotFound, CodeDeleteFailed)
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
