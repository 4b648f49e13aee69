package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/safetext"
)

// TailQuery selects the messages for a live tail, which streams a topic's messages to an operator over HTTP.
type TailQuery struct {
	Destination string
	MessageFilter
}

// TailSubscription is the subscription that feeds a live stream of a topic's messages to an operator. Done is closed if
// the subscription ends without a call to Close, and Err then returns the reason.
type TailSubscription interface {
	Done() <-chan struct{}
	Err() error
	Close() error
}

const (
	// maxConcurrentTailRequests is the maximum number of concurrent tails of topics, and of watches of queues.
	maxConcurrentTailRequests = 32
	// maxTailRequestsPerMember replaces maxConcurrentTailRequests for each team member.
	maxTailRequestsPerMember = 8
	// maxBufferedTailMessages is the number of messages buffered for one client of /api/v1/tail. While the buffer is
	// full, new messages are skipped and counted.
	maxBufferedTailMessages = 256
	// maxTailBodyBytes is the length in bytes at which /api/v1/tail truncates a message body.
	maxTailBodyBytes = 16 << 10
	// tailKeepAliveInterval is how often an empty line is written to detect a disconnected client. tailWriteTimeout
	// bounds each write.
	tailKeepAliveInterval, tailWriteTimeout = 15 * time.Second, 10 * time.Second
)

// tailResponseLine is one JSON line in the response of /api/v1/tail. It describes one message.
type tailResponseLine struct {
	At               time.Time `json:"at"`
	adminapi.Message           // The body may be truncated.
	Size             int       `json:"size"`    // Size of the whole body, in bytes.
	SkippedMessages  uint64    `json:"skipped"` // Messages skipped since the previous line because the client was slow.
}

// limitStreams refuses a request while next is serving maxConcurrentTailRequests others, and ends it with the caller's
// login. Each team member is counted separately, so that none can lock out other users.
func limitStreams(next http.Handler) http.Handler {
	var mu sync.Mutex
	counts := map[string]int{} // by the name of a team member, or "" for all administrators
	add := func(key string, n int) int {
		mu.Lock()
		defer mu.Unlock()
		if counts[key] += n; counts[key] == 0 {
			delete(counts, key)
		}
		return counts[key]
	}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		key, limit := "", maxConcurrentTailRequests
		if caller := CallerOf(r.Context()); caller.IsTeamMember {
			key, limit = caller.Name, maxTailRequestsPerMember
		}
		defer add(key, -1)
		if add(key, 1) > limit {
			writeError(w, r, &StatusError{http.StatusTooManyRequests, "too many live tails are running, try again later"})
			return
		}
		serveWhileLoggedIn(w, r, next)
	})
}

// handleTail streams a topic's messages as JSON lines until the client disconnects.
func handleTail(s Server) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		lines := make(chan tailResponseLine, maxBufferedTailMessages)
		var skippedCount atomic.Uint64
		t, err := s.TailTopic(r.Context(), TailQuery{r.URL.Query().Get("destination"), parseMessageFilter(r.URL.Query())}, func(m adminapi.Message) {
			line := newTailResponseLine(m)
			line.SkippedMessages = skippedCount.Swap(0)
			select {
			case lines <- line:
			default:
				skippedCount.Add(line.SkippedMessages + 1)
			}
		})
		if err != nil {
			writeError(w, r, err)
			return
		}
		defer t.Close() //nolint:errcheck // the response is complete, so the error cannot be reported
		setResponseHeaders(w, "application/x-ndjson")
		if err := writeTailResponse(w, r, t, lines); err != nil {
			// A write error means that the client has disconnected, so the error is ignored.
			_ = safetext.NewJSONEncoder(w).Encode(map[string]string{"error": err.Error()})
		}
	})
}

// writeTailResponse writes each message from lines to the HTTP response as a line of JSON. It returns when the client
// disconnects, or the subscription or the request ends. The error is the reason to give to the client, if any.
func writeTailResponse(w http.ResponseWriter, r *http.Request, t TailSubscription, lines <-chan tailResponseLine) error {
	c := http.NewResponseController(w)
	keepAlive := time.NewTicker(tailKeepAliveInterval)
	defer keepAlive.Stop()
	line := []byte("\n") // Start with an empty line, which tells the client that the subscription is active.
	for {
		// The error is ignored, because the host application's HTTP server may not support write deadlines.
		_ = c.SetWriteDeadline(time.Now().Add(tailWriteTimeout))
		if _, err := (safetext.JSONWriter{Out: w}).Write(line); err != nil || len(lines) == 0 && c.Flush() != nil {
			return err
		}
		select {
		case nextLine := <-lines:
			text, err := json.Marshal(nextLine)
			if err != nil {
				return err
			}
			line = append(text, '\n')
		case <-keepAlive.C:
			line = []byte("\n")
		case <-t.Done():
			return t.Err()
		case <-r.Context().Done():
			return context.Cause(r.Context())
		}
	}
}

// newTailResponseLine converts a message to a tailResponseLine, truncating its body.
func newTailResponseLine(m adminapi.Message) tailResponseLine {
	size := TruncateBody(&m)
	return tailResponseLine{At: time.Now().UTC(), Message: m, Size: size}
}

// TruncateBody shortens the body of m for a live tail, and returns its former size in bytes. A truncated body is a
// copy, because a slice would keep the whole body in memory.
func TruncateBody(m *adminapi.Message) (size int) {
	if size = len(m.BinaryBody); size > maxTailBodyBytes {
		m.BinaryBody = bytes.Clone(m.BinaryBody[:maxTailBodyBytes])
	}
	if m.Body == nil {
		return size
	}
	if size = len(*m.Body); size > maxTailBodyBytes {
		// ToValidUTF8 drops a character that the truncation cut in half.
		m.Body = new(strings.ToValidUTF8(strings.Clone((*m.Body)[:maxTailBodyBytes]), ""))
	}
	return size
}
