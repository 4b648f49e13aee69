package bridge

import (
	"context"

	"github.com/natstomp/natstomp/router"
)

// WarnOfOverlaps logs a warning for each foreign stream that captures a whole subject space that natstomp needs, such
// as an audit stream on ">". JetStream does not allow overlapping streams, so queues or stored topics cannot be created
// next to it.
func (b *Bridge) WarnOfOverlaps(ctx context.Context) error {
	queue, err := b.cfg.Router.Parse("/queue/x", router.Send)
	if err != nil {
		return err
	}
	for _, space := range [...]struct{ filter, consequence string }{
		{queue.Subject[:len(queue.Subject)-1] + ">", "no queue can be made"},
		{b.cfg.Store.Subjects, "there are no stored topics"},
		{"_natstomp.>", "no queue can be made"},
	} {
		name, coversAll, err := b.storedTopics.findOverlappingStream(ctx, space.filter, storeStream)
		if err != nil {
			return err
		}
		if coversAll {
			b.log.Warn("a stream that is not natstomp's keeps subjects that natstomp needs: "+space.consequence+"; give that stream narrower subjects",
				"stream", name, "needed", space.filter)
		}
	}
	return nil
}
