package security_test

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestReservedSubjectsAreUnreachable checks that even a user with all permissions cannot publish or subscribe to the
// internal subjects of NATS and natstomp.
func TestReservedSubjectsAreUnreachable(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, *, *, >, *, allow\n", nil)
	nc := s.connectNATS()
	sub := s.subscribeNATS(nc, "$KV.>")
	for i, name := range []string{"$KV/natstomp_locks/x", "$JS/API/STREAM/DELETE/STORE", "$JS/API.>", "$JS/ACK/x", "$SYS/REQ", "_INBOX/x", "_natstomp/reply/x/y", "_natstomp/_inbox/x", "stomp/queue/a", "$auth/refresh/x", "_R_/x"} {
		for _, prefix := range []string{"/topic/", "/events/", "topic/", "/", ""} {
			for _, command := range []string{"SEND", "SUBSCRIBE"} {
				c := s.loginOver(transports[i%len(transports)], "anna")
				c.SendCommand(command, "id", "1", "destination", prefix+name, "receipt", "asked")
				if errorText, _ := readReceiptOrError(t, c); errorText == "" {
					t.Errorf("%s %s%s was accepted", command, prefix, name)
				}
			}
		}
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	if m, err := sub.NextMsg(1); !errors.Is(err, nats.ErrTimeout) {
		t.Errorf("a key-value bucket got %v, %v", m, err)
	}
	// A wildcard subscription must not receive messages from the internal subjects of NATS and natstomp.
	c := s.loginAs("anna")
	for i, destination := range []string{"/topic/>", "/topic/*/*", "/topic/*/*/*", "/topic/*/API/>"} {
		c.SendWithReceipt("SUBSCRIBE", "id", fmt.Sprint(i), "destination", destination)
	}
	for _, subject := range []string{"_INBOX.x", "$KV.x.y", "_natstomp.x", "stomp.queue.x", "$JS.API.x", "end"} {
		if err := nc.Publish(subject, []byte(subject)); err != nil {
			t.Fatal(err)
		}
	}
	c.ExpectMessage("end")
}

// TestReplyDestinationsArePrivate checks that a client can neither read from nor send to the reply destinations of
// another connection. It also checks that the reply-to header of a request must name one of the sender's own reply
// destinations.
func TestReplyDestinationsArePrivate(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, anna, *, >, *, allow\np, mallory, *, open.>, *, allow\np, mallory, *, svc.*, write, allow\n", nil)
	for _, transport := range transports {
		serviceDest := "/query/svc/" + transport
		annaClient := s.loginOver(transport, "anna")
		annaClient.SendWithReceipt("SUBSCRIBE", "id", "r", "destination", "/reply/x")
		annaClient.SendWithReceipt("SUBSCRIBE", "id", "t", "destination", "/temp-queue/x")
		annaClient.SendWithReceipt("SUBSCRIBE", "id", "svc", "destination", serviceDest)

		// Reply destinations and temporary queues are private to a connection. When mallory subscribes to the same
		// names as anna, mallory gets separate destinations.
		malloryClient := s.loginOver(transport, "mallory")
		malloryClient.SendWithReceipt("SUBSCRIBE", "id", "r", "destination", "/reply/x")
		malloryClient.SendWithReceipt("SUBSCRIBE", "id", "t", "destination", "/temp-queue/x")
		malloryClient.SendWithReceipt("SEND", "destination", serviceDest, "reply-to", "/reply/x", "body", "asked")
		request := annaClient.ExpectMessage("asked")
		annaClient.SendWithReceipt("SEND", "destination", request.Get("reply-to"), "body", "answered")
		malloryClient.ExpectMessage("answered")
		annaClient.ExpectIdle()
		malloryClient.SendCommand("SEND", "destination", "/temp-queue/x", "body", "own")
		malloryClient.ExpectMessage("own")
		annaClient.ExpectIdle()

		for _, destination := range []string{
			"/reply/x", "/reply/r", request.Get("reply-to"), "/reply/_INBOX.x", "/reply/stomp.queue.secret", "/temp-queue/y", "/temp-topic/x",
			"/reply/" + strings.Repeat("a", 22) + ".n" + strings.Repeat("A", 60), "/reply/" + strings.Repeat("A", 22) + ".secret",
		} {
			c := s.loginOver(transport, "mallory")
			c.SendCommand("SEND", "destination", destination, "body", "forged", "receipt", "asked")
			// The server must reject the SEND, with one exception. The destination that starts with /reply/aaaa looks
			// like a reply address on another natstomp node, so the server may accept it. That node does not exist, so
			// no client receives the message.
			if errorText, _ := readReceiptOrError(t, c); errorText == "" && !strings.HasPrefix(destination, "/reply/aaaa") {
				t.Errorf("%s: a SEND to %s was accepted", transport, destination)
			}
		}
		for _, replyTo := range []string{"/reply/y", "/topic/secret", "/queue/secret", "_INBOX.x", "stomp.queue.secret", "secret", "", "/reply/", "//reply/x", request.Get("reply-to")} {
			c := s.loginOver(transport, "mallory")
			c.SendCommand("SEND", "destination", serviceDest, "reply-to", replyTo, "receipt", "asked")
			if errorText, _ := readReceiptOrError(t, c); errorText == "" {
				t.Errorf("%s: a request with reply-to %q was accepted", transport, replyTo)
			}
		}
		annaClient.ExpectIdle()
	}
}

// TestReplyToGrantsNoPermission checks that the reply-to header of an ordinary SEND is passed on as plain data. It
// never becomes a NATS reply subject, so a responder cannot be tricked into writing to a forbidden destination.
func TestReplyToGrantsNoPermission(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, "p, anna, *, >, *, allow\np, mallory, *, open.>, *, allow\n", nil)
	nc := s.connectNATS()
	responderSub := s.subscribeNATS(nc, "open.ask")
	internalSubjectsSub := s.subscribeNATS(nc, "stomp.>")
	annaClient := s.loginAs("anna")
	annaClient.SendWithReceipt("SUBSCRIBE", "id", "1", "destination", "/topic/open/ask")
	for _, replyTo := range []string{"/queue/secret", "/topic/secret", "stomp.queue.secret", "_INBOX.x", "$JS.API.INFO", "/reply/" + strings.Repeat("A", 22) + ".secret"} {
		c := s.loginAs("mallory")
		c.SendCommand("SEND", "destination", "/topic/open/ask", "reply-to", replyTo, "receipt", "asked", "body", replyTo)
		if errorText, _ := readReceiptOrError(t, c); errorText != "" {
			continue
		}
		if f := annaClient.ExpectMessage(replyTo); f.Get("reply-to") != replyTo {
			t.Errorf("got reply-to %q, want %q", f.Get("reply-to"), replyTo)
		}
		m, err := responderSub.NextMsg(poll.Timeout)
		if err != nil || m.Reply != "" {
			t.Errorf("reply-to %q became the NATS reply subject %q, %v", replyTo, m.Reply, err)
		}
	}
	if m, err := internalSubjectsSub.NextMsg(1); !errors.Is(err, nats.ErrTimeout) {
		t.Errorf("got %v, %v", m, err)
	}
}

