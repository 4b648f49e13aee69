package admin

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// DurableServer is the part of Server that manages durable subscriptions and the queues of virtual topics. An id is
// DurableSubscription.ID, or the name or destination of a virtual-topic queue.
type DurableServer interface {
	// DurableSubscriptions returns a page of subscriptions.
	DurableSubscriptions(ctx context.Context, q DurableQuery) (DurablePage, error)
	// DurableSubscription returns a subscription and its attached clients.
	DurableSubscription(ctx context.Context, id string) (DurableDetail, error)
	// PeekDurable returns the first messages of a subscription's backlog without consuming them.
	PeekDurable(ctx context.Context, id string, limit int) (MessageList, error)
	// PurgeDurable discards the backlog of a subscription. lastSeq is 0, or the LastSeq of an earlier result.
	PurgeDurable(ctx context.Context, id string, lastSeq uint64) (DurablePurgeResult, error)
	// DeleteDurable deletes a subscription that has no attached client, and returns the size of its backlog.
	DeleteDurable(ctx context.Context, id string) (uint64, error)
}

// The values of DurableSubscription.Kind.
const (
	KindDurable      = "durable"
	KindVirtualQueue = "virtual-topic-queue"
)

// DurableSubscription is the JSON form of a durable subscription or a virtual-topic queue. Clients choose its Name,
// Owner, ClientID, Destination and Selector.
type DurableSubscription struct {
	ID          string `json:"id"` // 12 lowercase letters and digits.
	Kind        string `json:"kind"`
	Name        string `json:"name"`
	Owner       string `json:"owner"`     // The user who created the subscription. It may be empty.
	ClientID    string `json:"client_id"` // The client-id that is part of the subscription's name. It may be empty.
	Destination string `json:"destination"`
	Selector    string `json:"selector"` // The result of ShortenSelector. Empty if there is no selector.
	Stream      string `json:"stream"`   // Stream and Consumer name the JetStream stream and consumer.
	Consumer    string `json:"consumer"`
	// MessageCount is the size of the backlog. It includes unacked messages, and those that the selector will skip.
	MessageCount    uint64     `json:"messages"`
	OldestMessageAt *time.Time `json:"oldest_at"` // null if the backlog is empty or has not been read yet.
	IsAttached      bool       `json:"attached"`
	Nodes           []string   `json:"nodes"` // The nodes on which clients are attached.
	// LastActiveAt is the time of the last delivery or ack, or the current time if IsAttached is true.
	LastActiveAt time.Time `json:"last_attached_at"`
	CreatedAt    time.Time `json:"created_at"`
	// ExpiresSeconds is how long the subscription may have no client before it is deleted. 0 means no limit.
	ExpiresSeconds float64 `json:"expires_seconds"`
	// Warning is a short warning if the subscription needs attention, and otherwise empty.
	Warning string `json:"remark"`
}

// DurableDetail is a subscription with its attached clients. The clients with the most unacked messages come first.
type DurableDetail struct {
	DurableSubscription
	Unacked           int               `json:"unacked"` // The sum over Subscribers.
	Subscribers       []QueueSubscriber `json:"readers"`
	UnresponsiveNodes []string          `json:"silent_nodes"` // See DurablePage.
}

// DurablePage is one page of the subscription list.
type DurablePage struct {
	Subscriptions []DurableSubscription `json:"subscriptions"`
	Total         int                   `json:"total"`    // Number of matching subscriptions on all pages.
	Attached      int                   `json:"attached"` // How many of those have an attached client.
	MessageCount  uint64                `json:"messages"` // The sum of their backlogs.
	// OfflineCount is the number of subscriptions that are missing because no NATS server responds for them.
	OfflineCount int `json:"offline"`
	// UnresponsiveNodes lists the nodes that did not respond. Their clients do not count as attached.
	UnresponsiveNodes []string `json:"silent_nodes"`
}

// DurablePurgeResult is the result of purging a subscription.
type DurablePurgeResult struct {
	RemovedCount uint64 `json:"messages"`
	HasMore      bool   `json:"more"` // True if the request ran out of time.
	// LastSeq is the value to pass to the next request, so that messages that have arrived meanwhile are not purged.
	LastSeq uint64 `json:"last_seq"`
}

// DurableQuery filters, sorts and pages the subscription list. Empty filters match all subscriptions.
type DurableQuery struct {
	Search        string // Case-insensitive substring of the ID, name, owner, client ID or destination.
	Kind          string
	State         string // "attached" or "detached".
	SortKey       string // One of the keys of durableComparators.
	Offset, Limit int
}

