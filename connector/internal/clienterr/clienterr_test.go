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

func TestErrorTexts(t *testing.T) {
	for _, tt := range []struct {
		err   error
		want  string
		known bool
	}{
		{New("slow_consumer", "slow consumer"), "slow consumer", true},
		{&frame.LimitError{Name: "body", Max: 10, Got: 11}, "body too large, limits.body is 10 (got 11)", true},
		{&frame.SyntaxError{Text: "no colon"}, "no colon", true},
		{errors.New("dial tcp 10.0.0.1: secret"), "internal error", false},
	} {
		e := From(tt.err)
		if known := e.reason != internal; e.Text != tt.want || known != tt.known {
			t.Errorf("%v: got %q, %t, want %q, %t", tt.err, e.Text, known, tt.want, tt.known)
		}
	}
	long := Encode(frame.V12, Newf("a\r\nb\x00\x1b[31m\u2028%s", strings.Repeat("x", 10_000)), "r\n1")
	if n := strings.Count(string(long), "\x00"); n != 1 || len(long) > 2_500 || strings.Contains(string(long), "\x1b") {
		t.Errorf("not one clean frame of bounded size: %q", long)
	}
}

// TestReasons holds what faults are counted as to the list that the metrics know.
func TestReasons(t *testing.T) {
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
	for _, known := range errorTable {
		if reason := Reason(known.as); !slices.Contains(Reasons, reason) {
			t.Errorf("%v: %s is not counted", known.fault, reason)
		}
	}
}
