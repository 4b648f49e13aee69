package stream

import (
	"bytes"
	"encoding/gob"
	"errors"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// handoverSubject receives a handover. One of the running nodes responds, with "true" if it accepts it.
	handoverSubject = "_natstomp.postponed"
	// handoverTimeout limits how long the postponed messages delay a shutdown. The rest are left to their fallback.
	handoverTimeout = 3 * time.Second
)

// handover passes postponed messages from a stopping node to another one. It is encoded with encoding/gob.
type handover struct {
	Consumer ConsumerKey
	Messages []postponement
}

// stopDueTimers makes the timers hand over their messages, and waits for them.
func (c *Client) stopDueTimers() {
	_ = c.dueTimers.handoverSub.Unsubscribe() // This fails only if there is no subscription.
	c.dueTimers.mu.Lock()
	close(c.dueTimers.stop)
	c.dueTimers.mu.Unlock()
	c.dueTimers.wg.Wait()
}

// handOver keeps the messages on time after this node has stopped. It sets JetStream's timer to their due times. If
// there are too many for that timer, it prefers to pass them to another node.
func (t *dueTimer) handOver() {
	b := t.client.cfg.Broker
	if !b.ControlConn.IsConnected() {
		return
	}
	ctx, cancel := t.client.WithTimeout(handoverTimeout)
	defer cancel()
	if t.refresh(ctx) != nil || t.info == nil {
		return
	}
	isRecreatedAtStart := !b.IsShared() && t.Consumer == DurableName // See Client.Retries.
	if isRecreatedAtStart || t.setFallbacks(ctx) != nil {
		return
	}
	prefersPeer := b.IsShared() && t.info.NumAckPending > maxReliablePending
	for chunk := range slices.Chunk(t.waiting, maxNacksInFlight) {
		isAccepted := false
		if prefersPeer {
			var data bytes.Buffer
			_ = gob.NewEncoder(&data).Encode(handover{t.ConsumerKey, chunk}) // A handover can always be encoded.
			response, err := b.ControlConn.RequestWithContext(ctx, handoverSubject, data.Bytes())
			if err != nil && !errors.Is(err, nats.ErrNoResponders) {
				return // The other node may have the messages.
			}
			isAccepted = err == nil && string(response.Data) == "true"
		}
		if !isAccepted && t.nack(ctx, chunk, t.finalDelay) != nil {
			return
		}
	}
}

// finalDelay returns the delay for JetStream's timer. A replica that loads a snapshot rounds the timer down to a whole
// second, and a retry has no header that would keep it from being early.
func (t *dueTimer) finalDelay(p postponement, now time.Time) time.Duration {
	if isReplicated := !ElectedAt(t.info).IsZero(); isReplicated && p.IsRetry {
		p.DueAt += int64(time.Second)
	}
	return p.exactDelay(now)
}

func (c *Client) acceptHandover(m *nats.Msg) {
	var h handover
	isAccepted := gob.NewDecoder(bytes.NewReader(m.Data)).Decode(&h) == nil && c.addToDueTimer(h.Consumer, h.Messages...)
	_ = m.Respond(strconv.AppendBool(nil, isAccepted)) // Without a response, the other node relies on the fallback.
}
