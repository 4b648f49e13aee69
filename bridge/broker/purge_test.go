package broker_test

import (
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

// TestPurgeKeepsLaterMessages takes the steps of TestPurgeDeletesLaterMessages in test/natsserver. With large messages,
// the second purge takes the fast path.
func TestPurgeKeepsLaterMessages(t *testing.T) {
	t.Parallel()
	for _, size := range []int{1, 900_000} {
		b, ctx := startWithStream(t, testConfig(t)), t.Context()
		s, err := b.JS.UpdateStream(ctx, jetstream.StreamConfig{Name: "S", Subjects: []string{"s", "s.>"}})
		must(t, err)
		add := func(count, size int) {
			for i := range count {
				_, err := b.JS.Publish(ctx, []string{"s", "s.a.b"}[i%2], make([]byte, size))
				must(t, err)
			}
		}
		purge := func(seq, wantPurged, wantLeft uint64) {
			t.Helper()
			purged, purgeErr := b.PurgeSubjectBefore(ctx, "S", ">", seq)
			info, err := s.Info(ctx)
			must(t, purgeErr, err)
			if purged != wantPurged || info.State.Msgs != wantLeft {
				t.Errorf("size %d, before %d: purged %d and left %d, want %d and %d", size, seq, purged, info.State.Msgs, wantPurged, wantLeft)
			}
		}
		add(5, 1)
		must(t, s.DeleteMsg(ctx, 5), s.DeleteMsg(ctx, 4))
		purge(4, 3, 0)
		add(40, size)
		purge(7, 1, 39)
	}
}
