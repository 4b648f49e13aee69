package fsync

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/nats-io/nats.go/jetstream"
)

func TestChangedSettingsHaveSyncAttribute(t *testing.T) {
	t.Parallel()
	for _, hasSyncer := range []bool{true, false} {
		js, dir := startServer(t)
		c, streamDir := createQueue(t, js, "Q"), filepath.Join(dir, globalAccountStreamsDir, "Q")
		must(t, os.WriteFile(filepath.Join(streamDir, "meta.inf.new.tmp"), nil, 0o600)) // A crash has left this file.
		if hasSyncer {
			s := startSyncer(dir, expectNoMorePubAcks, newStreamLookup(js))
			must(t, s.waitForSync("Q"))
			must(t, s.Stop())
		} else {
			must(t, GuardQueues(dir))
		}
		for _, description := range []string{"first", "second"} {
			_, err := js.UpdateStream(t.Context(), jetstream.StreamConfig{Name: "Q", Retention: jetstream.WorkQueuePolicy, Description: description})
			must(t, err)
			cfg := c.CachedInfo().Config
			cfg.Description = description
			_, err = js.UpdateConsumer(t.Context(), "Q", cfg)
			must(t, err)
			for _, name := range []string{"meta.inf", "obs/d/meta.inf"} {
				if !hasSyncAttribute(t, filepath.Join(streamDir, name)) {
					t.Errorf("%s update, Syncer %t: %s lacks the sync attribute", description, hasSyncer, name)
				}
			}
		}
	}
}