// durableComparators maps each sort key to its comparison function. Ties are sorted by name.
var durableComparators = map[string]func(a, b *DurableSubscription) int{
	"name":          func(_, _ *DurableSubscription) int { return 0 },
	"owner":         func(a, b *DurableSubscription) int { return cmp.Compare(a.Owner, b.Owner) },
	"destination":   func(a, b *DurableSubscription) int { return cmp.Compare(a.Destination, b.Destination) },
	"messages":      func(a, b *DurableSubscription) int { return cmp.Compare(b.MessageCount, a.MessageCount) },
	"last_attached": func(a, b *DurableSubscription) int { return a.LastActiveAt.Compare(b.LastActiveAt) },
	"oldest": func(a, b *DurableSubscription) int {
		switch {
		case a.OldestMessageAt != nil && b.OldestMessageAt != nil:
			return a.OldestMessageAt.Compare(*b.OldestMessageAt)
		case a.OldestMessageAt != nil:
			return -1
		case b.OldestMessageAt != nil:
			return 1
		}
		return 0
	},
}

// maxDurablesPerPage is the maximum number of subscriptions in one response.
const maxDurablesPerPage = 10_000

func parseDurableQuery(values url.Values) (DurableQuery, error) {
	q := DurableQuery{Search: values.Get("search"), Kind: values.Get("kind"), State: values.Get("state"), SortKey: cmp.Or(values.Get("sort"), "name")}
	switch {
	case durableComparators[q.SortKey] == nil:
		return q, &StatusError{http.StatusBadRequest, fmt.Sprintf("invalid sort %q: must be name, owner, destination, messages, oldest or last_attached", q.SortKey)}
	case q.Kind != "" && q.Kind != KindDurable && q.Kind != KindVirtualQueue:
		return q, &StatusError{http.StatusBadRequest, fmt.Sprintf("invalid kind %q: must be %s or %s", q.Kind, KindDurable, KindVirtualQueue)}
	case q.State != "" && q.State != "attached" && q.State != "detached":
		return q, &StatusError{http.StatusBadRequest, fmt.Sprintf("invalid state %q: must be attached or detached", q.State)}
	}
	var err error
	if q.Limit, err = intParam(values, "limit", 100, maxDurablesPerPage); err == nil {
		q.Offset, err = intParam(values, "offset", 0, 1_000_000)
	}
	return q, err
}

// Page filters and sorts all in place, and returns the requested page. It does not set OfflineCount and
// UnresponsiveNodes.
func (q DurableQuery) Page(all []DurableSubscription) DurablePage {
	// Dots and slashes are equivalent in a destination.
	normalize := func(text string) string { return strings.ReplaceAll(strings.ToLower(text), "/", ".") }
	search := normalize(q.Search)
	all = slices.DeleteFunc(all, func(s DurableSubscription) bool {
		return q.Kind != "" && q.Kind != s.Kind || q.State != "" && s.IsAttached != (q.State == "attached") ||
			!slices.ContainsFunc([]string{s.ID, s.Name, s.Owner, s.ClientID, s.Destination}, func(text string) bool {
				return strings.Contains(normalize(text), search)
			})
	})
	slices.SortFunc(all, func(a, b DurableSubscription) int {
		return cmp.Or(durableComparators[q.SortKey](&a, &b), cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
	})
	n := len(all)
	page := DurablePage{Subscriptions: append([]DurableSubscription{}, all[min(q.Offset, n):min(q.Offset+q.Limit, n)]...), Total: n}
	for i := range all {
		if page.MessageCount += all[i].MessageCount; all[i].IsAttached {
			page.Attached++
		}
	}
	return page
}

// DurableSubscribers returns the connection's subscriptions that are attached to the durable subscription id.
func (c *Connection) DurableSubscribers(id string) (list []QueueSubscriber) {
	for _, s := range c.Subscriptions {
		if s.DurableID == id {
			list = append(list, QueueSubscriber{c.ID, c.Node, c.ClientID, c.Username, c.RemoteAddr, s.ID, s.Ack, s.Unacked, s.ConsumerOptions})
		}
	}
	return list
}

func handleDurables(s DurableServer) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (DurablePage, error) {
		q, err := parseDurableQuery(r.URL.Query())
		if err != nil {
			return DurablePage{}, err
		}
		return s.DurableSubscriptions(ctx, q)
	})
}

// handleDurable returns a handler that calls f with the id in the path.
func handleDurable[T any](f func(ctx context.Context, id string) (T, error)) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (T, error) { return f(ctx, r.PathValue("id")) })
}

func handleDurableMessages(s DurableServer) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (MessageList, error) {
		limit, err := intParam(r.URL.Query(), "limit", defaultMessageLimit, maxMessageLimit)
		if err != nil {
			return MessageList{}, err
		}
		return s.PeekDurable(ctx, r.PathValue("id"), limit)
	})
}

func handlePurgeDurable(s DurableServer) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (DurablePurgeResult, error) {
		lastSeq, err := intParam(r.URL.Query(), "last_seq", 0, math.MaxInt)
		if err != nil {
			return DurablePurgeResult{}, err
		}
		return s.PurgeDurable(ctx, r.PathValue("id"), uint64(lastSeq))
	})
}

func handleDeleteDurable(s DurableServer) http.Handler {
	type result struct {
		RemovedCount uint64 `json:"messages"`
	}
	return handleDurable(func(ctx context.Context, id string) (result, error) {
		n, err := s.DeleteDurable(ctx, id)
		return result{n}, err
	})
}
