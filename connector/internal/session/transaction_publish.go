package session

import (
	"errors"

	"github.com/natstomp/natstomp/bridge/stream"
)

// topicSendsAhead says that the first count unstored SENDs of a commitPlan go to topics, and came before the SEND to a
// stored topic that has the given index. A wildcard subscriber of these topics should get them in that order.
type topicSendsAhead struct{ index, count int }

// commitWithUnstoredSends stores a transaction, and publishes its unstored messages once it is committed. It blocks
// until then, which also keeps the client's later frames from overtaking the COMMIT.
func (c *Conn) commitWithUnstoredSends(p *commitPlan, complete func(error)) {
	var commitErr, publishErr error
	publishDone := stream.CallAfterNResults(len(p.unstoredSends)+1, func(err error) {
		if err == nil {
			err = commitErr
		}
		complete(err)
	})
	publishedCount := 0
	publishUpTo := func(count int) {
		for ; publishedCount < count; publishedCount++ {
			if s := p.unstoredSends[publishedCount]; publishErr == nil {
				publishErr = c.publish(s.Route, frameOf(s), publishDone)
			}
			if publishErr != nil {
				publishDone(publishErr)
			}
		}
	}
	for _, ahead := range p.topicSendsAhead {
		p.stored.Sends[ahead.index].BeforePublish = func() { publishUpTo(ahead.count) }
	}
	storeResult := make(chan error, 1)
	c.storeCommit(p, func(err error) { storeResult <- err })
	commitErr = <-storeResult
	// Without an id, stream.ErrDuplicate only means that the stored messages were duplicates.
	if commitErr != nil && (len(p.stored.DedupIDs) > 0 || !errors.Is(commitErr, stream.ErrDuplicate)) {
		complete(commitErr)
		return
	}
	publishUpTo(len(p.unstoredSends))
	publishDone(nil)
}
