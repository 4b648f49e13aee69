package bench_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector"
)

// userName is the identity of the clients.
const userName = "bench"

// stompClient speaks STOMP over the connections that it dials.
type stompClient dialFunc

// connect opens a connection that is closed together with p.
func (c stompClient) connect(p *pipeline, subscribeHeaders ...string) (net.Conn, error) {
	nc, err := dialSTOMPAs(userName, dialFunc(c), subscribeHeaders)
	if err == nil {
		p.onClose(func() { _ = nc.Close() })
	}
	return nc, err
}

// scanFrames reads from r until that fails, and calls afterRead with the number of frames in each read.
func scanFrames(r io.Reader, w *workload, onMessage func(commandAndHeaders []byte), afterRead func(messages, receipts int) error) error {
	scanner := &stompScanner{buf: make([]byte, readBufferSize+2*len(w.body)), onMessage: onMessage}
	for {
		messages, receipts, err := scanner.scan(r)
		if err == nil {
			err = afterRead(messages, receipts)
		}
		if err != nil {
			return err
		}
	}
}

// appendSend appends a SEND frame. headers holds header lines, each ending in LF.
func appendSend(dst, destination []byte, headers string, body []byte) []byte {
	dst = append(append(append(append(dst, "SEND\ndestination:"...), destination...), '\n'), headers...)
	dst = strconv.AppendInt(append(dst, "content-length:"...), int64(len(body)), 10)
	return append(append(append(dst, "\n\n"...), body...), 0)
}

func (c stompClient) startReceiver(p *pipeline, w *workload, i int, counter *messageCounter) error {
	headers := []string{"id", "0", "destination", w.expand(w.from, i)}
	for name, value := range w.headers(w.subscribeHeader, i) {
		headers = append(headers, name, value)
	}
	var responses []byte
	var respond func(commandAndHeaders []byte)
	switch {
	case w.has(isAcked):
		headers = append(headers, "ack", "client-individual")
		respond = func(h []byte) {
			responses = append(append(append(responses, "ACK\nid:"...), headerValue(h, "\nack:")...), "\n\n\x00"...)
		}
	case w.has(isRequest):
		respond = func(h []byte) { responses = appendSend(responses, headerValue(h, "\nreply-to:"), "", w.body) }
	case w.has(isReplayed): // The handshake could read the first messages, so it must not subscribe.
		responses = fmt.Appendf(nil, "SUBSCRIBE\nid:0\ndestination:%s\n%s\n\n\x00", w.expand(w.from, i), w.subscribeHeader)
		headers = nil
	}
	nc, err := c.connect(p, headers...)
	if err != nil {
		return err
	}
	afterRead := func(messages, _ int) (err error) {
		if len(responses) > 0 {
			_, err = nc.Write(responses)
			responses = responses[:0]
		}
		if counter != nil {
			counter.add(messages)
		}
		return err
	}
	err = afterRead(0, 0)
	p.startReader(func() error { return scanFrames(nc, w, respond, afterRead) })
	return err
}

func (c stompClient) startSender(p *pipeline, w *workload) error {
	var subscribeHeaders []string
	var header, begin, commit string
	messagesPerReceipt := 1
	switch {
	case w.has(isRequest):
		subscribeHeaders = []string{"id", "0", "destination", "/temp-queue/replies"}
		header = "reply-to:/temp-queue/replies\n"
	case w.has(isTransacted):
		header, begin, commit = "transaction:t\n", "BEGIN\ntransaction:t\n\n\x00", "COMMIT\ntransaction:t\nreceipt:1\n\n\x00"
		p.batchSize = min(p.batchSize, 10)
		messagesPerReceipt = p.batchSize
	case w.has(isConfirmed):
		header = "receipt:1\n"
	}
	nc, err := c.connect(p, subscribeHeaders...)
	if err != nil {
		return err
	}
	counter := newMessageCounter()
	if header != "" {
		counter = p.addCounter()
	}
	checkReply := func(commandAndHeaders []byte) {
		if reason := headerValue(commandAndHeaders, "\nx-error:"); reason != nil {
			p.fail(errors.New(string(reason)))
		}
	}
	p.startReader(func() error {
		return scanFrames(nc, w, checkReply, func(replies, receipts int) error {
			counter.add(replies + receipts*messagesPerReceipt)
			return nil
		})
	})
	if w.sendHeader != "" {
		header += w.sendHeader + "\n"
	}
	frames := make([][]byte, w.count)
	for i := range frames {
		frames[i] = appendSend(nil, []byte(w.expand(w.to, i)), w.expand(header, i), w.body)
	}
	var batch []byte
	p.send = func(n int) error {
		batch = append(batch[:0], begin...)
		for i := range n {
			batch = append(batch, frames[(int(p.sentCount)+i)%w.count]...)
		}
		batch = append(batch, commit...)
		_, err := nc.Write(batch)
		return err
	}
	return nil
}

