package admin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/safetext"
)

// requestTimeout bounds the handling of one API request.
const requestTimeout = 8 * time.Second

// jsonHandler returns a handler that calls f with a timeout and responds with the result as JSON.
func jsonHandler[T any](f func(ctx context.Context, r *http.Request) (T, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeout(r.Context(), requestTimeout)
		defer cancel()
		v, err := f(ctx, r)
		if err != nil {
			writeError(w, r, err)
			return
		}
		writeJSON(w, http.StatusOK, v)
	})
}

// handleGet returns the handler for a request without parameters.
func handleGet[T any](get func(ctx context.Context) (T, error)) http.Handler {
	return jsonHandler(func(ctx context.Context, _ *http.Request) (T, error) { return get(ctx) })
}

// handleList returns the handler for a list that the query parameters filter, sort and page.
func handleList[Query, Page any](parse func(url.Values) (Query, error), list func(context.Context, Query) (Page, error)) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (page Page, _ error) {
		q, err := parse(r.URL.Query())
		if err != nil {
			return page, err
		}
		return list(ctx, q)
	})
}

// handleObject returns a handler that calls f with the value of a wildcard in the path, such as "name".
func handleObject[T any](wildcard string, f func(ctx context.Context, name string) (T, error)) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (T, error) { return f(ctx, r.PathValue(wildcard)) })
}

// handleRemove is like handleObject, for a request that responds with the number of messages it has removed.
func handleRemove[N int | uint64](wildcard string, remove func(ctx context.Context, name string) (N, error)) http.Handler {
	return handleObject(wildcard, func(ctx context.Context, name string) (map[string]N, error) {
		n, err := remove(ctx, name)
		return map[string]N{"messages": n}, err
	})
}

// intParam parses a query parameter in the range 0 to maxValue. It returns defaultValue if the parameter is absent.
func intParam(values url.Values, name string, defaultValue, maxValue int) (int, error) {
	text := values.Get(name)
	if text == "" {
		return defaultValue, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 0 || n > maxValue {
		return 0, &StatusError{http.StatusBadRequest, fmt.Sprintf("invalid %s %q: must be a number from 0 to %d", name, text, maxValue)}
	}
	return n, nil
}

// decodeRequest decodes the request's body, one JSON value of at most maxBytes, into v. An empty body leaves v
// unchanged. An unknown field is an error. All errors are of the type *StatusError.
func decodeRequest(r *http.Request, maxBytes int64, v any) error {
	data, err := io.ReadAll(io.LimitReader(r.Body, maxBytes+1))
	if int64(len(data)) > maxBytes {
		return &StatusError{http.StatusRequestEntityTooLarge, fmt.Sprintf("the request body is larger than %d bytes", maxBytes)}
	}
	if err == nil && len(data) > 0 {
		decoder := json.NewDecoder(bytes.NewReader(data))
		decoder.DisallowUnknownFields()
		if err = decoder.Decode(v); err == nil && len(bytes.TrimSpace(data[decoder.InputOffset():])) > 0 {
			err = errors.New("text follows the JSON object")
		}
	}
	var typeErr *json.UnmarshalTypeError
	switch {
	case err == nil:
		return nil
	case errors.As(err, &typeErr) && typeErr.Field != "":
		err = fmt.Errorf("the field %s has a value of the wrong type or format", typeErr.Field)
	case errors.As(err, &typeErr):
		err = errors.New("it must be a JSON object")
	}
	return &StatusError{http.StatusBadRequest, "invalid request body: " + strings.TrimPrefix(err.Error(), "json: ")}
}

func setResponseHeaders(w http.ResponseWriter, contentType string) {
	w.Header().Set("Content-Type", contentType)
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Content-Type-Options", "nosniff")
}

// writeJSON writes a response with v as its body.
func writeJSON(w http.ResponseWriter, status int, v any) {
	setResponseHeaders(w, "application/json")
	w.WriteHeader(status)
	// A write error means that the client has disconnected, so the error is ignored.
	_ = safetext.NewJSONEncoder(w).Encode(v)
}

// writeText writes a response with a plain-text body.
func writeText(w http.ResponseWriter, status int, text string) {
	setResponseHeaders(w, "text/plain;charset=utf-8")
	w.WriteHeader(status)
	// A write error means that the client has disconnected, so the error is ignored.
	_, _ = io.WriteString(w, text)
}

// writeError writes an error response: {"error":"..."} for paths under /api/v1/, and plain text for others.
func writeError(w http.ResponseWriter, r *http.Request, err error) {
	status, text := describeError(r, err)
	if caller := CallerOf(r.Context()); status == http.StatusForbidden && caller.Audit != nil {
		caller.Audit.Warn("admin.denied", "by", caller.Name, "request", r.Pattern, "reason", clienterr.Printable(text))
	}
	if strings.HasPrefix(r.URL.Path, "/api/v1/") {
		writeJSON(w, status, map[string]string{"error": text})
	} else {
		writeText(w, status, text+"\n")
	}
}

// describeError returns the status and the text with which a request fails.
func describeError(r *http.Request, err error) (status int, text string) {
	if statusErr, ok := errors.AsType[*StatusError](err); ok {
		return statusErr.Status, err.Error()
	}
	if CallerOf(r.Context()).IsTeamMember && !isMutating(r) { // A failed listing can name any stream.
		return http.StatusServiceUnavailable, "the request failed: try again later, or ask an administrator"
	}
	return http.StatusServiceUnavailable, warning.Explain(err).Error()
}
