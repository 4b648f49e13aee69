package soak_test

import (
	"slices"
	"strconv"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// modelWorker is a client of TestModel.
type modelWorker struct {
	model                *queueModel
	name                 string
	conn                 *rig.Client // nil while disconnected
	ackMode              string
	unacked              []unackedMessage // in delivery order
	lastAckID            string           // ack ID of the latest message
	staleAckID           string           // ack ID from a subscription that has been closed
	lastFirstDeliverySeq uint64           // lastFirstDeliverySeq is the x-seq header of the latest message that was not a redelivery.
	writeBuf             []byte           // frames not yet written
}

// unackedMessage is a message that a worker has received and not yet acked or nacked.
type unackedMessage struct {
	*modelMessage
	ackID string
}

// subscribeAtRandom connects if necessary and subscribes with a random ack mode and prefetch.
func (w *modelWorker) subscribeAtRandom() {
	w.ackMode = []string{"auto", "client", "client-individual", "client-individual"}[w.model.rand.IntN(4)]
	w.subscribe("prefetch-count", strconv.Itoa(1+w.model.rand.IntN(60)))
}

func (w *modelWorker) subscribe(headerPairs ...string) {
	if w.conn == nil {
		w.conn = rig.Connect(w.model.t, w.model.srv.ListenerAddr("tcp"))
	}
	w.bufferAndCountFrame(rig.Subscribe("s", modelQueue, append(headerPairs, "ack", w.ackMode)...))
}

// bufferAndCountFrame buffers f and counts it as a step of the test.
func (w *modelWorker) bufferAndCountFrame(f stompclient.Frame) {
	w.model.sentFrameCount++
	w.bufferFrame(f)
}

// bufferFrame buffers f until the next call of readUntil.
func (w *modelWorker) bufferFrame(f stompclient.Frame) {
	w.writeBuf = append(w.writeBuf, f.Encode("1.2")...)
}

// flushAndWaitForServer waits until the server has handled all frames of the worker, and processes the messages that
// arrive meanwhile.
func (w *modelWorker) flushAndWaitForServer() {
	w.bufferFrame(rig.Frame("BEGIN", "transaction", "sync"))
	w.bufferFrame(rig.Frame("ABORT", "transaction", "sync", "receipt", "sync"))
	w.readUntil("RECEIPT")
}

// readUntil writes the buffered frames, and then processes messages until a frame with the given command arrives.
func (w *modelWorker) readUntil(command string) stompclient.Frame {
	w.conn.SendRaw(string(w.writeBuf))
	w.writeBuf = w.writeBuf[:0]
	for {
		f := w.conn.ReadAny()
		switch f.Command {
		case command:
			return f
		case "MESSAGE":
			w.checkDelivery(f)
		default:
			w.model.fatalf(f, nil, "%s wants %s", w.name, command)
		}
	}
}

// checkDelivery checks a MESSAGE against the model and updates the model.
func (w *modelWorker) checkDelivery(f stompclient.Frame) {
	m, msg := w.model, w.model.messages[string(f.Body)]
	if msg == nil {
		m.fatalf(f, msg, "it was never sent")
	}
	seq, err := strconv.ParseUint(f.Get("x-seq"), 10, 64)
	if err != nil {
		m.t.Fatal(err)
	}
	deliveryCount := uint64(1)
	if f.Get("redelivered") == "true" {
		if deliveryCount, err = strconv.ParseUint(f.Get("x-delivery-count"), 10, 64); err != nil {
			m.t.Fatal(err)
		}
	}
	if neverAckingWorker := m.neverAckingWorker; deliveryCount > msg.deliveryCount+1 && w != neverAckingWorker && neverAckingWorker.conn != nil {
		// The delivery count skipped a number. The missing delivery may have gone to neverAckingWorker, which never
		// acks, and timed out there. Let neverAckingWorker read its messages first, so that the model sees the
		// deliveries in order.
		neverAckingWorker.flushAndWaitForServer()
	}
	if msg.holdingWorker == m.neverAckingWorker {
		msg.recordTimeout()
	}
	switch {
	case msg.noRedeliveryReason != "":
		m.fatalf(f, msg, "%s gets it, but %s", w.name, msg.noRedeliveryReason)
	case msg.holdingWorker != nil:
		m.fatalf(f, msg, "%s gets it, but %s has it", w.name, msg.holdingWorker.name)
	case msg.isRejected || msg.minFailedDeliveries >= modelMaxDeliveries || msg.requeuesAfterConnLoss >= modelMaxReturns:
		m.fatalf(f, msg, "it should be a dead letter")
	case deliveryCount <= msg.deliveryCount:
		m.fatalf(f, msg, "delivery %d after delivery %d", deliveryCount, msg.deliveryCount)
	case msg.seq != 0 && msg.seq != seq:
		m.fatalf(f, msg, "its x-seq has changed")
	case deliveryCount == 1 && seq <= w.lastFirstDeliverySeq:
		m.fatalf(f, msg, "%s gets it out of order, after x-seq %d", w.name, w.lastFirstDeliverySeq)
	}
	if deliveryCount == 1 {
		w.lastFirstDeliverySeq = seq
	}
	msg.seq, msg.deliveryCount, msg.holdingWorker = seq, deliveryCount, w
	if w.ackMode == "auto" {
		m.markDone(msg, "it was delivered with ack:auto")
		return
	}
	w.lastAckID = f.Get("ack")
	w.unacked = append(w.unacked, unackedMessage{msg, w.lastAckID})
}

// actAtRandom performs a random series of operations.
func (w *modelWorker) actAtRandom() {
	r := w.model.rand
	for range r.IntN(40) {
		switch randomPercent := r.IntN(100); {
		case randomPercent < 30 && w.model.outstandingMessageCount < modelQueueDepth:
			msg := w.model.newMessage()
			w.bufferAndCountFrame(rig.Send(modelQueue, msg.body))
			w.model.recordSent(msg)
		case randomPercent < 35:
			w.runTransaction()
		case len(w.unacked) > 0:
			w.ackOrNackAtRandom("")
		}
	}
	// Some messages must be requeued after a lost connection often enough to reach queues.max_returns. The worker is
	// therefore more likely to leave if its oldest unacked message has already been requeued for that reason.
	wasRequeuedBefore := len(w.unacked) > 0 && w.unacked[0].requeuesAfterConnLoss > 0
	if r.IntN(10) == 0 || wasRequeuedBefore && r.IntN(2) == 0 {
		w.unsubscribeAtRandom()
		w.subscribeAtRandom()
	}
}

// runTransaction sends, acks and nacks at random in a transaction, and then commits or aborts it.
func (w *modelWorker) runTransaction() {
	r, unackedBefore := w.model.rand, slices.Clone(w.unacked)
	var modelUpdates []func()
	w.bufferAndCountFrame(rig.Frame("BEGIN", "transaction", "t"))
	for range r.IntN(6) {
		if len(w.unacked) > 0 && r.IntN(2) == 0 {
			modelUpdates = append(modelUpdates, w.ackOrNackAtRandom("t"))
			continue
		}
		msg := w.model.newMessage()
		w.bufferAndCountFrame(rig.Send(modelQueue, msg.body, "transaction", "t"))
		modelUpdates = append(modelUpdates, func() { w.model.recordSent(msg) })
	}
	switch r.IntN(5) {
	case 0:
		w.bufferAndCountFrame(rig.Frame("ABORT", "transaction", "t"))
		w.unacked = unackedBefore
		return
	case 1:
		w.bufferAndCountFrame(rig.Frame("COMMIT", "transaction", "t", "x-dedup-id", strconv.Itoa(w.model.sentFrameCount)))
	default:
		w.bufferAndCountFrame(rig.Frame("COMMIT", "transaction", "t"))
	}
	for _, effect := range modelUpdates {
		effect()
	}
}

// unsubscribeAtRandom closes the subscription in a random way, which may also close the connection.
func (w *modelWorker) unsubscribeAtRandom() {
	switch randomChoice := w.model.rand.IntN(5); {
	case randomChoice == 0:
		w.bufferAndCountFrame(rig.Frame("UNSUBSCRIBE", "id", "s", "receipt", "end"))
		w.readUntil("RECEIPT")
		w.recordRequeue()
		return
	case randomChoice == 1 && w.staleAckID != "":
		w.commitStaleAck()
		return
	case randomChoice > 2 && w.ackMode != "auto":
		w.flushAndWaitForServer()
		// The server blames a lost connection on the oldest unacked message, and counts it toward queues.max_returns.
		// The model must know which message that is, so drop the connection only if the worker has received an unacked
		// message.
		if len(w.unacked) > 0 {
			w.model.sentFrameCount++
			w.dropConnection()
			return
		}
	}
	w.disconnect()
}

func (w *modelWorker) disconnect() {
	w.bufferAndCountFrame(rig.Frame("DISCONNECT", "receipt", "end"))
	w.readUntil("RECEIPT")
	w.conn = nil
	w.recordRequeue()
}

// commitStaleAck commits a transaction that acks a message of an earlier subscription. The server must close the
// connection and apply no part of the transaction.
func (w *modelWorker) commitStaleAck() {
	w.bufferAndCountFrame(rig.Frame("BEGIN", "transaction", "late"))
	w.bufferAndCountFrame(rig.Send(modelQueue, w.model.newMessage().body, "transaction", "late"))
	if len(w.unacked) > 0 {
		w.bufferAndCountFrame(rig.Frame("ACK", "id", w.unacked[0].ackID, "transaction", "late"))
	}
	w.bufferAndCountFrame(rig.Frame("ACK", "id", w.staleAckID, "transaction", "late"))
	w.bufferAndCountFrame(rig.Frame("COMMIT", "transaction", "late"))
	w.readUntil("ERROR")
	w.dropConnection()
}

// dropConnection closes the connection without DISCONNECT. The server counts this as one lost connection for the
// worker's oldest unacked message. queues.max_returns limits that count.
func (w *modelWorker) dropConnection() {
	_ = w.conn.Close()
	w.conn = nil
	if len(w.unacked) > 0 {
		w.unacked[0].requeuesAfterConnLoss++
	}
	w.recordRequeue()
}

// recordRequeue records that the worker's unacked messages are back in the queue.
func (w *modelWorker) recordRequeue() {
	for _, msg := range w.unacked {
		if msg.holdingWorker != w {
			continue // This worker no longer holds the message, because its ack timeout has expired.
		}
		msg.holdingWorker = nil
		// The idle worker never acks, so the message's ack timeout may have expired just before this requeue. The
		// server would have counted that as a failed delivery.
		if w == w.model.neverAckingWorker {
			msg.maxFailedDeliveries, msg.lastFailureKind = msg.maxFailedDeliveries+1, "timeout"
		}
	}
	w.unacked, w.staleAckID = nil, w.lastAckID
}

// ackOrNackAtRandom calls sendAckOrNack with a random kind of ACK or NACK.
func (w *modelWorker) ackOrNackAtRandom(transaction string) (updateModel func()) {
	switch roll := w.model.rand.IntN(100); {
	case roll < 60:
		return w.sendAckOrNack("ACK", transaction)
	case roll < 80:
		return w.sendAckOrNack("NACK", transaction)
	case roll < 95:
		return w.sendAckOrNack("NACK", transaction, "x-delay", strconv.Itoa(w.model.rand.IntN(20)))
	}
	return w.sendAckOrNack("NACK", transaction, "requeue", "false")
}

// sendAckOrNack sends an ACK or NACK for a random unacked message. It returns a function, updateModel, that applies the
// effect to the model. If transaction is empty, sendAckOrNack calls updateModel itself. Otherwise the caller must call
// updateModel when it commits the transaction.
func (w *modelWorker) sendAckOrNack(command, transaction string, headerPairs ...string) (updateModel func()) {
	i := w.model.rand.IntN(len(w.unacked))
	f := rig.Frame(command, append([]string{"id", w.unacked[i].ackID}, headerPairs...)...)
	firstIndex := i
	if w.ackMode == "client" {
		firstIndex = 0
	}
	affectedMessages := slices.Clone(w.unacked[firstIndex : i+1])
	w.unacked = slices.Delete(w.unacked, firstIndex, i+1)
	updateModel = func() {
		for _, msg := range affectedMessages {
			switch {
			case command == "ACK":
				w.model.markDone(msg.modelMessage, "it is acknowledged")
				continue
			case slices.Contains(headerPairs, "requeue"):
				msg.isRejected = true
			default:
				msg.lastFailureKind = "nack"
				msg.minFailedDeliveries++
				msg.maxFailedDeliveries++
			}
			msg.holdingWorker = nil
		}
	}
	if transaction == "" {
		updateModel()
	} else {
		f.Headers = append(f.Headers, stompclient.Header{Name: "transaction", Value: transaction})
	}
	w.bufferAndCountFrame(f)
	return updateModel
}
