package admin

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
)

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
