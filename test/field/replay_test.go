package field_test

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// The recorded clients use this queue and this topic.
const (
	replayedQueue        = "q.a"
	replayedTopic        = "a"
	replayedStreamPrefix = "Q_q_a_"
)

// initialMessages are the bodies of the messages that are in the queue when a client connects.
var initialMessages = []string{"first", "second"}

// TestReplayAgainstTheServer replays each client recording against a running server three times: with the recorded
// write boundaries, in as few writes as possible, and byte by byte.
// Regression test for netty/netty#4248.
//
// The responses must be the same each time. CONNECTED must have the negotiated version, and the requested RECEIPTs must
// arrive in order. A frame that is invalid in the client's STOMP version must cause an ERROR. The server must consume
// all input, and the queue must reflect the client's SENDs and ACKs.
func TestReplayAgainstTheServer(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	nc, js := natstest.Connect(t, srv.NATSURL)
	c := rig.Connect(t, srv.TCPAddr)
	c.SendWithReceipt("SEND", "destination", "/queue/"+replayedQueue) // The first SEND to a queue creates the queue.
	queueStream := findStream(t, js, replayedStreamPrefix)
	recordings := loadRecordings(t)
	if got, want := len(recordings), 69; got != want {
		t.Errorf("got %d connections in the recordings, want %d", got, want)
	}
	rejectedCount := 0
	for _, rec := range recordings {
		t.Run(rec.name, func(t *testing.T) {
			want := deriveExpectation(t, rec.allBytes())
			if want.responses[len(want.responses)-1].command == "ERROR" {
				rejectedCount++
			}
			for _, chunking := range []struct {
				name          string
				regroupChunks func([]recordedWrite) []recordedWrite
			}{{"as recorded", unchangedChunks}, {"whole", mergeChunks}, {"byte by byte", splitIntoBytes}} {
				if err := queueStream.Purge(t.Context()); err != nil {
					t.Fatal(err)
				}
				for _, body := range initialMessages {
					if _, err := js.Publish(t.Context(), "stomp.queue."+replayedQueue, []byte(body)); err != nil {
						t.Fatal(err)
					}
				}
				r := &recordingPlayer{t: t, srv: srv, nc: nc, want: want}
				r.run(rec, chunking.regroupChunks)
				r.checkOutcome(chunking.name, queueStream)
			}
		})
	}
	if rejectedCount != 10 {
		t.Errorf("got %d clients that deserve an ERROR, want 10", rejectedCount)
	}
}

// findStream returns the JetStream stream whose name starts with prefix.
func findStream(t *testing.T, js jetstream.JetStream, prefix string) jetstream.Stream {
	t.Helper()
	nameLister := js.StreamNames(t.Context())
	streamName := ""
	for name := range nameLister.Name() {
		if strings.HasPrefix(name, prefix) {
			streamName = name
		}
	}
	s, err := js.Stream(t.Context(), streamName)
	if err != nil || nameLister.Err() != nil {
		t.Fatalf("stream %q: %v, %v", streamName, err, nameLister.Err())
	}
	return s
}

// recordingPlayer sends one recording over one connection and collects the server's frames.
type recordingPlayer struct {
	t    *testing.T
	srv  *testserver.Server
	nc   *nats.Conn
	want expectedOutcome

	mu        sync.Mutex
	responses []responseSummary
	messages  []stompclient.Frame
	readErr   error // the error that stopped the read loop
}

// run sends the recording, split into writes by regroupChunks, and reads until the server closes the connection.
func (r *recordingPlayer) run(rec *clientRecording, regroupChunks func([]recordedWrite) []recordedWrite) {
	conn := r.dial(rec.chunks[0].transportKind)
	defer conn.Close()
	readerDone := make(chan struct{})
	go func() {
		defer close(readerDone)
		r.readLoop(conn)
	}()
	usesTopic := strings.Contains(string(rec.allBytes()), "\ndestination:/topic/"+replayedTopic+"\n")
	for _, part := range rec.splitAtAcks() {
		if part.ackedMessageNumber > 0 {
			id, ok := r.waitForMessage(part.ackedMessageNumber, usesTopic)
			if !ok {
				break // The server closed the connection. checkOutcome decides later whether that was expected.
			}
			part = part.withMessageID(id)
		}
		for _, c := range regroupChunks(part.chunks) {
			if err := conn.WriteWebSocketMessage(c.transportKind == "binary", c.data); err != nil {
				break // The server closed the connection. checkOutcome decides later whether that was expected.
			}
		}
	}
	expectsError := r.want.responses[len(r.want.responses)-1].command == "ERROR"
	if !r.want.sendsDisconnect && !expectsError {
		// The recorded client did not disconnect, so send a DISCONNECT for it. The RECEIPT proves that the server has
		// parsed the whole recording.
		r.want.responses = append(slices.Clip(r.want.responses), responseSummary{"RECEIPT", "end of the stream"})
		if err := conn.Write([]byte("DISCONNECT\nreceipt:end of the stream\n\n\x00")); err != nil {
			r.t.Error(err)
		}
	}
	select {
	case <-readerDone:
	case <-time.After(poll.Timeout):
		r.t.Fatal("the server did not close")
	}
}

