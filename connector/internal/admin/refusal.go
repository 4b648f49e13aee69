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
	At       time.Time `json:"at"` // When this ERROR frame was last sent.
	Count    int       `json:"count"`
	Node     string    `json:"node"`
	Username string    `json:"username"` // Empty if the client had not logged in yet.
	Roles    []string  `json:"roles,omitempty"`
	Host     string    `json:"remote_host"`
	// Reason is the category of the error, as used for the "reason" label of the metric natstomp_errors_total.
	Reason string `json:"reason"`
	Text   string `json:"text"`
	// Action and Destination are set if the policy denied the action.
	Action      string `json:"action,omitempty"`
	Destination string `json:"destination,omitempty"`
}

// RefusalList holds the refusals of all nodes, newest first.
type RefusalList struct {
	Refusals          []Refusal `json:"refusals"`
	UnresponsiveNodes []string  `json:"silent_nodes"`
}

// Refusals stores the most recent refusals of a node. The zero value is ready to use. It is safe for concurrent use.
type Refusals struct {
	mu   sync.Mutex
	list []Refusal // guarded by mu; newest first
}

// Add records a refusal at the current time. Refusals with the same user, host and text share one entry with a count.
func (l *Refusals) Add(r Refusal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r.At, r.Count = time.Now().UTC(), 1
	if i := slices.IndexFunc(l.list, func(o Refusal) bool { return o.Username == r.Username && o.Host == r.Host && o.Text == r.Text }); i >= 0 {
		r.Count += l.list[i].Count
		l.list = slices.Delete(l.list, i, i+1)
	}
	l.list = slices.Insert(l.list[:min(len(l.list), maxRememberedRefusals-1)], 0, r)
}

// List returns a copy of the refusals, newest first.
func (l *Refusals) List() []Refusal {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.list)
}

func handleRefusals(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, _ *http.Request) (RefusalList, error) { return s.Refusals(ctx) })
}
