package clienterr

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// TestErrorTexts checks that From keeps the text of known errors and hides that of internal errors, and that Encode
// removes control characters and limits the size of the frame.
func TestErrorTexts(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		err            error
		want           string
		wantRecognized bool
	}{
		{New("slow_consumer", "slow consumer"), "slow consumer", true},
		{&frame.LimitError{Name: "body", Max: 10, Got: 11}, "body too large, limits.body is 10 (got 11)", true},
		{&frame.SyntaxError{Text: "no colon"}, "no colon", true},
		{errors.New("dial tcp 10.0.0.1: secret"), "internal error", false},
	} {
		e := From(tt.err)
		if isRecognized := e.reason != reasonInternal; e.Text != tt.want || isRecognized != tt.wantRecognized {
			t.Errorf("%v: got %q, %t, want %q, %t", tt.err, e.Text, isRecognized, tt.want, tt.wantRecognized)
		}
	}
	errorFrame := Encode(frame.V12, Newf("a\r\nb\x00\x1b[31m\u2028%s", strings.Repeat("x", 10_000)), "r\n1")
	if n := strings.Count(string(errorFrame), "\x00"); n != 1 || len(errorFrame) > 2_500 || strings.Contains(string(errorFrame), "\x1b") {
		t.Errorf("got %q, want a single frame of at most 2,500 bytes without escape characters", errorFrame)
	}
}

// TestReasons checks the reason of each kind of error, and that every reason in clientErrorsByCause is listed in
// AllReasons.
func TestReasons(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		err  error
		want string
	}{
		{New("slow_consumer", "x"), "slow_consumer"},
		{errQueueFull, "queue_full"},
		{Newf("header x"), "request"},
		{&frame.SyntaxError{Text: "x"}, "syntax"},
		{&frame.LimitError{Name: "body"}, "limit"},
		{&router.Error{Text: "x"}, "destination"},
		{errors.New("x"), "internal"},
		{fmt.Errorf("storing: %w", stream.ErrQueueFull), "queue_full"},
		{fmt.Errorf("storing: %w", context.DeadlineExceeded), "nats_unavailable"},
	} {
		if got := Reason(From(tt.err)); got != tt.want {
			t.Errorf("%v: got %s, want %s", tt.err, got, tt.want)
		}
	}
	for _, entry := range clientErrorsByCause {
		if reason := Reason(entry.clientErr); !slices.Contains(AllReasons, reason) {
			t.Errorf("%v: reason %s is missing from Reasons", entry.cause, reason)
		}
	}
}
