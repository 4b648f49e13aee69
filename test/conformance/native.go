package conformance

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"sort"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// natsConn returns the run's native NATS connection, and opens it on first use.
func (r *runner) natsConn() (*nats.Conn, error) {
	if r.nc == nil {
		nc, err := natstest.Open(r.env.Server.NATSURL, nats.NoReconnect())
		if err != nil {
			return nil, err
		}
		r.nc = nc
	}
	return r.nc, nil
}

func (r *runner) runNATSClientStep(st scriptStep) error {
	nc, err := r.natsConn()
	if err != nil {
		return err
	}
	// Some steps poll for a condition for up to poll.Timeout. The context must last longer, so that a failing step
	// reports the unmet condition instead of a context error.
	ctx, cancel := context.WithTimeout(context.Background(), 2*poll.Timeout)
	defer cancel()
	target := r.expand(st.argWords[0])
	switch st.verb {
	case "nats":
		return r.natsSubscribe(st)
	case "nats>":
		m, err := r.buildNATSMessage(st)
		if err != nil {
			return err
		}
		if err := nc.PublishMsg(m); err != nil {
			return err
		}
		return nc.Flush()
	case "nats<":
		sub, err := r.findSubscription(target)
		if err != nil {
			return err
		}
		m, err := sub.NextMsg(poll.Timeout)
		if err != nil {
			return fmt.Errorf("waiting for a NATS message: %w", err)
		}
		return r.matchNATS(st, headersWithReply(m), m.Data)
	case "nats<none":
		return r.expectNoNATSMessage(target)
	}
	js, err := jetstream.New(nc)
	if err != nil {
		return err
	}
	switch st.verb {
	case "js>":
		m, err := r.buildNATSMessage(st)
		if err != nil {
			return err
		}
		_, err = js.PublishMsg(ctx, m)
		return err
	case "js<":
		return r.pullFromQueue(ctx, js, target, st)
	default:
		return r.runJetStreamStep(ctx, js, st)
	}
}

func (r *runner) natsSubscribe(st scriptStep) error {
	if st.argWords[0] != "sub" {
		return fmt.Errorf("script: unknown step nats %s", st.argWords[0])
	}
	queueGroup := ""
	if len(st.argWords) > 3 {
		queueGroup = r.expand(st.argWords[3])
	}
	sub, err := r.nc.QueueSubscribeSync(r.expand(st.argWords[2]), queueGroup)
	if err != nil {
		return err
	}
	r.subs[r.expand(st.argWords[1])] = sub
	return r.nc.Flush()
}

func (r *runner) buildNATSMessage(st scriptStep) (*nats.Msg, error) {
	m := nats.NewMsg(r.expand(st.argWords[0]))
	m.Data = []byte(r.expand(st.body))
	for _, w := range st.argWords[1:] {
		if reply, ok := strings.CutPrefix(w, "@reply="); ok {
			m.Reply = r.expand(reply)
			continue
		}
		name, value, ok := strings.Cut(w, ":")
		if !ok {
			return nil, fmt.Errorf("script: %q is not a header", w)
		}
		m.Header[name] = append(m.Header[name], r.expand(value))
	}
	return m, nil
}

func (r *runner) findSubscription(name string) (*nats.Subscription, error) {
	sub := r.subs[name]
	if sub == nil {
		return nil, fmt.Errorf("script: no NATS subscription %s", name)
	}
	return sub, nil
}

// expectNoNATSMessage returns an error if a message is waiting on the named subscription. It flushes first, so that all
// messages that the server has already sent have arrived.
func (r *runner) expectNoNATSMessage(name string) error {
	sub, err := r.findSubscription(name)
	if err != nil {
		return err
	}
	if err := r.nc.Flush(); err != nil {
		return err
	}
	n, _, err := sub.Pending()
	if err == nil && n > 0 {
		m, _ := sub.NextMsg(poll.Timeout)
		err = fmt.Errorf("got %d NATS messages, the first on %s: %v %.300q", n, m.Subject, m.Header, m.Data)
	}
	return err
}

// replyPseudoHeader is the header name under which scripts match the reply subject of a NATS message.
const replyPseudoHeader = "@reply"

// headersWithReply returns a copy of m's headers, with its reply subject added as replyPseudoHeader.
func headersWithReply(m *nats.Msg) nats.Header {
	h := nats.Header{}
	for name, values := range m.Header {
		h[name] = values
	}
	if m.Reply != "" {
		h[replyPseudoHeader] = []string{m.Reply}
	}
	return h
}

