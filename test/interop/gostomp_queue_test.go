package interop_test

import (
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/go-stomp/stomp/v3"

	"github.com/natstomp/natstomp/test/fixture/poll"
)

// dialAndSubscribe opens a new connection and subscribes to the destination.
func (r *goStompRunner) dialAndSubscribe(connName, destination, ackMode string, headers ...headerPair) (*goStompSubscription, error) {
	c, err := r.dial(connName)
	if err != nil {
		return nil, err
	}
	return c.subscribe(destination, ackMode, headers...)
}

// ackAndDisconnect receives and acks count messages, then disconnects.
func (s *goStompSubscription) ackAndDisconnect(count int) error {
	if err := s.receiveAndAck(count); err != nil {
		return err
	}
	return s.conn.close()
}

func goAckModesScenario(r *goStompRunner) error {
	producer, err := r.dial("producer")
	if err != nil {
		return err
	}
	for _, mode := range r.AckModes {
		destination := r.queue + "/" + mode
		for n := range 10 {
			if err := producer.sendWithReceipt(destination, strconv.Itoa(n)); err != nil {
				return err
			}
		}
		firstSub, err := r.dialAndSubscribe("first:"+mode, destination, mode)
		if err != nil {
			return err
		}
		got, err := firstSub.receive(10)
		if err != nil {
			return err
		}
		requeuedCount := 0
		switch mode {
		case "client":
			err, requeuedCount = firstSub.conn.Ack(got[4]), 5
		case "client-individual":
			for n := 1; n < 10; n += 2 {
				err = errors.Join(err, firstSub.conn.Ack(got[n]))
			}
			requeuedCount = 5
		}
		if err := errors.Join(err, firstSub.conn.close()); err != nil {
			return err
		}
		secondSub, err := r.dialAndSubscribe("second:"+mode, destination, "client")
		if err != nil {
			return err
		}
		if err := secondSub.receiveAndAck(requeuedCount); err != nil {
			return err
		}
		if err := producer.sendWithReceipt(destination, "end"); err != nil {
			return err
		}
		if err := secondSub.ackAndDisconnect(1); err != nil {
			return err
		}
	}
	return producer.close()
}

func goCompetingConsumersScenario(r *goStompRunner) error {
	var wg sync.WaitGroup
	defer func() {
		r.closeAll() // Closing the sockets stops the consumer goroutines.
		wg.Wait()
	}()
	ackResults := make(chan error, 4*r.MessageCount)
	var consumers []*goStompConn
	for n := range r.ConsumerCount {
		sub, err := r.dialAndSubscribe(fmt.Sprintf("consumer-%d", n), r.queue, "client-individual", headerPair{"prefetch-count", "5"})
		if err != nil {
			return err
		}
		consumers = append(consumers, sub.conn)
		wg.Go(func() {
			for m := range sub.messages {
				ackResults <- sub.conn.Ack(m)
			}
		})
	}
	producer, err := r.dial("producer")
	if err != nil {
		return err
	}
	for n := range r.MessageCount {
		if err := producer.send(r.queue, strconv.Itoa(n)); err != nil {
			return err
		}
	}
	for n := range r.MessageCount {
		select {
		case err = <-ackResults:
		case <-time.After(poll.Timeout):
			err = errors.New("no further message")
		}
		if err != nil {
			return fmt.Errorf("after %d messages: %w", n, err)
		}
	}
	for _, c := range append(consumers, producer) {
		if err := c.close(); err != nil {
			return err
		}
	}
	return nil
}

