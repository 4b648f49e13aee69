package interop_test

import (
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/go-stomp/stomp/v3"

	"github.com/natstomp/natstomp/test/fixture/poll"
)

// stompVersions lists the STOMP versions under test.
var stompVersions = []string{"1.0", "1.1", "1.2"}

func goConnectScenario(r *goStompRunner) error {
	for _, v := range r.ConnectVariants {
		var opts []func(*stomp.Conn) error
		if v.Command == "STOMP" {
			opts = append(opts, stomp.ConnOpt.UseStomp)
		}
		if v.Login != "" {
			opts = append(opts, stomp.ConnOpt.Login(v.Login, v.Passcode))
		}
		if v.VirtualHost != "" {
			opts = append(opts, stomp.ConnOpt.Host(v.VirtualHost))
		}
		c, err := r.dialVersion(v.Name, v.Version, opts...)
		if err != nil {
			return err
		}
		r.reportEvent("negotiated", v.Name, c.Version().String())
		if err := c.close(); err != nil {
			return err
		}
	}
	return nil
}

func goFanOutScenario(r *goStompRunner) error {
	var subs []*goStompSubscription
	for _, v := range stompVersions {
		c, err := r.dialVersion("sub-"+v, v)
		if err != nil {
			return err
		}
		sub, err := c.subscribe(r.topic, "auto")
		if err != nil {
			return err
		}
		subs = append(subs, sub)
	}
	publisher, err := r.dial("publisher")
	if err != nil {
		return err
	}
	for n := range r.MessageCount - 1 {
		if err := publisher.send(r.topic, strconv.Itoa(n)); err != nil {
			return err
		}
	}
	if err := publisher.sendWithReceipt(r.topic, strconv.Itoa(r.MessageCount-1)); err != nil {
		return err
	}
	for _, sub := range subs {
		if _, err := sub.receive(r.MessageCount); err != nil {
			return err
		}
		if err := sub.conn.close(); err != nil {
			return err
		}
	}
	return publisher.close()
}

// goReceiptsScenario requests a receipt wherever go-stomp supports it. It reports an "asked" event before each step and
// a "receipt" event after the step.
func goReceiptsScenario(r *goStompRunner) error {
	c, err := r.dial("client")
	if err != nil {
		return err
	}
	queueSub, err := c.subscribe(r.queue, "client")
	if err != nil {
		return err
	}
	topicSub, err := c.subscribe(r.topic, "auto")
	if err != nil {
		return err
	}
	txToCommit, txToAbort := new(stomp.Transaction), new(stomp.Transaction)
	steps := []struct {
		label string
		run   func() error
	}{
		{"send", func() error { return c.sendWithReceipt(r.queue, "stored") }},
		{"send", func() error { return c.sendWithReceipt(r.topic, "published") }},
		{"begin", func() error { txToCommit = c.Begin(); return nil }},
		{"send", func() error {
			return txToCommit.Send(r.queue, "", []byte("in a transaction"), stomp.SendOpt.Receipt)
		}},
		{"commit", func() error { return txToCommit.CommitWithReceipt() }},
		{"begin", func() error { txToAbort = c.Begin(); return nil }},
		{"abort", func() error { return txToAbort.AbortWithReceipt() }},
		{"receive", func() error { return queueSub.receiveAndAck(2) }},
		{"receive", func() error { _, err := topicSub.receive(1); return err }},
		{"unsubscribe", topicSub.unsubscribe},
		{"disconnect", func() error { return c.close() }},
	}
	for i, step := range steps {
		label := fmt.Sprintf("%s-%d", step.label, i)
		r.reportEvent("asked", "client", label)
		if err := step.run(); err != nil {
			return fmt.Errorf("%s: %w", label, err)
		}
		r.session.add(scenarioEvent{
			Kind: "receipt", ConnName: "client", ElapsedMS: r.elapsedMS(), Headers: map[string]string{"receipt-id": label},
		})
	}
	return nil
}

func goPublishAfterSubscribeScenario(r *goStompRunner) error {
	publisher, err := r.dial("publisher")
	if err != nil {
		return err
	}
	subscriber, err := r.dial("subscriber")
	if err != nil {
		return err
	}
	for n := range r.MessageCount {
		destination := fmt.Sprintf("%s/%d", r.topic, n)
		sub, err := subscriber.subscribe(destination, "auto")
		if err != nil {
			return err
		}
		if err := publisher.send(destination, strconv.Itoa(n)); err != nil {
			return err
		}
		if _, err := sub.nextMessage(); err != nil {
			return err
		}
	}
	return errors.Join(subscriber.close(), publisher.close())
}

func goBodiesScenario(r *goStompRunner) error {
	c, err := r.dial("client")
	if err != nil {
		return err
	}
	for _, destination := range []string{r.topic, r.queue} {
		sub, err := c.subscribe(destination, "auto")
		if err != nil {
			return err
		}
		for _, body := range r.Bodies {
			if err := c.Send(destination, "application/octet-stream", body, stomp.SendOpt.Receipt); err != nil {
				return err
			}
			if _, err := sub.nextMessage(); err != nil {
				return err
			}
		}
	}
	return c.close()
}