func (r *runner) matchNATS(st scriptStep, h nats.Header, body []byte) error {
	got := message{body: body}
	for name, values := range h {
		for _, v := range values {
			got.headers = append(got.headers, stompclient.Header{Name: name, Value: v})
		}
	}
	sort.Slice(got.headers, func(i, j int) bool { return got.headers[i].Name < got.headers[j].Name })
	st.argWords = st.argWords[1:]
	captured, err := r.match(st, got)
	if err != nil {
		return fmt.Errorf("%w\n\tgot the NATS message %v %.300q", err, h, body)
	}
	for name, value := range captured {
		r.scriptVars[name] = value
	}
	return nil
}

// pullFromQueue pulls one message from the durable consumer that natstomp uses for a queue, matches it and acks it.
func (r *runner) pullFromQueue(ctx context.Context, js jetstream.JetStream, channel string, st scriptStep) error {
	return r.pullFromConsumer(ctx, js, rig.QueueStream(channel), "stomp", st)
}

// checkQueueDeleted returns an error if the queue's stream exists.
func checkQueueDeleted(ctx context.Context, js jetstream.JetStream, channel string) error {
	_, err := js.Stream(ctx, rig.QueueStream(channel))
	switch {
	case errors.Is(err, jetstream.ErrStreamNotFound):
		return nil
	case err == nil:
		return errors.New("the queue's stream still exists")
	}
	return err
}

// checkPendingPullRequests returns an error unless the queue's durable consumer has the given number of pending pull
// requests.
func checkPendingPullRequests(ctx context.Context, js jetstream.JetStream, channel, countText string) error {
	want, err := strconv.Atoi(countText)
	if err != nil {
		return err
	}
	c, err := js.Consumer(ctx, rig.QueueStream(channel), "stomp")
	if err != nil {
		return err
	}
	if got := c.CachedInfo().NumWaiting; got != want {
		return fmt.Errorf("pending pull requests: got %d, want %d", got, want)
	}
	return nil
}

// checkMessageCount returns an error unless the queue holds the given number of messages. A queue without a stream
// counts as empty.
func (r *runner) checkMessageCount(ctx context.Context, js jetstream.JetStream, channel, countText string) error {
	want, err := strconv.ParseUint(countText, 10, 64)
	if err != nil {
		return err
	}
	stream, err := js.Stream(ctx, rig.QueueStream(channel))
	if errors.Is(err, jetstream.ErrStreamNotFound) && want == 0 {
		return nil
	}
	if err != nil {
		return err
	}
	// A peek makes the server send the ack that it may hold back for a second. The result does not matter.
	peekURL := "http://" + r.env.Server.AdminAddr + "/api/v1/queues/" + url.PathEscape(channel) + "/messages?limit=1"
	if resp, err := testnet.HTTPClient().Get(peekURL); err == nil {
		_ = resp.Body.Close()
	}
	info, err := stream.Info(ctx, jetstream.WithSubjectFilter("_natstomp.once.>"))
	if err != nil {
		return err
	}
	// The queue's stream also holds internal records, which mark transactions as applied and can stay for a minute.
	// Count these records, so that they can be subtracted from the number of messages.
	txRecordCount := uint64(len(info.State.Subjects))
	if got := info.State.Msgs - txRecordCount; got != want {
		return fmt.Errorf("messages in the stream: got %d, want %d%s", got, want, describeStream(ctx, stream, info))
	}
	return nil
}

// describeStream describes the stream's first message and the state of its consumers, for use in a failure message.
func describeStream(ctx context.Context, stream jetstream.Stream, info *jetstream.StreamInfo) string {
	m, err := stream.GetMsg(ctx, info.State.FirstSeq)
	if err != nil {
		return fmt.Sprintf("; reading the first message: %v", err)
	}
	text := fmt.Sprintf("; first message (sequences %d to %d): %s %v %.100q", m.Sequence, info.State.LastSeq, m.Subject, m.Header, m.Data)
	consumers := stream.ListConsumers(ctx)
	for c := range consumers.Info() {
		text += fmt.Sprintf("; %s delivered %d of %d, acked %d, unacked %d, redelivered %d, pending %d", c.Name,
			c.Delivered.Stream, c.Delivered.Consumer, c.AckFloor.Stream, c.NumAckPending, c.NumRedelivered, c.NumPending)
	}
	return text
}
