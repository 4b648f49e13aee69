package stream

import (
	"slices"

	"github.com/nats-io/nats.go/jetstream"
)

// AddFeatures turns on the stream features that natstomp needs and adds the missing subjects.
func AddFeatures(cfg *jetstream.StreamConfig, subjects ...string) {
	cfg.AllowMsgTTL, cfg.AllowAtomicPublish, cfg.AllowDirect = true, true, true
	for _, subject := range subjects {
		if !slices.Contains(cfg.Subjects, subject) {
			cfg.Subjects = append(slices.Clip(cfg.Subjects), subject)
		}
	}
}
