package resolve

import (
	"maps"
	"slices"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/connector/config"
)

// DeletingLimits holds the settings that decide which stored messages natstomp deletes. The JSON form is part of the
// storage format.
type DeletingLimits struct {
	Entries          []deletingEntry `json:"entries,omitempty"`
	Declared         []string        `json:"declared,omitempty"`
	AutoDelete       []string        `json:"auto_delete,omitempty"`
	Expires          time.Duration   `json:"expires_ns,omitempty"`
	DeadLetterQueue  string          `json:"dead_letter_queue,omitempty"`
	SessionMaxLength int             `json:"session_max_length,omitempty"` // 0 unless session queues drop messages
	StoreMaxAge      time.Duration   `json:"store_max_age_ns,omitempty"`
	StoreMaxBytes    int64           `json:"store_max_bytes,omitempty"`
	StoreMaxMessages int             `json:"store_max_messages,omitempty"`
	DurableMaxAge    time.Duration   `json:"durable_max_age_ns,omitempty"`
}

// deletingEntry is the part of a config.QueueSetting that belongs in DeletingLimits.
type deletingEntry struct {
	Queue           string        `json:"queue"`
	MaxAge          time.Duration `json:"max_age_ns,omitempty"`
	MaxLength       int           `json:"max_length,omitempty"`
	MaxLengthBytes  int64         `json:"max_length_bytes,omitempty"`
	Overflow        string        `json:"overflow,omitempty"`
	Expires         time.Duration `json:"expires_ns,omitempty"`
	DeadLetterQueue string        `json:"dead_letter_queue,omitempty"`
}

// NewDeletingLimits returns the limits of a configuration. declaredQueues is the result of DeclaredQueues.
func NewDeletingLimits(q *config.Queues, declaredQueues map[string]bool, store config.Store) DeletingLimits {
	l := DeletingLimits{
		Declared:         slices.Sorted(maps.Keys(declaredQueues)),
		AutoDelete:       q.AutoDelete,
		Expires:          q.Expires,
		DeadLetterQueue:  q.DeadLetterQueue,
		StoreMaxAge:      store.MaxAge,
		StoreMaxBytes:    int64(store.MaxBytes),
		StoreMaxMessages: store.MaxMessages,
		DurableMaxAge:    store.DurableMaxAge,
	}
	if len(q.Sessions) > 0 && q.SessionOverflow == queue.DropHead {
		l.SessionMaxLength = q.SessionMaxLength
	}
	for _, s := range q.Settings {
		l.Entries = append(l.Entries, deletingEntry{s.Queue, s.MaxAge, s.MaxLength, int64(s.MaxLengthBytes), s.Overflow, s.Expires, s.DeadLetterQueue})
	}
	return l
}

// QueueSettings returns the function that looks up the limits of a queue. See BridgeQueueSettings.
func (l DeletingLimits) QueueSettings() func(channel string) queue.Settings {
	q := &config.Queues{AutoDelete: l.AutoDelete, Expires: l.Expires, DeadLetterQueue: l.DeadLetterQueue}
	for _, e := range l.Entries {
		q.Settings = append(q.Settings, config.QueueSetting{
			Queue: e.Queue, MaxAge: e.MaxAge, MaxLength: e.MaxLength, MaxLengthBytes: config.Size(e.MaxLengthBytes),
			Overflow: e.Overflow, Expires: e.Expires, DeadLetterQueue: e.DeadLetterQueue,
		})
	}
	declaredQueues := make(map[string]bool)
	for _, channel := range l.Declared {
		declaredQueues[channel] = true
	}
	return BridgeQueueSettings(q, declaredQueues, false)
}

// Store returns the limits of stored topics and durable subscriptions.
func (l DeletingLimits) Store() config.Store {
	return config.Store{
		MaxAge: l.StoreMaxAge, MaxBytes: config.Size(l.StoreMaxBytes), MaxMessages: l.StoreMaxMessages, DurableMaxAge: l.DurableMaxAge,
	}
}
