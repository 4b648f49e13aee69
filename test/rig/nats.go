package rig

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/poll"
)

// QueueStream is the name of the stream of a queue's channel in dot form, as the documentation has it.
func QueueStream(channel string) string {
	name := regexp.MustCompile(`[^A-Za-z0-9_-]`).ReplaceAllString(strings.ReplaceAll(channel, ".", "_"), "-")
	sum := sha256.Sum256([]byte(channel))
	return fmt.Sprintf("Q_%s_%x", name[:min(len(name), 60)], sum[:4])
}

// ShortenAckWait has a queue hand out anew after a second what its consumer has not acknowledged.
func ShortenAckWait(tb testing.TB, js jetstream.JetStream, stream string) {
	tb.Helper()
	c, err := js.Consumer(tb.Context(), stream, "stomp")
	if err != nil {
		tb.Fatal(err)
	}
	cfg := c.CachedInfo().Config
	cfg.AckWait = time.Second
	if _, err := js.UpdateConsumer(tb.Context(), stream, cfg); err != nil {
		tb.Fatal(err)
	}
}

// WaitForRedo returns when no redo record is left, so that nothing more will be done for a node that has died.
func WaitForRedo(tb testing.TB, js jetstream.JetStream) {
	tb.Helper()
	poll.Until(tb, func() error {
		records, err := js.Stream(tb.Context(), "natstomp_redo")
		if err != nil {
			return err
		}
		info, err := records.Info(tb.Context(), jetstream.WithSubjectFilter("_natstomp.redo.>"))
		if err == nil && len(info.State.Subjects) > 0 {
			err = fmt.Errorf("%d parts of redo records are left", len(info.State.Subjects))
		}
		return err
	})
}
