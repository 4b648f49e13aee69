package topic

import (
	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/internal/resend"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// Sender publishes one STOMP connection's messages over core NATS, without storing them in a stream. It copies headers
// and bodies. resend.CorePublisher documents the message order, the behavior during an outage and the done callbacks.
type Sender struct {
	*resend.CorePublisher
	hub            *Hub
	bytesSinceWait int // see WaitForFanout
}

// NewSender returns a Sender. It does not need to be closed.
func (h *Hub) NewSender() *Sender {
	return &Sender{CorePublisher: h.cfg.Streams.NewCorePublisher(), hub: h}
}

// SendTopic publishes a message to a topic. If senderConnID is not empty, it identifies the sending connection, so that
// its no-local subscriptions can skip the message. SendTopic blocks while the node has too many topic messages in
// flight (see Pacer).
func (s *Sender) SendTopic(route router.Route, headers []frame.Header, body []byte, senderConnID string, done func(error)) (err error) {
	m := topicMessage(route, headers, body, senderConnID)
	s.hub.Pacer.Do(len(m.Subject)+message.Size(headers, body), func() { err = s.Send(m, done) })
	return err
}

// SendToReplyAddress sends a message to a reply address, which any node may have issued. It returns
// rpc.ErrInvalidReplyAddress if the address is forged. If the address has been closed, the issuing node drops the
// message and counts it in rpc.Node.UndeliverableCount. A message for a connection of this node bypasses NATS.
func (s *Sender) SendToReplyAddress(replyAddress string, headers []frame.Header, body []byte, done func(error)) error {
	m, err := s.hub.cfg.RPC.NewAddressMessage(replyAddress, headers, body)
	switch {
	case err != nil:
		return err
	case m.Subject != "" && !s.hub.cfg.RPC.DeliverLocally(&m):
		return s.Send(m, done)
	case done != nil:
		s.Flush(done)
	}
	return nil
}

// SendReply publishes a responder's reply to a request.
func (s *Sender) SendReply(replySubject string, headers []frame.Header, body []byte, done func(error)) error {
	return s.Send(rpc.NewReply(replySubject, headers, body), done)
}

func topicMessage(route router.Route, headers []frame.Header, body []byte, senderConnID string) nats.Msg {
	m := rpc.NewMessage(route.Subject, headers, body)
	if senderConnID != "" {
		message.SetHeader(&m, message.OriginHeader, senderConnID)
	}
	return m
}
