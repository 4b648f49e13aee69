package message

import (
	"bytes"
	"errors"
	"fmt"
	"regexp"
	"strings"
)

// DefaultHeaders holds the headers that are added to every MESSAGE that lacks them. It is immutable. A nil
// *DefaultHeaders adds no headers.
type DefaultHeaders struct{ headers []defaultHeader }

type defaultHeader struct {
	name, value string
	pattern     []byte // the argument for hasEncodedHeader
	line        string // the encoded header, which is the same in all STOMP versions
}

// NewDefaultHeaders encodes entries of the form name:value. They must have different names and pass
// [CheckDefaultHeader]. The result is nil if there are no entries.
func NewDefaultHeaders(entries []string) *DefaultHeaders {
	if len(entries) == 0 {
		return nil
	}
	d := &DefaultHeaders{}
	for _, entry := range entries {
		name, value, _ := strings.Cut(entry, ":")
		d.headers = append(d.headers, defaultHeader{name, value, []byte("\n" + name + ":"), entry + "\n"})
	}
	return d
}

// defaultHeaderPattern matches a header that no STOMP version escapes or trims. The value is printable ASCII without a
// colon or backslash, and has spaces only between its words.
var defaultHeaderPattern = regexp.MustCompile(`^[\w.-]+:[!-9;-\[\]-~]+( +[!-9;-\[\]-~]+)*$`)

const maxDefaultHeaderBytes = 256

// CheckDefaultHeader returns an error if entry is not of the form name:value, or if the header would tell consumers
// something false about a message. The text of the error is meant to follow the quoted entry.
func CheckDefaultHeader(entry string) error {
	if len(entry) > maxDefaultHeaderBytes {
		return fmt.Errorf("is longer than %d bytes", maxDefaultHeaderBytes)
	}
	if !defaultHeaderPattern.MatchString(entry) {
		return errors.New("must be name:value in printable ASCII, without a backslash, a second colon or a space around the colon")
	}
	if entry == "redelivered:false" || entry == "expires:0" {
		return nil
	}
	name, _, _ := strings.Cut(entry, ":")
	switch name {
	case timestampHeader, ExpiresHeader, stompDueHeader, "browser", "reply-to", "correlation-id", "user-id",
		"original-destination", "dlqDeliveryFailureCause", "x-first-death-queue", "x-first-death-reason":
	default:
		if !isBrokerHeader(name) && !isReservedHeader(name) {
			return nil
		}
	}
	return errors.New("is a header that only natstomp or the sender of a message can set")
}

// appendMissing appends the default headers that are not yet in dst[start:].
func (d *DefaultHeaders) appendMissing(dst []byte, start int) []byte {
	if d == nil {
		return dst
	}
	encoded := dst[start:]
	for i := range d.headers {
		if h := &d.headers[i]; !hasEncodedHeader(encoded, h.pattern) {
			dst = append(dst, h.line...)
		}
	}
	return dst
}

// lookup returns the default value of the named header.
func (d *DefaultHeaders) lookup(name string) (string, bool) {
	if d == nil {
		return "", false
	}
	for i := range d.headers {
		if h := &d.headers[i]; h.name == name {
			return h.value, true
		}
	}
	return "", false
}

// hasEncodedHeader reports whether the header lines in encoded have a certain header after the first line. pattern is a
// line feed, the header's name and a colon. It cannot match elsewhere, because no encoded header contains a line feed.
func hasEncodedHeader(encoded, pattern []byte) bool { return bytes.Contains(encoded, pattern) }