// TestReplySubjectsCannotBeGuessed checks that a native client that publishes to guessed subjects reaches neither the
// inbox of a pending request nor a temporary queue.
func TestReplySubjectsCannotBeGuessed(t *testing.T) {
	t.Parallel()
	guessCount := tier.Pick(10_000, 1_000_000)
	s := startPolicyServer(t, "p, *, *, >, *, allow\n", nil)
	nc := s.connectNATS()
	requestSub := s.subscribeNATS(nc, "stomp.query.svc")
	topicSub := s.subscribeNATS(nc, "shown")
	annaClient := s.loginAs("anna")
	annaClient.SendWithReceipt("SUBSCRIBE", "id", "r", "destination", "/reply/r")
	annaClient.SendWithReceipt("SUBSCRIBE", "id", "t", "destination", "/temp-queue/t")
	annaClient.SendWithReceipt("SEND", "destination", "/query/svc", "reply-to", "/reply/r")
	annaClient.SendWithReceipt("SEND", "destination", "/topic/shown", "reply-to", "/temp-queue/t")
	var replySubjects [2]string
	for i, sub := range []*nats.Subscription{requestSub, topicSub} {
		m, err := sub.NextMsg(poll.Timeout)
		if err != nil {
			t.Fatal(err)
		}
		replySubjects[i] = m.Reply
	}
	for i := range guessCount / len(replySubjects) {
		for _, subject := range replySubjects {
			guessedSubject := guessSubject(subject, i)
			if guessedSubject == subject {
				// The random guess happens to equal the real subject. Skip it, because the message would reach the
				// client.
				continue
			}
			if err := nc.Publish(guessedSubject, []byte("guessed")); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err := nc.Flush(); err != nil {
		t.Fatal(err)
	}
	annaClient.ExpectIdle()
	// Messages to the real reply subjects must reach the client. This shows that the guesses failed only because their
	// subjects were wrong.
	for _, subject := range replySubjects {
		if err := nc.Publish(subject, []byte("known")); err != nil {
			t.Fatal(err)
		}
		annaClient.ExpectMessage("known")
	}
	// The NATS inbox of a request accepts only one reply, so the client must not receive this second reply.
	if err := errors.Join(nc.Publish(replySubjects[0], []byte("second")), nc.Flush()); err != nil {
		t.Fatal(err)
	}
	annaClient.ExpectIdle()
}

// guessSubject returns a copy of a real reply subject in which the random part is replaced, fully or in part.
func guessSubject(subject string, attempt int) string {
	var b [16]byte
	_, _ = rand.Read(b[:])
	randomText := base64.RawURLEncoding.EncodeToString(b[:])
	tokens := strings.Split(subject, ".")
	lastIndex := len(tokens) - 1
	switch {
	case tokens[0] != "_INBOX": // For _natstomp.reply.<node>.t<random>, replace only the last token.
		tokens[lastIndex] = "t" + randomText
	case attempt%2 == 0: // For _INBOX.<random>.<number>, replace only the middle token.
		tokens[1] = randomText
	default:
		tokens[1] = tokens[1][:len(tokens[1])-4] + randomText[:4]
	}
	return strings.Join(tokens, ".")
}
