package rpc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/router"
)

// JetStream answers every message that a stream keeps and that has a reply subject, whoever the message was for. Such a
// PubAck comes to whoever asked a question on a subject that somebody keeps, and looks like an answer: it has no header, and
// a service may well write the same JSON, or pass on the PubAck of what it has stored itself. So what looks like one is
// compared with what the stream that it names has taken.

const (
	// ackChecks is how many answers are compared at a time.
	ackChecks = 16
	// ackWaits is how many may wait for that. More come only where much is sent to a subject that a stream keeps, and then they
	// are PubAcks.
	ackWaits = 1_024
	// askTimeout bounds the question to the stream.
	askTimeout = 2 * time.Second
)

// streamAck holds the fields of a PubAck, or of JetStream's error response to a publish, that identify the message.
type streamAck struct {
	Stream   string  `json:"stream"`
	Domain   string  `json:"domain"`
	Sequence *uint64 `json:"seq"` // points to 0 in an error response
}

// from names the stream that acked.
func (a *streamAck) from() string { return a.Domain + "." + a.Stream }

// How a PubAck and a refusal begin.
var ackStart, refusalStart = []byte(`{"stream":"`), []byte(`{"error":{`)

// looksLikeAck reads an answer that JetStream may have sent.
func looksLikeAck(m *nats.Msg) (ack streamAck, ok bool) {
	if len(m.Header) > 0 || !bytes.HasPrefix(m.Data, ackStart) && !bytes.HasPrefix(m.Data, refusalStart) {
		return ack, false
	}
	if json.Unmarshal(m.Data, &ack) != nil || ack.Sequence == nil {
		return ack, false
	}
	const never = ".*> \t\r\n/\\" // in the name of a stream or a domain
	return ack, ack.Stream != "" && !strings.ContainsAny(ack.Stream+ack.Domain, never)
}

// doubtful is an answer to a message on a subject that may be the word of a stream that has taken the message.
type doubtful struct {
	ack     streamAck
	subject string
	waits   func() bool // says whether somebody still waits for an answer
	done    func(isAck bool)
}

// checkAck finds out in the background what a doubtful answer is.
func (n *Node) checkAck(d doubtful) {
	select {
	case n.doubtful <- d:
	default:
		d.done(true)
	}
}

// checkAcks runs until Stop.
func (n *Node) checkAcks() {
	for {
		select {
		case d := <-n.doubtful:
			if d.waits() {
				d.done(n.isAck(&d))
			}
		case <-n.life.Done():
			return
		}
	}
}

func (n *Node) isAck(d *doubtful) bool {
	ctx, cancel := context.WithTimeout(n.life, askTimeout)
	defer cancel()
	js, ack := n.cfg.Broker.JS, &d.ack
	isAck, err := acked(ctx, js, ack, d.subject)
	if err == nil && !isAck && ack.Domain != "" && ack.Domain != js.Options().Domain {
		// The stream of a leaf node, for example.
		if js, err = jetstream.NewWithDomain(js.Conn(), ack.Domain); err == nil {
			isAck, err = acked(ctx, js, ack, d.subject)
		}
	}
	if err != nil {
		n.cfg.Logger.Warn("an answer looks like a PubAck, and the stream could not be asked: taken for one",
			"stream", ack.Stream, "subject", d.subject, "err", err)
	}
	return isAck || err != nil
}

// acked asks the stream that an ack names whether it has taken a message on the subject there.
func acked(ctx context.Context, js jetstream.JetStream, ack *streamAck, subject string) (bool, error) {
	stream, err := js.Stream(ctx, ack.Stream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	cfg := stream.CachedInfo().Config
	takes := slices.ContainsFunc(cfg.Subjects, func(filter string) bool { return router.Covers(filter, subject) })
	if !takes || cfg.NoAck {
		return false, nil
	}
	if *ack.Sequence == 0 || cfg.SubjectTransform != nil {
		return true, nil
	}
	m, err := stream.GetMsg(ctx, *ack.Sequence)
	return err != nil || m.Subject == subject, nil // One that is gone already was there.
}
