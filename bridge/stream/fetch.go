package stream

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
)

// FetchRequest asks a consumer for the messages that it has available now.
type FetchRequest struct {
	Stream, Consumer string `json:"-"`
	MaxMessages      int    `json:"batch"`
	// MaxBytes limits the total size of the messages. 0 means no limit.
	MaxBytes int `json:"max_bytes,omitempty"`
	// Wait is how long to wait for further messages. By default the request does not wait.
	Wait time.Duration `json:"expires,omitempty"`
}

// Fetch sends one pull request, and calls handle for each message until the request is complete or JetStream reports
// that no more messages are available. The Fetch methods of nats.go are not used, because they mistake a second of
// silence for the end of the messages.
func (c *Client) Fetch(ctx context.Context, req FetchRequest, handle func(*nats.Msg, message.DeliveryInfo)) error {
	conn, responses := c.cfg.Broker.ControlConn, make(chan *nats.Msg, req.MaxMessages+1)
	sub, err := conn.ChanSubscribe(conn.NewInbox(), responses)
	if err != nil {
		return err
	}
	defer sub.Unsubscribe() //nolint:errcheck // fails only if the connection is closed
	body, err := json.Marshal(struct {
		FetchRequest
		NoWait bool `json:"no_wait,omitempty"`
	}{req, req.Wait == 0})
	if err != nil {
		return err
	}
	if err := conn.PublishRequest(c.APIPrefix+"CONSUMER.MSG.NEXT."+req.Stream+"."+req.Consumer, sub.Subject, body); err != nil {
		return err
	}
	for messagesLeft, bytesLeft := req.MaxMessages, cmp.Or(req.MaxBytes, math.MaxInt); messagesLeft > 0 && bytesLeft > 0; {
		var m *nats.Msg
		select {
		case m = <-responses:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		if info, ok := message.ParseAckSubject(m.Reply); ok {
			messagesLeft, bytesLeft = messagesLeft-1, bytesLeft-m.Size()
			handle(m, info)
			continue
		}
		// A status ends the pull. In a cluster the status can overtake messages, so wait for every message that the
		// server has sent.
		status := m.Header.Get("Status")
		unsentCount, countErr := strconv.Atoi(m.Header.Get("Nats-Pending-Messages"))
		switch isComplete := status == "404" || status == "408" || status == "409" && req.MaxBytes > 0 && countErr == nil; {
		case message.IsNoResponders(m):
			return nats.ErrNoResponders
		case !isComplete:
			return fmt.Errorf("%w %s %s", errPullStatus, status, m.Header.Get("Description"))
		case countErr != nil:
			return nil
		}
		messagesLeft -= unsentCount
	}
	return nil
}

// errPullStatus means that JetStream has ended a pull for another reason than a lack of messages.
var errPullStatus = errors.New("JetStream returned status")
