package broker

import (
	"bytes"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
)

// A fast batch (NATS ADR-50) is a numbered series of publishes to one stream. JetStream stores each message as it
// arrives, and stops at the first one that it rejects. The batch is described in each message's reply subject:
//
//	<inbox>.<batch ID>.<messages per progress report>.<gap mode>.<position>.<operation>.$FI
//
// The batch ID is the token that identifies the request in the requestTable.
const (
	fastBatchOptions = ".65535.fail."
	fastBatchStart   = ".0.$FI"
	fastBatchAppend  = ".1.$FI"
	fastBatchCommit  = ".2.$FI"
)

// fastBatchReportPrefix is the prefix of progress reports. The server sends them before the final response to a fast
// batch.
var fastBatchReportPrefix = []byte(`{"type":`)

var fastBatchCountKey = []byte(`,"count":`)

// StoreFastBatchAsync is like StoreAsync, but publishes two or more messages as a fast batch. done receives the final
// response; pass it to FastBatchCount. The stream must have AllowBatchPublish.
//
// It is meant for the in-process connection. If the connection breaks, the batch is not resumed.
func (c *Conn) StoreFastBatchAsync(stream string, msgs []*nats.Msg, deferral Deferral, done func(*nats.Msg, error)) {
	inbox := c.requests.add(requestSlot{stream: stream, messageCount: len(msgs), deferral: deferral, done: done})
	for i, m := range msgs {
		operation := fastBatchAppend
		switch i {
		case 0:
			operation = fastBatchStart
		case len(msgs) - 1:
			operation = fastBatchCommit
		}
		request := *m
		request.Reply = inbox + fastBatchOptions + strconv.Itoa(i+1) + operation
		if err := c.PublishBatchMsg(&request); err != nil {
			c.requests.completeRequest(inbox, nil, err)
			return
		}
	}
}

// FastBatchCount returns how many messages of a fast batch JetStream has accepted, given its final response. A message
// that was skipped as a duplicate counts as accepted.
func FastBatchCount(response *nats.Msg) int {
	if _, afterKey, ok := bytes.Cut(response.Data, fastBatchCountKey); ok {
		// The count is the last field of the PubAck.
		if count, err := strconv.Atoi(string(bytes.TrimSuffix(afterKey, []byte("}")))); err == nil && count > 0 {
			return count
		}
	}
	// The response is an error. Its subject has the position of the rejected message.
	_, suffix, _ := strings.Cut(response.Subject, fastBatchOptions)
	positionText, _, _ := strings.Cut(suffix, ".")
	position, _ := strconv.Atoi(positionText) // Any other subject counts as the first position.
	return max(position-1, 0)
}

// endsFastBatch reports whether m confirms the last message of a fast batch. No further response can follow it.
func endsFastBatch(m *nats.Msg) bool {
	return strings.HasSuffix(m.Subject, fastBatchCommit) && bytes.HasPrefix(m.Data, pubAckPrefix)
}

// isFastBatchReport reports whether m is a progress report of a fast batch rather than its final response.
func isFastBatchReport(m *nats.Msg) bool {
	return bytes.HasPrefix(m.Data, fastBatchReportPrefix) && strings.Contains(m.Subject, fastBatchOptions)
}
