package operator

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"slices"
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/router"
)

const (
	// maxPageBytes limits the total size of the messages on one page. The last message may exceed it.
	maxPageBytes = 8 << 20
	// pageTimeout is how long one request looks for matches. A long search is a series of requests, so the client can
	// show its progress and cancel it.
	pageTimeout = 2 * time.Second
)

// pageCursor says where a search continues.
type pageCursor struct {
	Source  string `json:"s"` // the name of a messageSource
	NextSeq uint64 `json:"n"`
	// LastSeq is the source's last sequence when its first page was read, or 0 before that. Later messages are left
	// out, so that a search ends even if messages keep arriving.
	LastSeq  uint64 `json:"l"`
	Position int    `json:"p"` // the number of the source's messages that have been examined
}

func (c pageCursor) String() string { return base64.RawURLEncoding.EncodeToString(encodeJSON(c)) }

func parsePageCursor(text string) (c pageCursor, _ error) {
	if data, err := base64.RawURLEncoding.DecodeString(text); err != nil || text != "" && json.Unmarshal(data, &c) != nil {
		return c, badRequestError(`invalid cursor: use the value of "next" from the previous page`)
	}
	return c, nil
}

// readPage returns a page of messages from the sources, which it sorts by name, and the sequence of each message.
// auditAttrs name the sources in the audit record of a search.
func (o *Operator) readPage(ctx context.Context, q admin.MessageQuery, auditAttrs []any, sources []messageSource) (adminapi.MessageList, []uint64, error) {
	filter, filterErr := newMessageFilter(q.MessageFilter)
	cursor, err := parsePageCursor(q.Cursor)
	if err = cmp.Or(filterErr, err); err != nil {
		return adminapi.MessageList{}, nil, err
	}
	if !filter.isEmpty() {
		// Each page is recorded, because a cursor can be forged. The filter is not, because it may be personal data.
		o.cfg.Env.Logs.Audit.Info("messages.searched", append([]any{"by", admin.CallerName(ctx), "continued", q.Cursor != ""}, auditAttrs...)...)
	}
	page := newPageReader(filter, q.Limit, pageTimeout)
	slices.SortFunc(sources, func(a, b messageSource) int { return cmp.Compare(a.name, b.name) })
	for i := range sources {
		if sources[i].name < cursor.Source {
			continue
		}
		if sources[i].name != cursor.Source {
			cursor = pageCursor{Source: sources[i].name}
		}
		if cursor, err = page.read(ctx, &sources[i], cursor); err != nil {
			return adminapi.MessageList{}, nil, err
		}
		if page.list.HasMore {
			page.list.NextCursor = cursor.String()
			break
		}
	}
	return page.list, page.sequences, nil
}

// pageReader collects one page of matching messages. During read, only the browser's goroutine uses it.
type pageReader struct {
	filter      *messageFilter
	maxMessages int
	deadline    time.Time

	list       adminapi.MessageList
	sequences  []uint64 // of list.Messages
	totalBytes int

	// The state of the latest call of read.
	source          *messageSource
	cursor          pageCursor
	isAtEnd         bool
	streamCreatedAt time.Time
	err             error
}

func newPageReader(filter *messageFilter, maxMessages int, timeout time.Duration) *pageReader {
	return &pageReader{
		filter: filter, maxMessages: maxMessages, deadline: time.Now().Add(timeout), list: adminapi.MessageList{Messages: []adminapi.Message{}},
	}
}

// read adds the matches from cursor on, until the source ends, the page is full or the time is up. In the latter two
// cases it sets p.list.HasMore. It returns the cursor at which to continue.
func (p *pageReader) read(ctx context.Context, source *messageSource, cursor pageCursor) (pageCursor, error) {
	p.source, p.cursor, p.isAtEnd = source, cursor, false
	browser, err := source.browse(cursor.NextSeq, p)
	if err != nil {
		return cursor, err
	}
	select {
	case <-browser.Halted():
	case <-time.After(time.Until(p.deadline)):
	case <-ctx.Done():
	}
	browser.Stop(nil)
	progress := browser.Progress()
	p.cursor.NextSeq, p.cursor.LastSeq = max(p.cursor.NextSeq, progress.NextSeq), cmp.Or(p.cursor.LastSeq, progress.LastSeq)
	p.list.HasMore, p.streamCreatedAt = !p.isAtEnd, progress.StreamCreatedAt
	return p.cursor, cmp.Or(p.err, ctx.Err())
}

// FreeBytes implements stream.BrowseReceiver.
func (p *pageReader) FreeBytes() int { return max(maxPageBytes-p.totalBytes, 1) }

// DeliverBrowsed implements stream.BrowseReceiver.
func (p *pageReader) DeliverBrowsed(frameTail []byte, isEnd bool) bool {
	p.err = p.filter.load(frameTail, frame.V12)
	sequence := p.filter.number("x-seq")
	p.isAtEnd = isEnd || p.cursor.LastSeq > 0 && sequence > p.cursor.LastSeq
	if p.err != nil || p.isAtEnd || len(p.list.Messages) >= p.maxMessages || p.totalBytes > maxPageBytes {
		return false
	}
	p.cursor.NextSeq = sequence + 1
	p.cursor.Position++
	p.list.ExaminedCount++
	storedAtMillis := int64(p.filter.number("timestamp"))
	if !p.filter.matches(p.source.name, sequence, storedAtMillis) || !p.isFromOrigin() {
		return true
	}
	m := p.filter.message()
	m.Queue, m.SubscriptionID, m.Position = p.source.name, p.source.durableID, p.cursor.Position
	if p.source.hasIDs {
		m.ID = stream.NewMessageID(p.source.name, sequence, storedAtMillis).String()
	}
	p.list.Messages, p.sequences, p.totalBytes = append(p.list.Messages, m), append(p.sequences, sequence), p.totalBytes+len(frameTail)
	return true
}

// isFromOrigin reports whether the current message meets the source's condition on dead letters, if it has one.
func (p *pageReader) isFromOrigin() bool {
	if !p.source.isDeadLetterSource {
		return true
	}
	return transaction.IsRedrivenFrom(p.source.name, p.source.origin, router.ParseOrigin(p.filter.frame.Get("x-dead-letter-from")))
}

// NotifyFailure implements stream.BrowseReceiver.
func (p *pageReader) NotifyFailure(err error) { p.err = err }
