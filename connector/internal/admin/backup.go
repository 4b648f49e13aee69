package admin

import (
	"io"
	"net/http"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// transferStallTimeout is how long the sender or receiver of a backup may make no progress.
const transferStallTimeout = time.Minute

// handleBackup streams a backup. Its method is POST, so that it needs the permission to make changes.
func handleBackup(s Server) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		setResponseHeaders(w, "application/zip")
		out := &backupWriter{w: w}
		// The error is ignored, because the host application's HTTP server may not support deadlines.
		defer func() { _ = http.NewResponseController(w).SetWriteDeadline(time.Time{}) }()
		err := s.Backup(r.Context(), out)
		if err == nil {
			return
		}
		if !out.hasStarted {
			writeError(w, r, err)
			return
		}
		// The status has been sent. Abort the response, so that no HTTP client takes it for complete. Errors mean that
		// the client has already disconnected.
		_, _ = io.WriteString(out, adminapi.BackupFailurePrefix+err.Error()+"\n")
		panic(http.ErrAbortHandler)
	})
}

// backupWriter writes a response that may take any time, but must not stall.
type backupWriter struct {
	w          http.ResponseWriter
	hasStarted bool
}

func (b *backupWriter) Write(p []byte) (int, error) {
	b.hasStarted = true
	// The error is ignored, because the host application's HTTP server may not support deadlines.
	_ = http.NewResponseController(b.w).SetWriteDeadline(time.Now().Add(transferStallTimeout))
	n, err := b.w.Write(p)
	_ = http.NewResponseController(b.w).Flush() // The next write reports a broken connection.
	return n, err
}

// backupReader reads a request that may take any time, but must not stall.
type backupReader struct {
	body       io.Reader
	controller *http.ResponseController
}

func (b backupReader) Read(p []byte) (int, error) {
	// The errors are ignored, because the host application's HTTP server may not support deadlines.
	_ = b.controller.SetReadDeadline(time.Now().Add(transferStallTimeout))
	n, err := b.body.Read(p)
	if err == io.EOF {
		_ = b.controller.SetReadDeadline(time.Time{}) // A later timeout would cancel the request.
	}
	return n, err
}

func handleRestore(s Server) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		replace := r.URL.Query().Get("replace")
		if replace != "" && replace != "true" && replace != "false" {
			writeError(w, r, &StatusError{http.StatusBadRequest, "replace must be true or false"})
			return
		}
		dataFormat, isValid := map[string]int{"": 0, "1": 1, "2": 2}[r.URL.Query().Get("data_format")]
		if !isValid {
			writeError(w, r, &StatusError{http.StatusBadRequest, "data_format must be 1 or 2"})
			return
		}
		summary, err := s.Restore(r.Context(), backupReader{r.Body, http.NewResponseController(w)}, replace == "true", dataFormat)
		if err != nil {
			writeError(w, r, err)
			return
		}
		writeJSON(w, http.StatusOK, summary)
	})
}
