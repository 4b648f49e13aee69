package bridge

import (
	"context"

	"github.com/natstomp/natstomp/router"
)

// WarnOfOverlaps says which streams of others keep all subjects on which natstomp needs streams of its own: JetStream makes
// none that overlap, so that some patterns do not work beside such a stream, for example one that records everything.
func (b *Bridge) WarnOfOverlaps(ctx context.Context) error {
	queue, err := b.cfg.Router.Parse("/queue/x", router.Send)
	if err != nil {
		return err
	}
	for _, space := range [...]struct{ filter, lost string }{
		{queue.Subject[:len(queue.Subject)-1] + ">", "no queue can be made"},
		{b.cfg.Store.Subjects, "there are no stored topics"},
		{"_natstomp.>", "no queue can be made"},
	} {
		name, whole, err := b.storedTopics.keeper(ctx, space.filter, storeStream)
		if err != nil {
			return err
		}
		if whole {
			b.log.Warn("a stream that is not natstomp's keeps subjects that natstomp needs: "+space.lost+"; give that stream narrower subjects",
				"stream", name, "needed", space.filter)
		}
	}
	return nil
}
