package bridge

import (
	"context"

	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/router"
)

// WarnAboutOverlappingStreams raises a warning if another application's stream captures all the subjects of queues or
// of stored topics. An audit stream on ">" is an example. JetStream does not allow overlapping streams, so natstomp
// cannot create its own streams while that stream exists.
func (b *Bridge) WarnAboutOverlappingStreams(ctx context.Context) error {
	sampleQueueRoute, err := b.cfg.Router.Parse("/queue/x", router.Send)
	if err != nil {
		return err
	}
	for _, required := range [...]struct{ filter, consequence string }{
		{sampleQueueRoute.Subject[:len(sampleQueueRoute.Subject)-1] + ">", "queues cannot be created"},
		{b.cfg.Store.SubjectFilter, "topics cannot be stored"},
		{"_natstomp.>", "queues cannot be created"},
	} {
		name, coversWholeFilter, err := b.storedTopics.findOverlappingStream(ctx, required.filter, storeStreamName)
		if err != nil {
			return err
		}
		if coversWholeFilter {
			b.Warnings.Raise(warning.OverlappingStream, required.filter, "the stream "+name+" of another application captures "+
				required.filter+", so "+required.consequence+"; narrow the subjects of that stream")
		} else {
			b.Warnings.Clear(warning.OverlappingStream, required.filter)
		}
	}
	return nil
}
