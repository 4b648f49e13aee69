package bridgetest

import (
	"bytes"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/poll"
)

// LogBuffer collects log output. It is safe for concurrent use.
type LogBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer // guarded by mu
}

// Logger returns a logger that writes to l.
func (l *LogBuffer) Logger() *slog.Logger { return slog.New(slog.NewTextHandler(l, nil)) }

// Write implements io.Writer.
func (l *LogBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.Write(p)
}

// String returns the text that was logged.
func (l *LogBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.buf.String()
}

// CommitAndKeepRedoRecord commits the transaction but leaves its redo record in place, as if the node had crashed
// afterwards.
func (node *Node) CommitAndKeepRedoRecord(tx transaction.Transaction) {
	node.T.Helper()
	tx.OldestDeliveryAt = time.Now()
	if err := CommitWithRecord(node.NewRedoLog(&LogBuffer{}), tx); err != nil {
		node.T.Fatal(err)
	}
}

// RestartRedoLog starts a new transaction.Log, which applies the remaining redo records as it does at startup.
func (node *Node) RestartRedoLog() *transaction.Log {
	node.T.Helper()
	r := node.NewRedoLog(&LogBuffer{})
	if err := r.Start(node.T.Context()); err != nil {
		node.T.Fatal(err)
	}
	return r
}

// NewSingleSend returns the SENDs of a transaction with one message.
func (node *Node) NewSingleSend(destination string) []bridge.Send {
	return []bridge.Send{node.NewSend(destination, "out", bridge.SendOptions{})}
}

// QueueLength returns the number of client messages in a channel's queue. It ignores the messages that natstomp stores
// for deduplication.
func (node *Node) QueueLength(channel string) uint64 {
	node.T.Helper()
	st, err := node.JS.Stream(node.T.Context(), queue.StreamName(channel))
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return 0
	}
	var info *jetstream.StreamInfo
	if err == nil {
		info, err = st.Info(node.T.Context(), jetstream.WithSubjectFilter("stomp.>"))
	}
	if err != nil {
		node.T.Fatal(err)
	}
	return info.State.Subjects["stomp.queue."+channel]
}

// NewRedoLog returns a transaction.Log that is not started, so it never removes records by itself.
func (node *Node) NewRedoLog(log *LogBuffer) *transaction.Log {
	r := transaction.New(transaction.Config{Broker: node.Broker, Bridge: node.Bridge, Router: node.Router, Logger: log.Logger(), ApplyTimeout: poll.Timeout})
	node.T.Cleanup(r.Stop)
	return r
}

// StoreDeadLetter stores a message in /queue/dlq/x as if it had been dead-lettered from /queue/x.
func (node *Node) StoreDeadLetter(body string) {
	node.T.Helper()
	route := node.Route("/queue/dlq/x", router.Send)
	if err := node.Queues.Ensure(route, ""); err != nil {
		node.T.Fatal(err)
	}
	m := &nats.Msg{Subject: route.Subject, Header: message.DeadLetterHeaders(nil, "nack", "/queue/x"), Data: []byte(body)}
	if _, err := node.JS.PublishMsg(node.T.Context(), m); err != nil {
		node.T.Fatal(err)
	}
}

// CommitWithRecord commits tx with a redo record, even if it needs none, and returns the result.
func CommitWithRecord(log *transaction.Log, tx transaction.Transaction) error {
	tx.HasAcks = true
	result := make(chan error, 1)
	log.Commit(tx, func(err error) { result <- err })
	return <-result
}
