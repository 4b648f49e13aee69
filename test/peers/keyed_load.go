package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// maxSendsInFlight is the number of messages of a keyedLoad that may wait for their receipts at once.
const maxSendsInFlight = 100

// keyedLoad is a workload on a persistent queue in which every message has a key. The broker must deliver all messages
// with the same key to the same receiver, in order.
//
// The keys are random numbers below keyCount. If the messages used the keys in turn, a broker that ignores them and
// delivers round-robin would pass.
type keyedLoad struct {
	keyHeader     string
	keyCount      int
	receiverCount int
	hasSelectors  bool // Receiver i has a selector for key i.
}

var (
	selectorLoad = keyedLoad{keyHeader: "recipient", keyCount: 100, receiverCount: 100, hasSelectors: true}
	groupLoad    = keyedLoad{keyHeader: "JMSXGroupID", keyCount: 1000, receiverCount: 10}
)

// run is a [runFunc] that uses a new queue. It fails if a message is missing, out of order or with the wrong receiver.
func (l keyedLoad) run(ctx context.Context, b runningBroker, duration time.Duration) (float64, error) {
	if !b.hasSelectorsAndGroups {
		return 0, errors.ErrUnsupported
	}
	queue := fmt.Sprintf("/queue/bench-%x", time.Now().UnixNano())
	conns, err := l.connectClients(b, queue)
	if err != nil {
		return 0, errors.Join(err, closeAll(conns))
	}
	sender, receivers := conns[0], conns[1:]
	checker := newDeliveryChecker(l)
	// The first cause wins: errFinished, or the error that ends the run early.
	ctx, stop := context.WithCancelCause(ctx)
	errFinished := errors.New("finished")
	var clients sync.WaitGroup
	for i, conn := range receivers {
		clients.Go(func() { stop(receiveAndAck(conn, i, checker)) })
	}
	var rate float64
	clients.Go(func() {
		start := time.Now()
		sentCount, err := l.send(sender, queue, duration)
		if err == nil {
			err = checker.waitForCount(ctx, sentCount)
		}
		rate = float64(sentCount) / time.Since(start).Seconds()
		stop(cmp.Or(err, errFinished))
	})
	<-ctx.Done()
	err = closeAll(conns)
	clients.Wait()
	if cause := context.Cause(ctx); !errors.Is(cause, errFinished) {
		return 0, cause
	}
	return rate, err
}

// connectClients returns the connection of the sender, followed by those of the subscribed receivers. The caller must
// close them, also after an error.
func (l keyedLoad) connectClients(b runningBroker, queue string) ([]*stompclient.Conn, error) {
	var conns []*stompclient.Conn
	for range 1 + l.receiverCount {
		conn, _, err := connect(b)
		if err != nil {
			return conns, err
		}
		conns = append(conns, conn)
	}
	for i, conn := range conns[1:] {
		headers := []string{"id", "0", "destination", queue, "ack", "client-individual"}
		if l.hasSelectors {
			headers = append(headers, "selector", fmt.Sprintf("%s = 'key%d'", l.keyHeader, i))
		}
		if err := conn.Confirm(stompclient.New("SUBSCRIBE", headers...), responseTimeout); err != nil {
			return conns, err
		}
	}
	return conns, nil
}

func closeAll(conns []*stompclient.Conn) error {
	var errs []error
	for _, conn := range conns {
		errs = append(errs, conn.Close())
	}
	return errors.Join(errs...)
}

