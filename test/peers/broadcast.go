package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/natstomp/natstomp/test/fixture/load"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

const (
	broadcastTopic = "/topic/broadcast"
	// broadcastCount is the number of measured messages. One more message is sent first, as a warm-up.
	broadcastCount = 5
	// broadcastDelay is the pause before each message, in which the broker finishes its work on the previous one.
	broadcastDelay = time.Second
	// maxConcurrentLogins is the number of subscribers that connect at the same time.
	maxConcurrentLogins = 100
)

// broadcastLoad sends single messages to a topic with many WebSocket subscribers.
type broadcastLoad struct{ subscriberCount int }

// measure returns the time in milliseconds from the SEND of each message until the last subscriber has received it. All
// messages use the same connections, because a broker may need a long time to set them up.
func (l broadcastLoad) measure(ctx context.Context, b runningBroker) (_ []float64, err error) {
	if b.webSocketURL == "" {
		return nil, errors.ErrUnsupported
	}
	var receivers sync.WaitGroup
	defer receivers.Wait()
	subscribers, err := l.connectSubscribers(ctx, b.webSocketURL)
	defer func() { err = errors.Join(err, closeAll(subscribers)) }()
	if err != nil {
		return nil, err
	}
	sender, _, err := connect(b)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, sender.Close()) }()
	// Each channel has room for all results of one message, so a receiver never blocks.
	var arrivals [1 + broadcastCount]chan error
	for number := range arrivals {
		arrivals[number] = make(chan error, len(subscribers))
	}
	for _, conn := range subscribers {
		receivers.Go(func() {
			for number, results := range arrivals {
				results <- expectBroadcast(conn, number)
			}
		})
	}
	var times []float64
	for number, results := range arrivals {
		time.Sleep(broadcastDelay)
		elapsed, err := l.timeBroadcast(ctx, sender, number, results)
		if err != nil {
			return nil, err
		}
		times = append(times, 1000*elapsed.Seconds())
	}
	return times[1:], nil
}

// connectSubscribers returns the subscribed connections. The caller must close them, also after an error.
func (l broadcastLoad) connectSubscribers(ctx context.Context, url string) ([]*stompclient.Conn, error) {
	conns := make([]*stompclient.Conn, l.subscriberCount)
	logins, ctx := errgroup.WithContext(ctx)
	logins.SetLimit(maxConcurrentLogins)
	for i := range conns {
		logins.Go(func() error {
			ctx, cancel := context.WithTimeout(ctx, responseTimeout)
			defer cancel()
			socket, err := load.DialWebSocket(ctx, url, nil)
			if err != nil {
				return err
			}
			conns[i] = stompclient.NewConn(socket)
			if _, err := logIn(conns[i]); err != nil {
				return err
			}
			return conns[i].Confirm(stompclient.New("SUBSCRIBE", "id", "0", "destination", broadcastTopic), responseTimeout)
		})
	}
	err := logins.Wait()
	return slices.DeleteFunc(conns, func(c *stompclient.Conn) bool { return c == nil }), err
}

// timeBroadcast sends the message with the given number, and waits for the result of each subscriber.
func (l broadcastLoad) timeBroadcast(ctx context.Context, sender *stompclient.Conn, number int, results <-chan error) (time.Duration, error) {
	message := stompclient.New("SEND", "destination", broadcastTopic, "number", strconv.Itoa(number))
	message.Body = []byte(strings.Repeat("x", bodySize))
	start := time.Now()
	if err := sender.Send(message); err != nil {
		return 0, err
	}
	for range l.subscriberCount {
		select {
		case err := <-results:
			if err != nil {
				return 0, err
			}
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
	return time.Since(start), nil
}

// expectBroadcast reads the next frame, which must be the message with the given number.
func expectBroadcast(conn *stompclient.Conn, number int) error {
	message, err := conn.Expect("MESSAGE", responseTimeout)
	if err == nil && message.Get("number") != strconv.Itoa(number) {
		err = fmt.Errorf("got %s, want message %d", message, number)
	}
	return err
}
