package resolve

import (
	"slices"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

// TestQueueSettings checks that a queue gets its settings from the first matching entry of queues.settings, and the
// remaining values from the queues section.
func TestQueueSettings(t *testing.T) {
	q := config.DefaultQueues()
	q.Declare = []string{"kept", "/queue/kept/too"}
	q.Settings = []config.QueueSetting{
		{Queue: "a.b", Exclusive: true, MaxAge: time.Hour, MaxDeliveries: 2},
		{Queue: "*-user*", Expires: time.Minute},
		{Queue: "a.*", Prioritized: true, AckTimeout: time.Minute, MaxBytes: 5 << 20},
	}
	r, err := router.New(config.DefaultDestinations())
	if err != nil {
		t.Fatal(err)
	}
	declaredChannels, err := DeclaredQueues(r, q.Declare)
	if err != nil {
		t.Fatal(err)
	}
	const gib = 1 << 30
	for channel, want := range map[string]queue.Settings{
		"a":        {MaxBytes: gib},
		"a.b":      {MaxBytes: gib, MaxAge: time.Hour, IsExclusive: true},
		"a.c":      {MaxBytes: 5 << 20, IsPrioritized: true},
		"e-user7":  {MaxBytes: gib, IdleExpiry: time.Minute, HasOwnExpiry: true},
		"kept":     {MaxBytes: gib, IsDeclared: true},
		"kept.too": {MaxBytes: gib, IsDeclared: true},
	} {
		if got := BridgeQueueSettings(&q, declaredChannels, false)(channel); got != want {
			t.Errorf("%s: got %+v, want %+v", channel, got, want)
		}
	}
	for channel, want := range map[string]config.QueueSetting{
		"a":   {AckTimeout: 10 * time.Minute, MaxDeliveries: 5},
		"a.b": {AckTimeout: 10 * time.Minute, MaxDeliveries: 2},
		"a.c": {AckTimeout: time.Minute, MaxDeliveries: 5},
	} {
		got := QueueSettingFor(&q, channel)
		if got.AckTimeout != want.AckTimeout || got.MaxDeliveries != want.MaxDeliveries {
			t.Errorf("%s: got %+v, want %+v", channel, got, want)
		}
	}
}

// TestQueuesOnExternalNATSAreUnlimitedByDefault checks that a queue on an external NATS server has no size limit unless
// one is configured. A default limit would make JetStream reserve that much storage for every queue.
func TestQueuesOnExternalNATSAreUnlimitedByDefault(t *testing.T) {
	q := config.DefaultQueues()
	q.Settings = []config.QueueSetting{{Queue: "set", MaxBytes: 5 << 20}}
	for channel, want := range map[string]int64{"a": 0, "set": 5 << 20} {
		if got := BridgeQueueSettings(&q, nil, true)(channel).MaxBytes; got != want {
			t.Errorf("%s: got %d bytes, want %d", channel, got, want)
		}
	}
}

func TestMatchesQueuePattern(t *testing.T) {
	for _, tt := range []struct {
		pattern                               string
		matchingChannels, nonMatchingChannels []string
	}{
		{"a.b", []string{"a.b"}, []string{"a", "a.b.c", "b.a"}},
		{"*", []string{"a", "errors-user1"}, []string{"a.b"}},
		{">", []string{"a", "a.b.c"}, nil},
		{"a.>", []string{"a.b", "a.b.c"}, []string{"a", "b.a"}},
		{"*-user*", []string{"errors-user1", "-user", "a-user-user"}, []string{"user", "errors", "a.b-user1", "b-user1.a"}},
		{"a*b*c", []string{"abc", "axbyc", "abbcc"}, []string{"ac", "acb", "ab", "xabc"}},
		{"a*a", []string{"aa", "aba"}, []string{"a"}},
		{"x.*-q.>", []string{"x.a-q.b"}, []string{"x.a-q", "x.q.b"}},
	} {
		for _, channel := range append(tt.matchingChannels, tt.nonMatchingChannels...) {
			if got, want := matchesQueuePattern(tt.pattern, channel), slices.Contains(tt.matchingChannels, channel); got != want {
				t.Errorf("%s matches %s: got %t, want %t", tt.pattern, channel, got, want)
			}
		}
	}
}
