package warning

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

func TestExplain(t *testing.T) {
	noLeader := &jetstream.APIError{Code: 503, ErrorCode: 10008, Description: "JetStream system temporarily unavailable"}
	unknown := &jetstream.APIError{Code: 400, ErrorCode: 19999, Description: "odd (very) request"}
	for _, tt := range []struct {
		err            error
		prefix, suffix string
	}{
		{fmt.Errorf("listing queues: %w", noLeader), "listing queues: the cluster has no leader", "to see what is down"},
		{fmt.Errorf("adding replicas failed (%s); wait", noLeader.Error()), "adding replicas failed (the cluster has no leader", "down); wait"},
		{fmt.Errorf("failed (%w); wait", unknown), "failed (NATS refused the request: odd (very) request); wait", ""},
		{jetstream.ErrJetStreamNotEnabledForAccount, "JetStream is not enabled", "account"},
		{fmt.Errorf("purging: %w", context.DeadlineExceeded), "purging: NATS did not respond in time", "down"},
		{nats.ErrNoResponders, "no NATS server responded", "down"},
		{nats.ErrReconnectBufExceeded, "this node is not connected to NATS", "correct"},
		{errors.New("queue not found"), "queue not found", "queue not found"},
	} {
		got := Explain(tt.err)
		if text := got.Error(); !strings.HasPrefix(text, tt.prefix) || !strings.HasSuffix(text, tt.suffix) || strings.Contains(text, "nats: ") {
			t.Errorf("%v: got %q, want %q...%q", tt.err, text, tt.prefix, tt.suffix)
		}
		if !errors.Is(got, tt.err) {
			t.Errorf("%v: the explanation does not wrap the error", tt.err)
		}
		if again := ExplainText(got.Error()); again != got.Error() {
			t.Errorf("%v: explaining the explanation changed it to %q", tt.err, again)
		}
	}
	if err := Explain(nil); err != nil {
		t.Errorf("got %v for nil", err)
	}
}
