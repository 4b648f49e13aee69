package bench_test

import (
	"errors"

	"github.com/nats-io/nats.go"
)

// connectNATS opens a nats.go connection that is closed together with p. A connection error fails p.
func connectNATS(p *pipeline, url string, options ...nats.Option) (*nats.Conn, error) {
	nc, err := nats.Connect(url, append(options, nats.NoReconnect(),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { p.fail(err) }),
		nats.DisconnectErrHandler(func(_ *nats.Conn, err error) {
			if err == nil {
				err = errors.New("disconnected")
			}
			p.fail(err)
		}))...)
	if err != nil {
		return nil, err
	}
	connClosed := nc.StatusChanged(nats.CLOSED)
	p.onClose(func() {
		nc.Close()
		<-connClosed
	})
	return nc, nil
}

// newNATSGoTopic returns a pipeline that uses subject through nats.go. Each publisher and subscriber has its own
// connection.
func newNATSGoTopic(url, subject string, load topicLoad) (*pipeline, error) {
	p := newPipeline("nats.go")
	for range load.subscriberCount {
		nc, err := connectNATS(p, url)
		if err != nil {
			return p, err
		}
		counter := p.addCounter()
		sub, err := nc.Subscribe(subject, func(*nats.Msg) { counter.add(1) })
		if err != nil {
			return p, err
		}
		if err := sub.SetPendingLimits(-1, -1); err != nil {
			return p, err
		}
		if err := nc.Flush(); err != nil {
			return p, err
		}
	}
	var publishers []*nats.Conn
	for range load.publisherCount {
		nc, err := connectNATS(p, url)
		if err != nil {
			return p, err
		}
		publishers = append(publishers, nc)
	}
	p.batchSize = load.batchSize(bodySize)
	nextPublisher := 0
	p.send = func(n int) error {
		nc := publishers[nextPublisher]
		nextPublisher = (nextPublisher + 1) % len(publishers)
		for range n {
			if err := nc.Publish(subject, payload); err != nil {
				return err
			}
		}
		return nil // nats.go flushes the remaining buffered data in the background.
	}
	return p, nil
}
