package admin

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// maxRememberedRefusals is the number of distinct ERROR frames (refusals) that a node remembers for the admin API.
const maxRememberedRefusals = 100

// RefusalLog remembers the ERROR frames that a node most recently sent to clients. The zero value is ready to use. It
// is safe for concurrent use.
type RefusalLog struct {
	mu   sync.Mutex
	list []adminapi.Refusal // guarded by mu; newest first
}

// Add records that an ERROR frame was sent just now. If an entry with the same user, host and text exists, Add
// increments its count and makes it the newest entry.
func (l *RefusalLog) Add(r adminapi.Refusal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r.At, r.Count = time.Now().UTC(), 1
	if i := slices.IndexFunc(l.list, func(o adminapi.Refusal) bool {
		return o.Username == r.Username && o.RemoteHost == r.RemoteHost && o.Text == r.Text
	}); i >= 0 {
		r.Count += l.list[i].Count
		l.list = slices.Delete(l.list, i, i+1)
	}
	l.list = slices.Insert(l.list[:min(len(l.list), maxRememberedRefusals-1)], 0, r)
}

// List returns a copy of the refusals, newest first.
func (l *RefusalLog) List() []adminapi.Refusal {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.list)
}

func handleRefusals(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, _ *http.Request) (adminapi.RefusalList, error) { return s.Refusals(ctx) })
}

func handleCompatibilityWarnings(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, _ *http.Request) (adminapi.CompatibilityWarningList, error) {
		return s.CompatibilityWarnings(ctx)
	})
}
