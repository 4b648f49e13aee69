package bridge

import (
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// CheckTopicRoom returns a stream.FullError if the sends to topics with durable subscriptions do not all fit. It
// ignores other sends, and does not reserve the room.
func (b *Bridge) CheckTopicRoom(sends []Send) error {
	endClaim, err := b.ClaimTopicRoom(sends)
	endClaim()
	return err
}

// ClaimTopicRoom is like CheckTopicRoom, but keeps the room from this node's other publishers until endClaim is called.
// The caller must set Send.HasRoom to use it. endClaim is never nil, and may be called more than once.
func (b *Bridge) ClaimTopicRoom(sends []Send) (endClaim func(), err error) {
	var endClaims []func()
	endClaim = func() {
		for _, end := range endClaims {
			end()
		}
	}
	sendsByStream := make(map[*stream.Stream][]Send)
	for _, s := range sends {
		if !b.StoredTopics.MayBeFull(s.Route) {
			continue
		}
		st, err := b.StoredTopics.StreamForSend(s.Route)
		if err != nil {
			return endClaim, err
		}
		s.Options.DedupID = "any" // Count the ID that a transaction adds.
		sendsByStream[st] = append(sendsByStream[st], s)
	}
	for st, sends := range sendsByStream {
		batch, err := b.NewBatch(sends, time.Now())
		if err == nil {
			err = b.StoredTopics.Admit(st, batch.Messages, batch.Bytes)
		}
		if err != nil {
			endClaim()
			return endClaim, err
		}
		if sends[0].Route.Pattern == router.Events { // A transaction reserves the room in /topic-store itself.
			endClaims = append(endClaims, st.PublishWindow.Claim(batch.Bytes))
		}
		st.PublishWindow.Release(len(batch.Messages), batch.Bytes)
	}
	return endClaim, nil
}
