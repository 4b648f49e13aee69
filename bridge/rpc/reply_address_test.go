package rpc_test

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/rpc"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// TestAddressReachesItsNode checks that a reply address receives messages from three sources: another node, its own
// node and a native NATS client. After the address is closed, it receives no more messages.
func TestAddressReachesItsNode(t *testing.T) {
	t.Parallel()
	node := newTestNode(t)
	otherNode := node.addNode()
	receiver := newRecordingReceiver()
	address := node.OpenAddress(message.DeliveryOptions{Version: frame.V12, Destination: "/temp-queue/a"}, receiver)
	for i, send := range []func(body string){
		func(body string) { otherNode.sendToAddress(address.String(), body) },
		func(body string) { node.sendToAddress(address.String(), body) },
		// The error of Publish is ignored, because the test fails anyway if the message does not arrive.
		func(body string) { _ = node.nc.Publish("_natstomp.reply."+address.Channel(), []byte(body)) },
	} {
		send(fmt.Sprint(i))
		want := fmt.Sprintf("^destination:/temp-queue/a\ntimestamp:[0-9]+\ncontent-length:1\n\n%d\x00\n$", i)
		if got := receiver.nextMessage(t); !regexp.MustCompile(want).MatchString(got) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	address.Close()
	otherNode.sendToAddress(address.String(), "after close")
	poll.Equal(t, "undeliverable", func() (got, want any) { return node.UndeliverableCount(), uint64(1) })
	if len(receiver.messages) > 0 {
		t.Errorf("got %q after the address was closed", <-receiver.messages)
	}
}

// TestLocalReplyNeedsNoNATS checks that only the node of an address delivers to it at once.
func TestLocalReplyNeedsNoNATS(t *testing.T) {
	t.Parallel()
	node := newTestNode(t)
	receiver := newRecordingReceiver()
	address := node.OpenAddress(message.DeliveryOptions{Version: frame.V12, IsForGateway: true}, receiver).WithDestination("/reply/a")
	m, err := node.NewAddressMessage(strings.TrimPrefix(address, "/reply/"), nil, []byte("hello"))
	if err != nil || node.addNode().DeliverLocally(&m) || !node.DeliverLocally(&m) || len(receiver.messages) != 1 {
		t.Fatalf("got %v and %d messages, want one from the address's own node", err, len(receiver.messages))
	}
	if got, want := <-receiver.messages, "destination:/reply/a\ncontent-length:5\n\nhello\x00\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	m, err = node.NewAddressMessage(strings.TrimPrefix(node.addressForNativeRequest("_INBOX.a"), "/reply/"), nil, nil)
	if err != nil || node.DeliverLocally(&m) {
		t.Errorf("the reply to a native requester was not left to NATS: %v", err)
	}
}

// addressForNativeRequest returns the reply-to header that STOMP subscribers see on a native request with the given
// reply subject.
func (node *testNode) addressForNativeRequest(replySubject string) string {
	m := &nats.Msg{Subject: "asked", Reply: replySubject}
	node.SetReplyToHeader(m)
	return m.Header.Get("reply-to")
}

func TestSealedReplySubject(t *testing.T) {
	t.Parallel()
	node := newTestNode(t)
	otherNode := node.addNode()
	const inbox = "_INBOX.native.secret"
	sub := node.subscribe(inbox)
	address := node.addressForNativeRequest(inbox)
	if secondAddress := node.addressForNativeRequest(inbox); secondAddress == address || !strings.HasPrefix(address, "/reply/") || strings.Contains(address, "secret") {
		t.Errorf("got the addresses %q and %q, want two different addresses that hide the subject", address, secondAddress)
	}
	for i, node := range []*testNode{node, otherNode, node} {
		node.sendToAddress(address, fmt.Sprint(i))
		m, err := sub.NextMsg(poll.Timeout)
		if err != nil || string(m.Data) != fmt.Sprint(i) {
			t.Errorf("got %v, %v, want the message %d", m, err, i)
		}
	}
}

// TestForgedSeals checks that an encrypted reply address is rejected if any of its characters is changed.
func TestForgedSeals(t *testing.T) {
	t.Parallel()
	node := newTestNode(t)
	otherNode := node.addNode()
	const inbox = "_INBOX.native.secret"
	sub := node.subscribe(inbox)
	channel := strings.TrimPrefix(node.addressForNativeRequest(inbox), "/reply/")
	nodeIDLength := strings.IndexByte(channel, '.')
	forwardedCount := uint64(0)
	// Leave the last character unchanged. Some of its bits are only base64 padding, so changing it may not change the
	// decoded address.
	for i := nodeIDLength + 2; i < len(channel)-1; i++ {
		forgedAddress := []byte(channel)
		forgedAddress[i] = 'A'
		if channel[i] == 'A' {
			forgedAddress[i] = 'B'
		}
		if _, err := node.NewAddressMessage(string(forgedAddress), nil, nil); !errors.Is(err, rpc.ErrInvalidReplyAddress) {
			t.Errorf("character %d changed: got %v, want %v", i, err, rpc.ErrInvalidReplyAddress)
		}
		// The other node cannot decrypt the address, so it accepts the message. The issuing node must then drop it.
		otherNode.sendToAddress(string(forgedAddress), "")
		forwardedCount++
	}
	poll.Equal(t, "undeliverable", func() (got, want any) { return node.UndeliverableCount(), forwardedCount })
	otherNode.sendToAddress(channel, "genuine")
	if m, err := sub.NextMsg(poll.Timeout); err != nil || string(m.Data) != "genuine" {
		t.Errorf("got %v, %v on the inbox, want only the genuine message", m, err)
	}
}

func TestExpiredSealedAddressIsDropped(t *testing.T) {
	t.Parallel()
	node := newTestNode(t)
	sub := node.subscribe("_INBOX.native.old")
	node.sendToAddress(node.EncryptedReplyAddress("_INBOX.native.old", time.Now().Add(-25*time.Hour)), "too late")
	if got := node.UndeliverableCount(); got != 1 {
		t.Errorf("undeliverable: got %d, want 1", got)
	}
	node.sendToAddress(node.EncryptedReplyAddress("_INBOX.native.old", time.Now().Add(-23*time.Hour)), "in time")
	if m, err := sub.NextMsg(poll.Timeout); err != nil || string(m.Data) != "in time" {
		t.Errorf("got %v, %v, want the second message only", m, err)
	}
}

// TestReservedReplySubjectsGetNoAddress checks that no reply address is issued for subjects that clients must not
// publish to, or for a subject that is too long for a destination.
func TestReservedReplySubjectsGetNoAddress(t *testing.T) {
	t.Parallel()
	node := newTestNode(t)
	for _, reply := range []string{
		"$KV.bucket.key", "$SYS.x", "stomp.queue.a", "stomp.store.a", "stomp.command.a", "_natstomp.once.a", "_natstomp.reply.a.b",
		"_INBOX." + strings.Repeat("long", 120),
	} {
		if got := node.addressForNativeRequest(reply); got != "" {
			t.Errorf("reply subject %.40s: got reply-to %q, want none", reply, got)
		}
	}
	for _, reply := range []string{"_INBOX.a", "answers.here", "_INBOX_team.a"} {
		if got := node.addressForNativeRequest(reply); !strings.HasPrefix(got, "/reply/") {
			t.Errorf("reply subject %s: got reply-to %q, want an address", reply, got)
		}
	}
}

func TestIsAddress(t *testing.T) {
	t.Parallel()
	nodeID, randomToken := strings.Repeat("n", 22), strings.Repeat("s", 22)
	for channel, want := range map[string]bool{
		nodeID + ".t" + randomToken:                        true,
		nodeID + ".n" + randomToken:                        true,
		nodeID + ".n" + strings.Repeat("s", 481):           true,
		nodeID + ".n" + strings.Repeat("s", 482):           false,
		nodeID + ".t" + randomToken[1:]:                    false,
		nodeID + ".t" + randomToken + "s":                  true, // with a destination
		nodeID + ".x" + randomToken:                        false,
		nodeID + "." + randomToken:                         false,
		nodeID + ".n":                                      false,
		nodeID + ".":                                       false,
		nodeID:                                             false,
		"":                                                 false,
		nodeID[1:] + ".t" + randomToken:                    false,
		nodeID + ".t" + randomToken[1:] + "*":              false,
		nodeID + ".t" + randomToken[1:] + ">":              false,
		nodeID + ".t" + randomToken[1:] + " ":              false,
		nodeID + ".t" + randomToken[2:] + ".a":             false,
		strings.Repeat("*", 22) + ".t" + randomToken:       false,
		strings.Repeat("n", 20) + ".a.t" + randomToken[1:]: false,
		strings.Repeat("\u00fc", 11) + ".t" + randomToken:  false,
		nodeID + ".t" + strings.Repeat("\u00fc", 11):       false,
		nodeID + "-t" + randomToken:                        false,
		"q0123456789abcdef-1-1234567890123":                false,
	} {
		if got := rpc.IsAddress(channel); got != want {
			t.Errorf("%q: got %v, want %v", channel, got, want)
		}
	}
}

func FuzzIsAddress(f *testing.F) {
	f.Add(strings.Repeat("n", 22) + ".t" + strings.Repeat("s", 22))
	r, err := router.New(config.DefaultDestinations())
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, channel string) {
		if !rpc.IsAddress(channel) {
			return
		}
		// A valid address must also be a valid destination, so it contains no spaces or wildcards.
		route, err := r.Parse("/reply/"+channel, router.Send)
		if err != nil || route.Channel != channel {
			t.Errorf("%q: got %+v, %v", channel, route, err)
		}
	})
}