func (r *recordingPlayer) dial(transportKind string) *stompclient.Conn {
	r.t.Helper()
	conn, err := stompclient.Dial(r.srv.TCPAddr)
	if transportKind != "tcp" {
		conn, err = stompclient.DialWebSocket(r.srv.WebSocketURL)
	}
	if err != nil {
		r.t.Fatal(err)
	}
	return conn
}

func (r *recordingPlayer) readLoop(conn *stompclient.Conn) {
	for {
		f, err := conn.Read(poll.Timeout)
		r.mu.Lock()
		switch {
		case err != nil:
			r.readErr = err
		case f.Command == "MESSAGE":
			r.messages = append(r.messages, f)
		case f.Command == "CONNECTED":
			r.responses = append(r.responses, responseSummary{f.Command, f.Get("version")})
		case f.Command == "RECEIPT":
			r.responses = append(r.responses, responseSummary{f.Command, f.Get("receipt-id")})
		default:
			r.responses = append(r.responses, responseSummary{f.Command, f.Get("message")})
		}
		r.mu.Unlock()
		if err != nil {
			return
		}
	}
}

// waitForMessage waits for the nth message and returns its id. It returns false if the connection closes first. If
// usesTopic is set, waitForMessage publishes to the topic until the message arrives.
func (r *recordingPlayer) waitForMessage(n int, usesTopic bool) (id string, ok bool) {
	r.t.Helper()
	poll.Until(r.t, func() error {
		r.mu.Lock()
		got := len(r.messages)
		if got >= n {
			id = r.messages[n-1].Get("message-id")
		}
		responses, connClosed := fmt.Sprint(r.responses), r.readErr != nil
		r.mu.Unlock()
		switch {
		case id != "" || connClosed:
			return nil
		case usesTopic:
			return errors.Join(errors.New("no message yet"), r.nc.Publish(replayedTopic, []byte(initialMessages[0])))
		}
		return fmt.Errorf("got %d messages after %s, want the %dth", got, responses, n)
	})
	return id, id != ""
}

// checkOutcome compares the received frames and the contents of the queue with the expectation.
func (r *recordingPlayer) checkOutcome(chunkingName string, queueStream jetstream.Stream) {
	r.t.Helper()
	if !errors.Is(r.readErr, io.EOF) {
		r.t.Errorf("%s: reading ended with %v, want the end of the connection", chunkingName, r.readErr)
	}
	if !slices.Equal(r.responses, r.want.responses) {
		r.t.Errorf("%s:\ngot  %v\nwant %v", chunkingName, r.responses, r.want.responses)
	}
	sentBodies := append(slices.Clone(initialMessages), r.want.sentBodies...)
	for i, f := range r.messages {
		if body := string(f.Body); f.Get("destination") == "/queue/"+replayedQueue && (i >= len(sentBodies) || body != sentBodies[i]) ||
			!slices.Contains(sentBodies, body) {
			r.t.Errorf("%s: message %d is %s, want one of %q, in their order on a queue", chunkingName, i, f, sentBodies)
		}
	}
	hasQueueMessages := len(r.messages) > 0 && r.messages[0].Get("destination") == "/queue/"+replayedQueue
	if !r.want.usesClientAcks || !hasQueueMessages {
		return
	}
	// The recorded ACKs ask for no receipt, so JetStream may record them after the RECEIPT of the DISCONNECT.
	poll.Until(r.t, func() error {
		info, err := queueStream.Info(r.t.Context())
		if err != nil {
			return err
		}
		if got, want := info.State.Msgs, uint64(len(sentBodies)-r.want.ackCount); got != want {
			return fmt.Errorf("%s: %d messages left in the queue, want %d: %d sent, %d acknowledged", chunkingName, got, want, len(sentBodies), r.want.ackCount)
		}
		return nil
	})
}
