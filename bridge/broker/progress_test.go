package broker

import (
	"errors"
	"log/slog"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector/config"
)

func TestLogProgress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		var (
			log   strings.Builder
			count atomic.Int64
		)
		stop := LogProgress(slog.New(slog.NewTextHandler(&log, nil)), "reading", "files", &count)
		for range 3 {
			count.Add(1)
			time.Sleep(4 * time.Second)
		}
		stop()
		time.Sleep(time.Minute)
		if want := "^.* step=reading files=2 elapsed=5s\n.* files=3 elapsed=10s\n$"; !regexp.MustCompile(want).MatchString(log.String()) {
			t.Errorf("got %q, want %q", &log, want)
		}
	})
}

// TestProgressCountsLoadedStreams fails if nats-server changes the text of its notice.
func TestProgressCountsLoadedStreams(t *testing.T) {
	t.Parallel()
	cfg := config.DefaultNATS()
	cfg.Embedded.StoreDir, cfg.Embedded.Listen = t.TempDir(), "off"
	for want := range int64(2) {
		b, err := Start(t.Context(), cfg, Options{Logger: slog.New(slog.DiscardHandler), MaxPayload: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		_, err = b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S"})
		err = errors.Join(err, b.Stop(time.Minute, DeliveryWatermarks{}))
		if got := b.serverLog.loadedStreamCount.Load(); err != nil || got != want {
			t.Errorf("got %d streams and the error %v, want %d", got, err, want)
		}
	}
}
