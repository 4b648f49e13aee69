package admin

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"
)

// maxRememberedRefusals is the number of distinct ERROR frames (refusals) that a node remembers for the admin API.
const maxRememberedRefusals = 100

// Refusal describes an ERROR frame that was sent to a client one or more times.
type Refusal struct {
	At         time.Time `json:"at"` // When this ERROR frame was last sent.
	Count      int       `json:"count"`
	Node       string    `json:"node"`
	Username   string    `json:"username"` // Empty if the client had not logged in yet.
	Roles      []string  `json:"roles,omitempty"`
	RemoteHost string    `json:"remote_host"`
	// Reason is the category of the error, as used for the "reason" label of the metric natstomp_errors_total.
	Reason string `json:"reason"`
	Text   string `json:"text"`
	// Action and Destination describe the request that the authorization policy denied. They are empty for other
	// errors.
	Action      string `json:"action,omitempty"`
	Destination string `json:"destination,omitempty"`
}

// RefusalList lists the ERROR frames that any node recently sent to clients, newest first.
type RefusalList struct {
	Refusals          []Refusal `json:"refusals"`
	UnresponsiveNodes []string  `json:"silent_nodes"`
}

// RefusalLog remembers the ERROR frames that a node most recently sent to clients. The zero value is ready to use. It
// is safe for concurrent use.
type RefusalLog struct {
	mu   sync.Mutex
	list []Refusal // guarded by mu; newest first
}

// Add records that an ERROR frame was sent just now. If an entry with the same user, host and text exists, Add
// increments its count and makes it the newest entry.
func (l *RefusalLog) Add(r Refusal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r.At, r.Count = time.Now().UTC(), 1
	if i := slices.IndexFunc(l.list, func(o Refusal) bool {
		return o.Username == r.Username && o.RemoteHost == r.RemoteHost && o.Text == r.Text
	}); i >= 0 {
		r.Count += l.list[i].Count
		l.list = slices.Delete(l.list, i, i+1)
	}
	l.list = slices.Insert(l.list[:min(len(l.list), maxRememberedRefusals-1)], 0, r)
}

// List returns a copy of the refusals, newest first.
func (l *RefusalLog) List() []Refusal {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.list)
}

func handleRefusals(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, _ *http.Request) (RefusalList, error) { return s.Refusals(ctx) })
}