// send sends messages for the given time, waits for their receipts, and returns the number of messages. Like "natstomp
// bench", it sends as many messages in one write as the receipts so far allow.
func (l keyedLoad) send(conn *stompclient.Conn, queue string, duration time.Duration) (int, error) {
	body := strings.Repeat("x", bodySize)
	var frames []byte
	sentPerKey := make([]int, l.keyCount)
	sentCount, confirmedCount := 0, 0
	for start := time.Now(); ; confirmedCount++ {
		if (conn.Buffered() == 0 || confirmedCount == sentCount) && time.Since(start) < duration {
			for frames = frames[:0]; sentCount-confirmedCount < maxSendsInFlight; sentCount++ {
				key := rand.IntN(l.keyCount) //nolint:gosec // A load needs no secure randomness.
				// The receivers read the key from a second header, because ActiveMQ omits JMSXGroupID from a MESSAGE.
				frames = fmt.Appendf(frames, "SEND\ndestination:%s\n%s:key%d\nkey:%[3]d\nposition:%d\n", queue, l.keyHeader, key, sentPerKey[key])
				frames = fmt.Appendf(frames, "persistent:true\nreceipt:%d\ncontent-length:%d\n\n%s\x00", sentCount, len(body), body)
				sentPerKey[key]++
			}
			if err := conn.Write(frames); err != nil {
				return 0, err
			}
		}
		if confirmedCount == sentCount {
			return sentCount, nil
		}
		if _, err := conn.Expect("RECEIPT", responseTimeout); err != nil {
			return 0, err
		}
	}
}

// receiveAndAck acks and checks messages until a check fails or the connection is closed.
func receiveAndAck(conn *stompclient.Conn, receiver int, checker *deliveryChecker) error {
	var acks []byte
	for {
		// A receiver may be idle for the whole run. The sender's side detects missing messages.
		message, err := conn.Expect("MESSAGE", 24*time.Hour)
		if err != nil {
			return err
		}
		key, keyErr := strconv.Atoi(message.Get("key"))
		position, positionErr := strconv.Atoi(message.Get("position"))
		if err := errors.Join(keyErr, positionErr); err != nil {
			return fmt.Errorf("%s: %w", message, err)
		}
		if acks = append(acks, stompclient.New("ACK", "id", message.Get("ack")).Encode(conn.Version())...); conn.Buffered() == 0 {
			acks, err = acks[:0], conn.Write(acks)
		}
		if err := errors.Join(err, checker.record(receiver, key, position)); err != nil {
			return err
		}
	}
}

// deliveryChecker checks and counts the deliveries of one run of a keyedLoad. It is safe for concurrent use.
type deliveryChecker struct {
	load keyedLoad

	mu            sync.Mutex
	keys          []keyState
	receivedCount int
}

// keyState records the deliveries of the messages with one key.
type keyState struct{ receiver, receivedCount int }

func newDeliveryChecker(load keyedLoad) *deliveryChecker {
	return &deliveryChecker{load: load, keys: make([]keyState, load.keyCount)}
}

// record counts the delivery of a message. position numbers the messages of each key from 0. record returns an error if
// the message is for another receiver, or if it is not the next message of its key.
func (c *deliveryChecker) record(receiver, key, position int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	state := &c.keys[key]
	if c.load.hasSelectors {
		state.receiver = key
	} else if state.receivedCount == 0 {
		state.receiver = receiver
	}
	if receiver != state.receiver {
		return fmt.Errorf("key %d went to receiver %d, want receiver %d", key, receiver, state.receiver)
	}
	if position != state.receivedCount {
		return fmt.Errorf("got message %d of key %d, want message %d", position, key, state.receivedCount)
	}
	state.receivedCount++
	c.receivedCount++
	return nil
}

// waitForCount waits until count messages have been delivered, for at most responseTimeout.
func (c *deliveryChecker) waitForCount(ctx context.Context, count int) error {
	return waitForMessages(ctx, func() int {
		c.mu.Lock()
		defer c.mu.Unlock()
		return count - c.receivedCount
	})
}

// waitForMessages waits until countMissing returns 0, for at most responseTimeout.
func waitForMessages(ctx context.Context, countMissing func() int) error {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	for {
		missingCount := countMissing()
		if missingCount == 0 {
			return nil
		}
		select {
		case <-time.After(time.Millisecond):
		case <-ctx.Done():
			return fmt.Errorf("%d messages did not arrive", missingCount)
		}
	}
}
