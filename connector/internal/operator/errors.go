package operator

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/natstomp/natstomp/connector/internal/admin"
)

// ErrNotStarted means that the server has not been started yet.
var ErrNotStarted = errors.New("not started")

// statusError returns an error with an HTTP status and a formatted text.
func statusError(status int, format string, args ...any) error {
	return &admin.StatusError{Status: status, Text: fmt.Sprintf(format, args...)}
}

func badRequestError(format string, args ...any) error {
	return statusError(http.StatusBadRequest, format, args...)
}

func forbiddenError(format string, args ...any) error {
	return statusError(http.StatusForbidden, format, args...)
}

func notFoundError(format string, args ...any) error {
	return statusError(http.StatusNotFound, format, args...)
}

func conflictError(format string, args ...any) error {
	return statusError(http.StatusConflict, format, args...)
}
