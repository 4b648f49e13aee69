package rpc

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/bufferpool"
	"github.com/natstomp/natstomp/connector/frame"
)

// A reply address is a destination of the form /reply/<node>.<name>. Any client that knows the address can send to it,
// through any node. It maps to the subject _natstomp.reply.<node>.<name>, to which the issuing node subscribes. The
// name has one of two forms:
//   - "t" followed by 128 random bits stands for a /temp-queue or /temp-topic of a connection on that node. An
//     encrypted destination may follow; see Address.WithDestination.
//   - "n" followed by an encrypted NATS subject stands for the reply subject of a native request.
//
// A STOMP client can therefore neither see nor choose a NATS subject.
//
// A message whose replies go to an address has the reply subject _natstomp.reply.<node>.<subject>.<name>, where
// <subject> is the message's own subject. If a stream stores that subject, its PubAck also arrives at the address. The
// issuing node needs <subject> to tell that PubAck from a real reply.
const (
	replySubjectPrefix     = broker.ReplyAddressPrefix
	replyDestinationPrefix = "/reply/"

	tempDestinationAddressTag  = 't'
	encryptedSubjectAddressTag = 'n'
	tempNameLength             = 1 + randomTokenLength

	// maxAddressLength is the maximum length of an address in bytes. It is the same as for any other destination.
	maxAddressLength = 512
	// encryptedAddressTTL is how long the encrypted reply address of a native request stays valid.
	encryptedAddressTTL = 24 * time.Hour
	// timestampSize is the size in bytes of the timestamp that is encrypted together with the subject in a reply
	// address.
	timestampSize = 8
)

// ErrInvalidReplyAddress is returned for a destination that is not a reply address issued by any node.
var ErrInvalidReplyAddress = errors.New("invalid reply address")

// Receiver receives the messages sent to a reply address.
type Receiver interface {
	// DeliverTopic delivers frameTail, the part of a MESSAGE frame that starts with the destination header. It must not
	// block, modify frameTail or retain it, and may be called concurrently. mayRetain is always false, and originConnID
	// is always empty. If DeliverTopic returns false, the message is dropped.
	DeliverTopic(frameTail []byte, mayRetain bool, originConnID string) (accepted bool)
}

// Address is an open reply address. Its messages go to one Receiver.
type Address struct {
	table *replyAddressTable
	name  string
}

// OpenAddress creates a reply address, which can receive messages immediately.
func (n *Node) OpenAddress(deliveryOpts message.DeliveryOptions, r Receiver) *Address {
	a := &Address{table: n.replyAddresses, name: string(tempDestinationAddressTag) + randomToken()}
	a.Redirect(deliveryOpts, r)
	return a
}

// Redirect sends further messages for the address to another receiver.
func (a *Address) Redirect(deliveryOpts message.DeliveryOptions, r Receiver) {
	a.table.mu.Lock()
	a.table.targetsByAddressName[a.name] = addressTarget{deliveryOpts, r}
	a.table.mu.Unlock()
}

// Close closes the address. Later messages are dropped and counted. A delivery may still be in progress when Close
// returns.
func (a *Address) Close() {
	a.table.mu.Lock()
	delete(a.table.targetsByAddressName, a.name)
	a.table.mu.Unlock()
}

// Channel returns the address without the /reply/ prefix, in the form that NewAddressMessage takes.
func (a *Address) Channel() string { return a.table.nodeID + "." + a.name }

// String returns the destination to which replies are sent.
func (a *Address) String() string { return replyDestinationPrefix + a.Channel() }

// WithDestination is like String, but the messages to the result get the given destination header, which must have at
// most 300 bytes. The receiver also learns if a request has found no responder. The result needs no memory, and does
// not let its holder send to the address with any other destination.
func (a *Address) WithDestination(destination string) string {
	return a.String() + base64.RawURLEncoding.EncodeToString(a.table.aead.Seal(nil, nil, []byte(destination), []byte(a.name)))
}