func goNackScenario(r *goStompRunner) error {
	producer, err := r.dial("producer")
	if err != nil {
		return err
	}
	if err := goRunIndividualNack(r, producer); err != nil {
		return err
	}
	destination := r.queue + "/cumulative"
	for _, body := range []string{"c", "d", "e"} {
		if err := producer.sendWithReceipt(destination, body); err != nil {
			return err
		}
	}
	sub, err := r.dialAndSubscribe("cumulative", destination, "client")
	if err != nil {
		return err
	}
	got, err := sub.receive(3)
	if err != nil {
		return err
	}
	if err := sub.conn.Nack(got[2]); err != nil {
		return err
	}
	if got, err = sub.receive(3); err != nil {
		return err
	}
	if err := errors.Join(sub.conn.Ack(got[2]), sub.conn.close()); err != nil {
		return err
	}
	for _, name := range []string{"individual", "cumulative"} {
		if err := producer.sendWithReceipt(r.queue+"/"+name, "end"); err != nil {
			return err
		}
		remainingMessagesSub, err := r.dialAndSubscribe("after:"+name, r.queue+"/"+name, "client")
		if err != nil {
			return err
		}
		if err := remainingMessagesSub.ackAndDisconnect(1); err != nil {
			return err
		}
	}
	return producer.close()
}

// goRunIndividualNack receives two messages, nacks the first twice and acks the second.
func goRunIndividualNack(r *goStompRunner, producer *goStompConn) error {
	destination := r.queue + "/individual"
	if err := errors.Join(producer.sendWithReceipt(destination, "a"), producer.sendWithReceipt(destination, "b")); err != nil {
		return err
	}
	sub, err := r.dialAndSubscribe("consumer", destination, "client-individual")
	if err != nil {
		return err
	}
	got, err := sub.receive(2)
	if err != nil {
		return err
	}
	messageToNack := got[0]
	for i := range 2 {
		r.reportEvent("nack", "consumer", "")
		if err := sub.conn.Nack(messageToNack); err != nil {
			return err
		}
		if i == 0 {
			if err := sub.conn.Ack(got[1]); err != nil {
				return err
			}
		}
		if messageToNack, err = sub.nextMessage(); err != nil {
			return err
		}
	}
	return errors.Join(sub.conn.Ack(messageToNack), sub.conn.close())
}

func goReconnectScenario(r *goStompRunner) error {
	producer, err := r.dial("producer")
	if err != nil {
		return err
	}
	for n := range 10 {
		if err := producer.sendWithReceipt(r.queue, strconv.Itoa(n)); err != nil {
			return err
		}
	}
	firstSub, err := r.dialAndSubscribe("first", r.queue, "client-individual")
	if err != nil {
		return err
	}
	got, err := firstSub.receive(10)
	if err != nil {
		return err
	}
	for _, m := range got[:3] {
		if err := firstSub.conn.Ack(m); err != nil {
			return err
		}
	}
	// go-stomp cannot request a receipt for an ACK. The receipt of a later frame proves that the ACKs were processed.
	if err := firstSub.conn.sendWithReceipt(r.topic, "after the ACKs"); err != nil {
		return err
	}
	secondSub, err := r.dialAndSubscribe("second", r.queue, "client-individual")
	if err != nil {
		return err
	}
	r.reportEvent("dropped", "first", "")
	if err := firstSub.conn.closeWithTCPReset(); err != nil {
		return err
	}
	if err := secondSub.receiveAndAck(7); err != nil {
		return err
	}
	if err := producer.sendWithReceipt(r.queue, "end"); err != nil {
		return err
	}
	return errors.Join(secondSub.ackAndDisconnect(1), producer.close())
}

func goTransactionsScenario(r *goStompRunner) error {
	conns := make(map[string]*goStompConn)
	for _, connName := range []string{"producer", "other", "consumer"} {
		c, err := r.dial(connName)
		if err != nil {
			return err
		}
		conns[connName] = c
	}
	producer, otherProducer, consumer := conns["producer"], conns["other"], conns["consumer"]
	for _, destination := range []string{r.queue + "/queue", r.topic + "/topic"} {
		if err := goCommitAndAbort(destination, producer, otherProducer, consumer); err != nil {
			return fmt.Errorf("%s: %w", destination, err)
		}
	}
	if err := goRunTransactedAcks(r, producer); err != nil {
		return err
	}
	return errors.Join(producer.close(), otherProducer.close(), consumer.close())
}