// natsClient uses nats.go with this URL.
type natsClient string

// subjectOf converts a destination of a feature to its subject on the gateway.
func subjectOf(destination string) string {
	return strings.NewReplacer("/topic/", "", "/topic-store/", "stomp.store.", "/user/", "stomp.user."+userName+".",
		"/queue/", "stomp.queue.", "/query/", "stomp.query.", "/exchange/", "stomp.exchange.", "/", ".").Replace(destination)
}

func (c natsClient) startReceiver(p *pipeline, w *workload, i int, counter *messageCounter) error {
	nc, err := connectNATS(p, string(c), nats.UserInfo(userName, ""))
	if err != nil {
		return err
	}
	group := url.Values{}
	for name, value := range w.headers(w.subscribeHeader, i) {
		group.Set(name, value)
	}
	sub, err := nc.QueueSubscribe(subjectOf(w.expand(w.from, i)), group.Encode(), func(m *nats.Msg) {
		var err error
		switch {
		case w.has(isRequest):
			err = m.Respond(w.body)
		case w.has(isAcked):
			err = m.Ack()
			fallthrough
		default:
			counter.add(1)
		}
		if err != nil {
			p.fail(err)
		}
	})
	if err != nil {
		return err
	}
	return errors.Join(sub.SetPendingLimits(-1, -1), nc.FlushTimeout(waitTimeout))
}

func (c natsClient) startSender(p *pipeline, w *workload) error {
	nc, err := connectNATS(p, string(c), nats.UserInfo(userName, ""))
	if err != nil {
		return err
	}
	messages := make([]nats.Msg, w.count)
	for i := range messages {
		messages[i] = nats.Msg{Subject: subjectOf(w.expand(w.to, i)), Header: nats.Header{}, Data: w.body}
		for name, value := range w.headers(w.sendHeader, i) {
			messages[i].Header.Set(name, value)
		}
		if w.has(isConfirmed) && !strings.HasPrefix(w.to, "/queue/") {
			messages[i].Header.Set(jetstream.ExpectedStreamHeader, "natstomp")
		}
	}
	publish := nc.PublishMsg
	switch {
	case w.has(isRequest):
		p.startCallers(w.maxInFlight(), func(n int) error {
			_, err := nc.Request(messages[n%w.count].Subject, w.body, waitTimeout)
			return err
		})
		return nil
	case w.has(isConfirmed):
		counter := p.addCounter()
		js, err := jetstream.New(nc,
			jetstream.WithPublishAsyncAckHandler(func(jetstream.JetStream, *nats.Msg, *jetstream.PubAck) { counter.add(1) }),
			jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, _ *nats.Msg, err error) { p.fail(err) }))
		if err != nil {
			return err
		}
		publish = func(m *nats.Msg) error {
			_, err := js.PublishMsgAsync(new(*m))
			return err
		}
	}
	p.send = func(n int) (err error) {
		for i := 0; i < n && err == nil; i++ {
			err = publish(&messages[(int(p.sentCount)+i)%w.count])
		}
		return err
	}
	return nil
}

// goClient uses the API of package connector.
type goClient struct {
	*connector.Server
	tcpAddr string
	overTCP stompClient
}

// isForUser reports whether w sends to a user, for whom the host application cannot subscribe.
func (w *workload) isForUser() bool { return strings.HasPrefix(w.to, "/user/") }

func (c goClient) startReceiver(p *pipeline, w *workload, i int, counter *messageCounter) (err error) {
	var sub *connector.Subscription
	switch from := w.expand(w.from, i); {
	case w.isForUser():
		return c.overTCP.startReceiver(p, w, i, counter)
	case w.has(isRequest):
		sub, err = c.Respond(context.Background(), from, func(context.Context, connector.Message) (connector.Message, error) {
			return connector.Message{Body: w.body}, nil
		})
	default:
		sub, err = c.Subscribe(context.Background(), from, w.headers(w.subscribeHeader, i), func(context.Context, connector.Message) error {
			counter.add(1)
			return nil
		})
	}
	if err == nil {
		p.onClose(func() { _ = sub.Close() })
	}
	return err
}

func (c goClient) startSender(p *pipeline, w *workload) error {
	destinations, headers := make([]string, w.count), make([]map[string]string, w.count)
	for i := range w.count {
		destinations[i] = strings.TrimPrefix(w.expand(w.to, i), "/user")
		headers[i] = w.headers(w.sendHeader, i)
	}
	p.startCallers(min(w.maxInFlight(), 100), func(n int) (err error) {
		switch ctx, i := context.Background(), n%w.count; {
		case w.isForUser():
			_, err = c.PublishToUser(ctx, userName, destinations[i], headers[i], w.body)
		case w.has(isRequest):
			_, err = c.Request(ctx, destinations[i], headers[i], w.body)
		default:
			err = c.Publish(ctx, destinations[i], headers[i], w.body)
		}
		return err
	})
	return nil
}