// IsAddress reports whether the channel of a /reply destination has the syntax of a reply address. It does not check
// that the address is open.
func IsAddress[T string | []byte](channel T) bool {
	if len(replyDestinationPrefix)+len(channel) > maxAddressLength || len(channel) < randomTokenLength+2 || channel[randomTokenLength] != '.' {
		return false
	}
	node, name := channel[:randomTokenLength], channel[randomTokenLength+1:]
	if !isBase64URL(node) || !isBase64URL(name[1:]) {
		return false
	}
	return (name[0] == tempDestinationAddressTag || name[0] == encryptedSubjectAddressTag) && len(name) > randomTokenLength
}

// IsAddressDestination is like IsAddress for a whole destination, in the form that Address.String returns. Such a
// destination needs no parsing.
func IsAddressDestination(destination []byte) bool {
	channel, ok := bytes.CutPrefix(destination, []byte(replyDestinationPrefix))
	return ok && IsAddress(channel)
}

// isBase64URL reports whether s consists only of characters of the base64url alphabet.
func isBase64URL[T string | []byte](s T) bool {
	for i := range len(s) {
		if !isBase64URLByte[s[i]] {
			return false
		}
	}
	return true
}

// isBase64URLByte is a table, because the processor mispredicts the branches of comparisons on random text.
var isBase64URLByte = func() (table [256]bool) {
	for _, c := range "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_" {
		table[c] = true
	}
	return table
}()

// NewAddressMessage returns the NATS message for a SEND to a reply address of any node. If the address has expired, the
// message has an empty subject and must not be published. If the address is malformed or forged, the error is
// ErrInvalidReplyAddress.
func (n *Node) NewAddressMessage(channel string, headers []frame.Header, body []byte) (nats.Msg, error) {
	if !IsAddress(channel) {
		return nats.Msg{}, ErrInvalidReplyAddress
	}
	subject := replySubjectPrefix + channel
	if name, isIssuedByThisNode := strings.CutPrefix(channel, n.replyAddresses.nodeID+"."); isIssuedByThisNode && name[0] == encryptedSubjectAddressTag {
		var err error
		if subject, err = n.replyAddresses.decryptSubject(name); err != nil || subject == "" {
			return nats.Msg{}, err
		}
	}
	return NewReply(subject, headers, body), nil
}

// DeliverLocally takes a message from NewAddressMessage. If that is for a connection of this node, DeliverLocally
// delivers it without the detour through NATS, and returns true. It does not retain m.Data.
func (n *Node) DeliverLocally(m *nats.Msg) bool {
	channel, isAddress := strings.CutPrefix(m.Subject, replySubjectPrefix)
	node, name, _ := strings.Cut(channel, ".")
	if !isAddress || node != n.replyAddresses.nodeID || !IsAddress(channel) || name[0] != tempDestinationAddressTag {
		return false
	}
	n.replyAddresses.deliver(m, name)
	return true
}

// NewMessage returns the NATS message for a SEND to subject. If the reply-to header holds a reply address, the message
// also gets a reply subject, so that native subscribers can reply.
func NewMessage(subject string, headers []frame.Header, body []byte) nats.Msg {
	m := nats.Msg{Subject: subject, Header: message.ToNATSHeader(headers), Data: body}
	SetReplySubject(&m)
	return m
}

// SetReplySubject gives m a reply subject if its reply-to header holds a reply address.
func SetReplySubject(m *nats.Msg) {
	if replyTo := m.Header["reply-to"]; len(replyTo) > 0 {
		if channel, ok := strings.CutPrefix(replyTo[0], replyDestinationPrefix); ok && IsAddress(channel) {
			m.Reply = replySubject(channel, m.Subject)
		}
	}
}

// replySubject returns the NATS reply subject for a message that is published on subject. channel is the reply address
// that should receive the replies, without its /reply/ prefix.
func replySubject(channel, subject string) string {
	node, name, _ := strings.Cut(channel, ".")
	return replySubjectPrefix + node + "." + subject + "." + name
}

