package admin_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/admin"
)

func (populatedServer) Backup(context.Context, io.Writer) error { return nil }

func (populatedServer) Restore(context.Context, io.Reader, bool, int) (adminapi.BackupSummary, error) {
	return newPopulated[adminapi.BackupSummary](), nil
}

// failingBackupServer is an admin.Server whose backup fails after its first bytes.
type failingBackupServer struct{ stubServer }

func (failingBackupServer) Backup(_ context.Context, w io.Writer) error {
	_, err := io.WriteString(w, "PK")
	return errors.Join(err, errors.New("a stream is offline"))
}

// TestFailedBackupAbortsResponse checks that an HTTP client cannot take a backup that has failed halfway for complete.
func TestFailedBackupAbortsResponse(t *testing.T) {
	srv := httptest.NewServer(admin.Handler(failingBackupServer{}, http.NotFoundHandler(), http.NotFoundHandler()))
	defer srv.Close()
	response, err := srv.Client().Post(srv.URL+"/api/v1/backup", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if !errors.Is(err, io.ErrUnexpectedEOF) || !strings.HasSuffix(string(body), "\nnatstomp backup failed: a stream is offline\n") {
		t.Errorf("got %q, %v", body, err)
	}
}

func TestReadOnlyHandlerRefusesBackupAndRestore(t *testing.T) {
	handler := admin.ReadOnlyHandler(admin.Handler(populatedServer{}, http.NotFoundHandler(), http.NotFoundHandler()))
	for _, request := range []string{"POST /api/v1/backup", "GET /api/v1/backup", "POST /api/v1/restore"} {
		method, path, _ := strings.Cut(request, " ")
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest(method, path, nil))
		if w.Code != http.StatusMethodNotAllowed {
			t.Errorf("%s: got %d", request, w.Code)
		}
	}
}
