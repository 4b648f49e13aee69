package gateway

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"

	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// Response is the content of a message that the gateway itself sends. The zero value is an empty message.
type Response struct{ header, body string }

// PubAck returns the confirmation of a JetStream publish.
func PubAck(sequence uint64, isDuplicate bool) Response {
	end := "}"
	if isDuplicate {
		end = `,"duplicate":true}`
	}
	return Response{body: `{"stream":"` + StreamName + `","seq":` + strconv.FormatUint(sequence, 10) + end}
}

// JetStream's error codes for a bad request and for a message that could not be stored.
const codeBadRequest, codeStoreFailed = 10003, 10077

// ErrorResponse returns the response to a JetStream publish or an API request to subject that has failed.
func ErrorResponse(subject string, e *clienterr.Error) Response {
	text := clienterr.Printable(e.Text)
	switch {
	case strings.HasPrefix(subject, "$SRV."), strings.HasPrefix(subject, "$SYS."), strings.HasPrefix(subject, "$JS.ACK."):
		return Response{header: noRespondersHeader}
	case subject[0] == '$' && (strings.Contains(subject, ".MSG.NEXT.") || strings.Contains(subject, ".DIRECT.GET.")):
		// The client would take a body for a stored message.
		return Response{header: headerVersion + " 400 " + text + LineEnd + LineEnd}
	}
	status, code := http.StatusServiceUnavailable, codeStoreFailed
	switch clienterr.Reason(e) {
	case "denied":
		status, code = http.StatusForbidden, codeBadRequest
	case "request", "destination", "too_large":
		status, code = http.StatusBadRequest, codeBadRequest
	}
	description, _ := json.Marshal(text) // A string can always be encoded.
	return Response{body: fmt.Sprintf(`{"error":{"code":%d,"err_code":%d,"description":%s}}`, status, code, description)}
}

// Unsupported returns the error for a feature that only nats-server has.
func Unsupported(feature string) error {
	return clienterr.Newf("the NATS gateway does not support %s; use the direct port (nats.embedded.listen or your NATS server)", feature)
}

// ConcernsOnePublish reports whether the connection can stay open after a publish has failed with err. It is false if
// another node may succeed, so that the client reconnects.
func ConcernsOnePublish(err error) bool {
	switch e := clienterr.From(err); clienterr.Reason(e) {
	case "request", "destination", "denied", "queue_limit", "queue_full", "store", "too_large":
		return e.Text != ""
	}
	return false
}

// Refusal returns the -ERR for an operation that has failed on a connection that stays open. It is always a permissions
// violation, because that is the only error after which all client libraries keep their connection.
func Refusal(kind Kind, subject, group string, e *clienterr.Error) string {
	text := fmt.Sprintf("Permissions Violation for Publish to %q", subject)
	if kind != Publish {
		text = fmt.Sprintf("Permissions Violation for Subscription to %q", subject)
	}
	if group != "" {
		text += fmt.Sprintf(" using queue %q", group)
	}
	if action, _ := clienterr.DeniedAccess(e); action == "" {
		text += ": " + clienterr.Printable(e.Text)
	}
	return errorLine(text)
}

// FinalError returns the -ERR that precedes the close of a connection. After the login, client libraries reconnect only
// if they know the text. A client therefore gets the text of e only if it would fail in the same way again.
func FinalError(e *clienterr.Error, isLoggedIn bool) string {
	switch reason := clienterr.Reason(e); {
	case reason == "authentication":
		return errorLine("Authorization Violation")
	case reason == "expired": // nats.go recognizes the first part. nats-py reconnects only if it finds the second.
		return errorLine("User Authentication Expired: Stale Connection")
	case reason == "connection_limit":
		return errorLine("Maximum Connections Exceeded")
	case reason == "syntax", reason == "limit", !isLoggedIn:
		return errorLine(clienterr.Printable(e.Text))
	}
	return errorLine("Stale Connection")
}

// errorLine returns an -ERR. Some client libraries read it into a buffer of 4 KiB.
func errorLine(text string) string {
	const maxTextBytes = 2 << 10
	return "-ERR '" + strings.ToValidUTF8(text[:min(len(text), maxTextBytes)], "") + "'" + LineEnd
}
