package bridge

import (
	"context"

	"github.com/natstomp/natstomp/router"
)

// WarnOfOverlaps logs a warning for each stream that natstomp did not create and that captures all subjects of queues
// or of stored topics, such as an audit stream on ">". JetStream does not allow overlapping streams, so natstomp cannot
// create its own streams while such a stream exists.
func (b *Bridge) WarnOfOverlaps(ctx context.Context) error {
	queue, err := b.cfg.Router.Parse("/queue/x", router.Send)
	if err != nil {
		return err
	}
	for _, required := range [...]struct{ filter, consequence string }{
		{queue.Subject[:len(queue.Subject)-1] + ">", "no queue can be made"},
		{b.cfg.Store.Subjects, "there are no stored topics"},
		{"_natstomp.>", "no queue can be made"},
	} {
		name, coversAll, err := b.storedTopics.findOverlappingStream(ctx, required.filter, storeStream)
		if err != nil {
			return err
		}
		if coversAll {
			b.log.Warn("a stream that is not natstomp's keeps subjects that natstomp needs: "+required.consequence+"; give that stream narrower subjects",
				"stream", name, "needed", required.filter)
		}
	}
	return nil
}