// addressFromSubject returns the channel of the reply address that a reply subject belongs to.
func addressFromSubject(replySubject string) (channel string, ok bool) {
	remainingTokens, ok := strings.CutPrefix(replySubject, replySubjectPrefix)
	if !ok {
		return "", false
	}
	node, remainingTokens, _ := strings.Cut(remainingTokens, ".")
	_, name := splitSubjectAndAddressName(remainingTokens)
	channel = node + "." + name
	return channel, IsAddress(channel)
}

// splitSubjectAndAddressName takes the tokens that follow the node id in a reply subject. It returns the subject of the
// request, which may be empty, and the name of the address.
func splitSubjectAndAddressName(tokensAfterNodeID string) (requestSubject, name string) {
	i := strings.LastIndexByte(tokensAfterNodeID, '.')
	return tokensAfterNodeID[:max(i, 0)], tokensAfterNodeID[i+1:]
}

// replyAddressTable holds the reply addresses that this node has issued.
type replyAddressTable struct {
	n                  *Node
	nodeID             string
	sub                *nats.Subscription
	aead               cipher.AEAD
	undeliverableCount atomic.Uint64

	mu                   sync.Mutex
	targetsByAddressName map[string]addressTarget // guarded by mu; the open addresses by name
}

type addressTarget struct {
	deliveryOpts message.DeliveryOptions
	receiver     Receiver
}

func newReplyAddressTable(n *Node) *replyAddressTable {
	return &replyAddressTable{n: n, nodeID: randomToken(), targetsByAddressName: make(map[string]addressTarget)}
}

func (a *replyAddressTable) start() error {
	var key [32]byte
	_, _ = rand.Read(key[:]) // Never fails.
	block, err := aes.NewCipher(key[:])
	if err != nil {
		return err
	}
	if a.aead, err = cipher.NewGCMWithRandomNonce(block); err != nil {
		return err
	}
	if a.sub, err = a.n.conn.Subscribe(replySubjectPrefix+a.nodeID+".>", a.receive); err != nil {
		return err
	}
	return a.sub.SetPendingLimits(-1, broker.MaxPendingBytes)
}

func (a *replyAddressTable) stop() {
	if a.sub != nil {
		_ = a.sub.Unsubscribe() // Fails only if the connection is closed, which ends the subscription too.
	}
}

// receive handles a message for one of this node's addresses. It runs on the subscription's goroutine, one message at a
// time.
func (a *replyAddressTable) receive(m *nats.Msg) {
	requestSubject, name := splitSubjectAndAddressName(m.Subject[len(replySubjectPrefix)+len(a.nodeID)+1:])
	if hasDestination := name[0] == tempDestinationAddressTag && len(name) > tempNameLength; !hasDestination && message.IsNoResponders(m) {
		// The message that expected replies at this address had no subscriber. That is normal for a topic, so the
		// server's "no responders" status is not passed on to a STOMP client.
		return
	}
	if name[0] == encryptedSubjectAddressTag {
		a.forwardToNativeRequester(m, name)
		return
	}
	if ack, ok := parsePubAck(m); ok && requestSubject != "" {
		a.n.queuePubAckCheck(pubAckCandidate{ack, requestSubject, func() bool { return true }, func(isPubAck bool) {
			if !isPubAck {
				a.deliver(m, name)
			}
		}})
		return
	}
	a.deliver(m, name)
}

// deliver passes a message to the receiver of the named address.
func (a *replyAddressTable) deliver(m *nats.Msg, addressName string) {
	target, isOpen := a.findTarget(addressName)
	if !isOpen {
		a.undeliverableCount.Add(1)
		return
	}
	a.n.SetReplyToHeader(m)
	buf := bufferpool.Get()
	defer bufferpool.Put(buf)
	if opts := &target.deliveryOpts; isServiceError(m) || opts.IsForGateway {
		format := responseFormat{deliveryOpts: *opts}
		*buf = format.replyResponse(*buf, m).FrameTail
	} else {
		*buf = message.AppendFrameTail(*buf, opts, opts.Destination, m, new(message.ArrivedNow()))
	}
	target.receiver.DeliverTopic(*buf, false, "")
}

