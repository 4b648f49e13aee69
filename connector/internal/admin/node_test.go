package admin_test

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/admin"
)

// timedOutServer is an admin.Server whose request to remove a node gets no response from NATS.
type timedOutServer struct{ stubServer }

func (timedOutServer) RemoveNode(_ context.Context, name string, _ bool) (adminapi.Step, error) {
	return adminapi.Step{}, fmt.Errorf("removing node %s: %w", name, context.DeadlineExceeded)
}

// TestRemoveNodeErrors checks that the API explains an error of NATS, and that a read-only handler removes no node.
func TestRemoveNodeErrors(t *testing.T) {
	handler := admin.Handler(timedOutServer{}, http.NotFoundHandler(), http.NotFoundHandler())
	for want, h := range map[string]http.Handler{
		`503 {"error":"removing node a: NATS did not respond in time`: handler,
		`405 {"error":"this admin API is read-only`:                   admin.ReadOnlyHandler(handler),
	} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodDelete, "/api/v1/nodes/a", nil))
		if got := fmt.Sprint(w.Code, " ", w.Body); !strings.HasPrefix(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