// goCommitAndAbort sends three messages in each of two transactions, then aborts one transaction and commits the other.
func goCommitAndAbort(destination string, producer, otherProducer, consumer *goStompConn) error {
	sub, err := consumer.subscribe(destination, "auto")
	if err != nil {
		return err
	}
	beginAndSend := func(c *goStompConn, bodyPrefix string) (*stomp.Transaction, error) {
		tx, err := c.BeginWithError()
		if err != nil {
			return nil, err
		}
		for n := range 3 {
			body := fmt.Appendf(nil, "%s-%d", bodyPrefix, n)
			if err := tx.Send(destination, "", body, stomp.SendOpt.Receipt); err != nil {
				return nil, err
			}
		}
		return tx, nil
	}
	txToCommit, err := beginAndSend(producer, "commit")
	if err != nil {
		return err
	}
	txToAbort, err := beginAndSend(otherProducer, "abort")
	if err != nil {
		return err
	}
	if err := otherProducer.sendWithReceipt(destination, "before"); err != nil {
		return err
	}
	if _, err := sub.nextMessage(); err != nil {
		return err
	}
	if err := errors.Join(txToAbort.AbortWithReceipt(), txToCommit.CommitWithReceipt()); err != nil {
		return err
	}
	if _, err := sub.receive(3); err != nil {
		return err
	}
	if err := producer.sendWithReceipt(destination, "end"); err != nil {
		return err
	}
	_, err = sub.nextMessage()
	return err
}

// goRunTransactedAcks acks one message in an aborted transaction and another in a committed transaction.
func goRunTransactedAcks(r *goStompRunner, producer *goStompConn) error {
	destination := r.queue + "/acks"
	if err := errors.Join(producer.sendWithReceipt(destination, "kept"), producer.sendWithReceipt(destination, "taken")); err != nil {
		return err
	}
	mode := "client-individual"
	if r.Version == "1.0" {
		mode = "client"
	}
	firstSub, err := r.dialAndSubscribe("first", destination, mode)
	if err != nil {
		return err
	}
	got, err := firstSub.receive(2)
	if err != nil {
		return err
	}
	txToAbort := firstSub.conn.Begin()
	if err := errors.Join(txToAbort.Ack(got[0]), txToAbort.AbortWithReceipt()); err != nil {
		return err
	}
	if r.Version != "1.0" { // Skip this step on STOMP 1.0, where acking the second message would also ack the first.
		txToCommit := firstSub.conn.Begin()
		if err := errors.Join(txToCommit.Ack(got[1]), txToCommit.CommitWithReceipt()); err != nil {
			return err
		}
	}
	if err := firstSub.conn.close(); err != nil {
		return err
	}
	secondSub, err := r.dialAndSubscribe("second", destination, "client")
	if err != nil {
		return err
	}
	if err := secondSub.receiveAndAck(r.UnackedCount); err != nil {
		return err
	}
	if err := producer.sendWithReceipt(destination, "end"); err != nil {
		return err
	}
	return secondSub.ackAndDisconnect(1)
}

func goPublishScenario(r *goStompRunner) error {
	c, err := r.dial("publisher")
	if err != nil {
		return err
	}
	for _, m := range r.Messages {
		if err := c.sendWithReceipt(r.Destination, string(m.Body), m.Headers...); err != nil {
			return err
		}
	}
	return c.close()
}

func goConsumeScenario(r *goStompRunner) error {
	sub, err := r.dialAndSubscribe("consumer", r.Destination, r.AckMode, r.Headers...)
	if err != nil {
		return err
	}
	r.reportEvent("ready", "consumer", "")
	for range r.MessageCount {
		m, err := sub.nextMessage()
		if err != nil {
			return err
		}
		if err := sub.conn.Ack(m); err != nil { // Ack is a no-op with ack:auto.
			return err
		}
	}
	return sub.conn.close()
}
