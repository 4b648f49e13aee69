package redo

import (
	"context"
	"fmt"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// checkTopicShare returns stream.ErrQueueFull if a dead letter from a topic would fill more than Config.UserShare of
// its dead-letter queue. The rest is left for the queue of the same name, because any reader of the topic can create
// dead letters without limit. The dead-letter queue must exist.
func (l *Log) checkTopicShare(ctx context.Context, deadLetter DeadLetter, dlq router.Route, streams streamCache) error {
	fraction := l.cfg.UserShare
	if deadLetter.SourceRoute.Pattern == router.Queues || deadLetter.Owner == "" || dlq.Binding != nil || fraction <= 0 || fraction >= 1 {
		return nil
	}
	name := bridge.StreamName(dlq)
	if streams[name] == nil {
		s, err := l.cfg.Broker.JS.Stream(ctx, name)
		if err != nil {
			return err
		}
		s.CachedInfo().Config.AllowDirect = false // readMessage relies on this for every stream in the cache.
		streams[name] = s
	}
	info := streams[name].CachedInfo()
	usedBytes := info.State.Bytes + uint64(deadLetter.Size)
	if info.Config.MaxBytes > 0 && float64(usedBytes) > fraction*float64(info.Config.MaxBytes) {
		return fmt.Errorf("%w for dead letters from topics (limits.user_share)", stream.ErrQueueFull)
	}
	info.State.Bytes = usedBytes // Count the message for the rest of the batch.
	return nil
}