func goHeadersScenario(r *goStompRunner) error {
	var subs []*goStompSubscription
	for _, v := range stompVersions {
		c, err := r.dialVersion("sub-"+v, v)
		if err != nil {
			return err
		}
		sub, err := c.subscribe(r.topic, "auto")
		if err != nil {
			return err
		}
		subs = append(subs, sub)
	}
	publisher, err := r.dial("publisher")
	if err != nil {
		return err
	}
	if err := publisher.sendWithReceipt(r.topic, "odd", r.Headers...); err != nil {
		return err
	}
	for _, sub := range subs {
		if _, err := sub.nextMessage(); err != nil {
			return err
		}
		if err := sub.conn.close(); err != nil {
			return err
		}
	}
	for _, body := range []string{"odd", "again"} {
		if err := publisher.sendWithReceipt(r.queue, body, r.Headers...); err != nil {
			return err
		}
	}
	consumer, err := r.dialVersion("consumer", "1.2")
	if err != nil {
		return err
	}
	sub, err := consumer.subscribe(r.queue, "auto")
	if err != nil {
		return err
	}
	if _, err := sub.receive(2); err != nil {
		return err
	}
	return errors.Join(consumer.close(), publisher.close())
}

func goHeartBeatScenario(r *goStompRunner) error {
	c, err := r.dial("client",
		stomp.ConnOpt.HeartBeat(time.Duration(r.HeartBeatMS)*time.Millisecond, time.Duration(r.HeartBeatMS)*time.Millisecond),
		// The option HeartBeatError sets a tolerance. With it, go-stomp sends its own heart-beats 300 ms early, and
		// allows the server's heart-beats to be 300 ms late.
		stomp.ConnOpt.HeartBeatError(300*time.Millisecond))
	if err != nil {
		return err
	}
	sub, err := c.subscribe(r.topic, "auto")
	if err != nil {
		return err
	}
	bytesReadBefore, bytesWrittenBefore := c.socket.bytesRead.Load(), c.socket.bytesWritten.Load()
	select {
	case <-sub.messages:
		return errors.New("the connection ended while idle")
	case <-time.After(time.Duration(r.IdleMS) * time.Millisecond):
	}
	// A heart-beat is a single line feed, so the byte counts of the idle period equal the numbers of heart-beats.
	r.session.add(scenarioEvent{Kind: "idled", ConnName: "client", ElapsedMS: r.elapsedMS(), Headers: map[string]string{
		"in": fmt.Sprint(c.socket.bytesRead.Load() - bytesReadBefore), "out": fmt.Sprint(c.socket.bytesWritten.Load() - bytesWrittenBefore),
	}})
	if err := c.sendWithReceipt(r.topic, "still here"); err != nil {
		return err
	}
	if _, err := sub.nextMessage(); err != nil {
		return err
	}
	return c.close()
}

func goErrorsScenario(r *goStompRunner) error {
	for _, f := range r.InvalidActions {
		c, err := r.dial(f.Name)
		if err != nil {
			return err
		}
		if err := goTriggerError(r, c, f); err != nil {
			return fmt.Errorf("%s: %w", f.Name, err)
		}
		// go-stomp has already closed the connection by the time it reports the ERROR.
		r.reportEvent("disconnected", f.Name, "")
	}
	return nil
}

// goTriggerError performs an invalid action and reports the resulting ERROR frame.
func goTriggerError(r *goStompRunner, c *goStompConn, action invalidAction) error {
	switch action.Operation {
	case "send":
		err := c.sendWithReceipt(action.Destination, "x")
		if err == nil {
			return fmt.Errorf("sending to %s: got a receipt, want an ERROR", action.Destination)
		}
		var stompErr stomp.Error
		if !errors.As(err, &stompErr) || stompErr.Frame == nil {
			return fmt.Errorf("sending to %s: want an ERROR, got %w", action.Destination, err)
		}
		r.reportFrame("error", action.Name, stompErr.Frame.Header, stompErr.Frame.Body)
		return nil
	case "subscribe":
		sub, err := c.subscribeAsync(action.Destination, "auto")
		if err != nil {
			return err
		}
		return sub.waitUntilClosed()
	case "ack twice":
		sub, err := c.subscribe(r.queue, "client")
		if err != nil {
			return err
		}
		if err := c.sendWithReceipt(r.queue, "x"); err != nil {
			return err
		}
		m, err := sub.nextMessage()
		if err != nil {
			return err
		}
		if err := errors.Join(c.Ack(m), c.Ack(m)); err != nil {
			return err
		}
		return sub.waitUntilClosed()
	}
	return fmt.Errorf("no such verb: %q", action.Operation)
}

// unsubscribe sends UNSUBSCRIBE and waits for the receipt. When the receipt arrives, go-stomp closes the subscription's
// channel. go-stomp's Unsubscribe method can miss that event and wrongly report a timeout. unsubscribe therefore
// ignores the timeout and waits for the channel to close.
func (s *goStompSubscription) unsubscribe() error {
	err := s.Unsubscribe()
	if err != nil && !errors.Is(err, &stomp.ErrUnsubscribeReceiptTimeout) {
		return err
	}
	return s.waitUntilClosed()
}

// waitUntilClosed discards messages until the subscription is closed.
func (s *goStompSubscription) waitUntilClosed() error {
	timeout := time.NewTimer(poll.Timeout)
	defer timeout.Stop()
	for {
		select {
		case _, ok := <-s.messages:
			if !ok {
				return nil
			}
		case <-timeout.C:
			return errors.New("no ERROR came")
		}
	}
}