// findTarget returns the target of an open address. That of a gateway client requires a valid encrypted destination.
func (a *replyAddressTable) findTarget(addressName string) (target addressTarget, isOpen bool) {
	name := addressName[:min(len(addressName), tempNameLength)]
	a.mu.Lock()
	target, isOpen = a.targetsByAddressName[name]
	a.mu.Unlock()
	if !target.deliveryOpts.IsForGateway {
		return target, isOpen && name == addressName
	}
	encrypted, _ := base64.RawURLEncoding.DecodeString(addressName[len(name):]) // Open rejects a partial result.
	destination, err := a.aead.Open(nil, nil, encrypted, []byte(name))
	target.deliveryOpts.Destination = string(destination)
	return target, err == nil
}

// forwardToNativeRequester passes a STOMP client's reply on to the native NATS client that made the request. The
// requester's reply subject is encrypted in addressName, and only this node can decrypt it. Replies sent through other
// nodes therefore come here first.
func (a *replyAddressTable) forwardToNativeRequester(m *nats.Msg, addressName string) {
	subject, err := a.decryptSubject(addressName)
	if err == nil && subject != "" {
		reply := nats.Msg{Subject: subject, Reply: m.Reply, Header: m.Header, Data: m.Data}
		if channel, ok := addressFromSubject(m.Reply); ok {
			reply.Reply = replySubject(channel, subject)
		}
		err = a.n.conn.PublishMsg(&reply)
	}
	if err != nil {
		a.undeliverableCount.Add(1)
		a.n.cfg.Logger.Debug("failed to forward reply to a native NATS client", "err", err)
	}
}

// encryptSubject encrypts a NATS subject and the given time. The result serves as the name of a reply address.
func (a *replyAddressTable) encryptSubject(subject string, now time.Time) string {
	plaintext := binary.BigEndian.AppendUint64(make([]byte, 0, timestampSize+len(subject)), uint64(now.UnixMilli()))
	return string(encryptedSubjectAddressTag) + base64.RawURLEncoding.EncodeToString(a.aead.Seal(nil, nil, append(plaintext, subject...), nil))
}

// decryptSubject returns the NATS subject that is encrypted in the name of a reply address. It returns
// ErrInvalidReplyAddress if the name is forged. If the name has expired, it counts the message as undeliverable and
// returns "".
func (a *replyAddressTable) decryptSubject(addressName string) (string, error) {
	raw, err := base64.RawURLEncoding.DecodeString(addressName[1:])
	if err != nil {
		return "", ErrInvalidReplyAddress
	}
	plaintext, err := a.aead.Open(nil, nil, raw, nil)
	if err != nil || len(plaintext) < timestampSize {
		return "", ErrInvalidReplyAddress
	}
	createdAt := time.UnixMilli(int64(binary.BigEndian.Uint64(plaintext)))
	if time.Since(createdAt) > encryptedAddressTTL {
		a.undeliverableCount.Add(1)
		return "", nil
	}
	return string(plaintext[timestampSize:]), nil
}

// canReplyTo reports whether a client's reply may be published to the reply subject of a native message. It rejects
// NATS system subjects, and subjects reserved for natstomp or for other destination patterns.
func (n *Node) canReplyTo(subject string) bool {
	if subject == "" || subject[0] == '$' || strings.ContainsAny(subject, "*>") {
		return false
	}
	if subject[0] == '_' {
		_, isAddress := addressFromSubject(subject)
		return isAddress || !strings.HasPrefix(subject, "_natstomp.")
	}
	return !n.cfg.Router.IsReserved(subject)
}

// SetReplyToHeader lets STOMP clients reply to the NATS message m. It sets the reply-to header to a /reply destination
// that leads to m's reply subject.
func (n *Node) SetReplyToHeader(m *nats.Msg) {
	if m.Reply == "" || !n.canReplyTo(m.Reply) {
		return
	}
	channel, isAddress := addressFromSubject(m.Reply)
	if !isAddress {
		channel = n.replyAddresses.nodeID + "." + n.replyAddresses.encryptSubject(m.Reply, time.Now())
	}
	if address := replyDestinationPrefix + channel; len(address) <= maxAddressLength {
		message.SetHeader(m, "reply-to", address)
	}
}
