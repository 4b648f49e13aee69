package rpc

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// JetStream sends a PubAck for every stored message that has a reply subject, even if the message was a request to a
// service. If a stream stores the request's subject, the requester therefore receives a PubAck as well as the service's
// reply.
//
// The content does not tell the two apart. A PubAck is plain JSON without headers, and a service may reply with the
// same JSON. If a reply looks like a PubAck, this package therefore asks the stream named in it whether that stream has
// stored the request. Only the replies of native services need this check; see NewReply.

const (
	// pubAckCheckWorkerCount is the number of goroutines that check whether a reply is really a PubAck.
	pubAckCheckWorkerCount = 16
	// maxQueuedPubAckChecks limits how many replies that look like PubAcks may wait to be checked. When the limit is
	// reached, further lookalike replies are assumed to be PubAcks and are dropped. That happens only under heavy
	// traffic to a subject that a stream stores.
	maxQueuedPubAckChecks = 1_024
	// pubAckCheckTimeout limits the JetStream requests that determine whether one reply is a PubAck.
	pubAckCheckTimeout = 2 * time.Second
	// maxPubAckBytes is far more than a PubAck needs. It limits the memory of the replies that wait to be checked.
	maxPubAckBytes = 4 << 10
	// notPubAckHeader marks a client's reply whose body looks like a PubAck.
	notPubAckHeader = "Nats-Stomp-Not-PubAck"
)

// pubAck holds the fields that identify the message in a PubAck, or in JetStream's error response to a publish.
type pubAck struct {
	Stream   string  `json:"stream"`
	Domain   string  `json:"domain"`
	Sequence *uint64 `json:"seq"` // points to 0 in an error response
}

// qualifiedStreamName returns the name of the stream, prefixed with its JetStream domain.
func (a *pubAck) qualifiedStreamName() string { return a.Domain + "." + a.Stream }

// The prefixes of a successful PubAck and of JetStream's error response to a publish.
var pubAckPrefix, pubErrorPrefix = []byte(`{"stream":"`), []byte(`{"error":{`)

// parsePubAck parses a reply that has the form of a PubAck: no headers, one of the known prefixes, a valid stream name
// and a sequence number. It ignores unknown fields, which a newer server may add.
func parsePubAck(m *nats.Msg) (ack pubAck, ok bool) {
	if len(m.Header) > 0 || len(m.Data) > maxPubAckBytes || !bytes.HasPrefix(m.Data, pubAckPrefix) && !bytes.HasPrefix(m.Data, pubErrorPrefix) {
		return ack, false
	}
	if json.Unmarshal(m.Data, &ack) != nil || ack.Sequence == nil {
		return ack, false
	}
	return ack, ack.Stream != "" && broker.IsValidName([]byte(ack.Stream)) && broker.IsValidName([]byte(ack.Domain))
}

// NewReply is like NewMessage, for a client's reply. A reply that looks like a PubAck gets a header, so that no node
// checks it. Otherwise one client could occupy the workers that check the replies for all clients.
func NewReply(subject string, headers []frame.Header, body []byte) nats.Msg {
	m := NewMessage(subject, headers, body)
	if _, ok := parsePubAck(&m); ok {
		message.SetHeader(&m, notPubAckHeader, "1")
	}
	return m
}

// pubAckCandidate is a reply that may be the PubAck for a request that was sent to subject.
type pubAckCandidate struct {
	ack              pubAck
	subject          string
	isRequestPending func() bool // reports whether the request is still waiting for its reply
	done             func(isPubAck bool)
}

// queuePubAckCheck checks in the background whether a candidate is a PubAck, and passes the result to its done
// callback.
func (n *Node) queuePubAckCheck(candidate pubAckCandidate) {
	select {
	case n.pubAckCandidates <- candidate:
	default:
		candidate.done(true)
	}
}

// runPubAckChecks checks the queued replies that look like PubAcks, until Stop is called.
func (n *Node) runPubAckChecks() {
	for {
		select {
		case candidate := <-n.pubAckCandidates:
			if candidate.isRequestPending() {
				candidate.done(n.isRealPubAck(&candidate))
			}
		case <-n.ctx.Done():
			return
		}
	}
}

// isRealPubAck reports whether a candidate is a PubAck from JetStream rather than a service's reply. If the stream
// cannot be queried, the candidate counts as a PubAck.
func (n *Node) isRealPubAck(candidate *pubAckCandidate) bool {
	ctx, cancel := context.WithTimeout(n.ctx, pubAckCheckTimeout)
	defer cancel()
	js, ack := n.cfg.Broker.JS, &candidate.ack
	isPubAck, err := isStoredByStream(ctx, js, ack, candidate.subject)
	if err == nil && !isPubAck && ack.Domain != "" && ack.Domain != js.Options().Domain {
		// The stream may be in another domain, for example on a leaf node.
		if js, err = jetstream.NewWithDomain(js.Conn(), ack.Domain); err == nil {
			isPubAck, err = isStoredByStream(ctx, js, ack, candidate.subject)
		}
	}
	if minute := time.Now().Unix() / 60; err != nil && n.pubAckWarningMinute.Swap(minute) != minute {
		n.cfg.Logger.Warn("failed to verify a reply that looks like a JetStream acknowledgment; treating it as an acknowledgment",
			"stream", ack.Stream, "subject", candidate.subject, "err", err)
	}
	return isPubAck || err != nil
}

// isStoredByStream reports whether ack is really JetStream's response to a message on subject. The stream named in ack
// must store that subject. If ack has a sequence number, the message stored under that number must have the same
// subject.
func isStoredByStream(ctx context.Context, js jetstream.JetStream, ack *pubAck, subject string) (bool, error) {
	stream, err := js.Stream(ctx, ack.Stream)
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	cfg := stream.CachedInfo().Config
	matchesSubject := router.AnyCovers(cfg.Subjects, subject)
	if !matchesSubject || cfg.NoAck {
		return false, nil
	}
	if *ack.Sequence == 0 || cfg.SubjectTransform != nil {
		return true, nil
	}
	m, err := stream.GetMsg(ctx, *ack.Sequence)
	// If the message cannot be read, assume that the stream stored it and that it has been consumed since.
	return err != nil || m.Subject == subject, nil
}
