package session

import (
	"errors"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// recordingBackend lists what it is asked to store, once it has been released. It rejects messages for the queue f, and
// leaves the outcome open for the queue d.
type recordingBackend struct {
	stubBackend
	released chan struct{}
	gate     stream.Gate
	calls    []string
}

func (b *recordingBackend) CheckTopicRoom([]bridge.Send) error { return nil }
func (b *recordingBackend) Gate() *stream.Gate                 { return &b.gate }

func (b *recordingBackend) SendQueue(s bridge.Send, done func(error)) {
	b.Commit(transaction.Transaction{Sends: []bridge.Send{s}}, done)
}

func (b *recordingBackend) Commit(tx transaction.Transaction, done func(error)) {
	<-b.released
	var call string
	for _, s := range tx.Sends {
		call += s.Route.Channel + string(s.Body)
	}
	b.calls = append(b.calls, call)
	switch {
	case strings.Contains(call, "f"):
		done(stream.ErrQueueFull)
	case strings.Contains(call, "d"):
		done(transaction.ErrCommitInDoubt)
	default:
		done(nil)
	}
}

// TestSendGroups checks how the SENDs are stored that arrive during a transaction. Each word is a SEND, and each of its
// letters a queue. A ! adds a deduplication ID, and a ? asks for the sequence.
func TestSendGroups(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		sends, want string
		maxCopies   int
		isNATS      bool
		fails       bool
	}{
		"different queues":          {sends: "ab bc aa", want: "a1b1b2c2a3a3"},
		"a single queue in between": {sends: "a ab c b ab", want: "a1a2b2b4a5b5 c3"},
		"only single queues":        {sends: "a a b", want: "a1 a2 b3"},
		"limit":                     {sends: "ab ab ab abcabc ab", maxCopies: 5, want: "a1b1a2b2 a3b3 a4b4c4a4b4c4 a5b5"},
		"IDs":                       {sends: "ab! c! ab! xy", want: "a1b1a3b3x4y4 c2"},
		"IDs for one stream":        {sends: "ab a! bc aa! ab ab", want: "a1b1b3c3 a2 a4a4 a5b5a6b6"},
		"IDs on some messages":      {sends: "ab ab bc! bc!", want: "a1b1a2b2 b3c3b4c4"},
		"sequence":                  {sends: "ab ab a? a ab", want: "a1b1a2b2 a3 a4a5b5"},
		"rejected":                  {sends: "ab af ab c", want: "a1b1a2f2a3b3 a1b1 a2f2", fails: true},
		"rejected earlier":          {sends: "af ab ab", maxCopies: 2, want: "a1f1", fails: true},
		"rejected on the gateway":   {sends: "ab af ab", isNATS: true, want: "a1b1a2f2a3b3 a1b1 a2f2 a3b3"},
		"in doubt":                  {sends: "c ab ad c", want: "a2b2a3d3 c1", fails: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c, _ := newTestConn(t)
				b := &recordingBackend{released: make(chan struct{})}
				c.env.Backend, c.env.Router = b, new(router.Router)
				c.reserveReceipt("", 0, nil) // This holds back the results, so that a failure does not close c yet.
				if test.maxCopies > 0 {
					c.env.Limits.TransactionFrames = test.maxCopies
				}
				if test.isNATS {
					c.nats = new(natsState)
				}
				body := make([]byte, 1) // Like the decoder, the test reuses its buffer.
				for i, word := range strings.Fields("xy " + test.sends) {
					strconv.AppendInt(body[:0], int64(i), 10)
					if err := c.sendAll(&frame.Frame{Body: body}, parseTestSends(word), true); err != nil {
						t.Fatal(err)
					}
					synctest.Wait()
				}
				close(b.released)
				if err := c.waitForBacklog(); errors.Is(err, errAlreadyFailed) != test.fails {
					t.Errorf("the next frame got %v", err)
				}
				if got := strings.Join(b.calls[1:], " "); got != test.want {
					t.Errorf("stored %q, want %q", got, test.want)
				}
			})
		})
	}
}

func TestPanicInBacklogClosesConnection(t *testing.T) {
	t.Parallel()
	c, _ := newTestConn(t)
	c.addToBacklog(&pendingSend{stored: parseTestSends("ab")}) // A stubBackend panics if it has to store a message.
	if err := c.waitForBacklog(); !errors.Is(err, errAlreadyFailed) || !c.closing.Load() {
		t.Errorf("the next frame got %v, and closing is %v", err, c.closing.Load())
	}
}

func parseTestSends(word string) (sends []bridge.Send) {
	for _, letter := range strings.TrimRight(word, "!?") {
		s := bridge.Send{Route: router.Route{Pattern: router.Queues, Channel: string(letter)}}
		switch word[len(word)-1] {
		case '!':
			s.Options.DedupID = "id"
		case '?':
			s.Sequence = new(atomic.Uint64)
		}
		sends = append(sends, s)
	}
	return sends
}
