package admin

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/safetext"
)

const (
	defaultMessageLimit = 10
	// watchWriteTimeout is how long the client of a watch may stop reading. It only loses events until then.
	watchWriteTimeout = 10 * time.Minute
)

// MessageFilter selects messages. A message must match both fields, unless they are empty. Nodes exchange it as JSON.
type MessageFilter struct {
	Selector string // A message selector.
	Contains string // Case-sensitive text in the body or in a header's value.
}

func parseMessageFilter(values url.Values) MessageFilter {
	return MessageFilter{Selector: values.Get("selector"), Contains: values.Get("contains")}
}

// MessageQuery asks for a page of stored messages.
type MessageQuery struct {
	MessageFilter
	Host   HostFilter // Applies only to Server.SearchQueues.
	Limit  int        // The maximum number of messages.
	Cursor string     // adminapi.MessageList.NextCursor of the previous page, or empty.
}

func parseMessageQuery(values url.Values) (MessageQuery, error) {
	limit, err := intParam(values, "limit", defaultMessageLimit, adminapi.MaxMessageIDs)
	return MessageQuery{MessageFilter: parseMessageFilter(values), Host: parseHostFilter(values), Limit: limit, Cursor: values.Get("cursor")}, err
}

// handlePeek is like handleObject, for a request that returns messages of a queue or a subscription.
func handlePeek(wildcard string, peek func(context.Context, string, MessageQuery) (adminapi.MessageList, error)) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (adminapi.MessageList, error) {
		q, err := parseMessageQuery(r.URL.Query())
		if err != nil {
			return adminapi.MessageList{}, err
		}
		return peek(ctx, r.PathValue(wildcard), q)
	})
}

// handleWatch streams the events of a queue as JSON lines until the client disconnects. An empty line starts the
// response, and keeps it alive through proxies.
func handleWatch(s Server) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		c, encoder := http.NewResponseController(w), safetext.NewJSONEncoder(w)
		var lastEmptyLineAt time.Time
		err := s.WatchQueue(r.Context(), r.PathValue("name"), parseMessageFilter(r.URL.Query()), func(events []adminapi.QueueEvent) (err error) {
			// The error is ignored, because the host application's HTTP server may not support write deadlines.
			_ = c.SetWriteDeadline(time.Now().Add(watchWriteTimeout))
			if time.Since(lastEmptyLineAt) > tailKeepAliveInterval {
				lastEmptyLineAt = time.Now()
				setResponseHeaders(w, "application/x-ndjson")
				_, err = w.Write([]byte("\n"))
			}
			for i := 0; i < len(events) && err == nil; i++ {
				err = encoder.Encode(&events[i])
			}
			if err != nil {
				return err
			}
			return c.Flush()
		})
		if lastEmptyLineAt.IsZero() {
			writeError(w, r, err)
		} else {
			_, text := describeError(r, cmp.Or(context.Cause(r.Context()), err))
			// A write error means that the client has disconnected, so the error is ignored.
			_ = encoder.Encode(map[string]string{"error": text})
		}
	})
}
