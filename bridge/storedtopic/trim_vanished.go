package storedtopic

import (
	"context"
	"errors"
	"strings"

	"github.com/nats-io/nats.go/jetstream"
)

// A consumer keeps waiting for the ack of a message that has expired while it had no leader. When nats-server 2.15.3
// purges only some of that consumer's subjects, it takes all earlier deliveries for acked too. The trimmer therefore
// acks such messages first. On external NATS it cannot find them, and the checkpoints reveal what was skipped.

// mayWaitForVanished reports whether a subscription has several subjects and unacked messages. Its count of those is 0
// for a moment after an election.
func (s *trimmedSubscription) mayWaitForVanished() bool {
	hasSeveralSubjects := len(s.filters) > 1 || strings.ContainsAny(s.filters[0], "*>")
	return hasSeveralSubjects && (s.info.NumAckPending > 0 || s.info.Delivered.Consumer != s.info.AckFloor.Consumer)
}

// purgeUpTo deletes the messages up to seq that match filter, and returns their number. If this node cannot check a
// subscription, it leaves the messages to the nodes that hold its replicas.
func (r *trimRound) purgeUpTo(ctx context.Context, filter string, seq uint64) (uint64, error) {
	if isSafe, err := r.ackVanished(ctx, filter); !isSafe {
		return 0, err
	}
	return r.cfg.Broker.PurgeSubjectBefore(ctx, r.stream.name, filter, seq+1)
}

// ackVanished acks the messages that are gone for the subscriptions that overlap filter, once in each round.
func (r *trimRound) ackVanished(ctx context.Context, filter string) (isComplete bool, _ error) {
	infos := make(map[string]*jetstream.ConsumerInfo)
	for i := range r.subs {
		if s := &r.subs[i]; !r.hasNoVanished[s.info.Name] && s.mayWaitForVanished() && s.overlaps(filter) {
			infos[s.info.Name] = s.info
		}
	}
	if len(infos) == 0 || !r.cfg.Broker.CanFindVanished() {
		return true, nil
	}
	vanished := r.cfg.Broker.FindVanished(r.stream.name, infos)
	for name, seqs := range vanished {
		for _, seq := range seqs {
			// This node's replica may lack a message that the leader has.
			_, err := r.cfg.Broker.GetFromLeader(ctx, r.stream.name, map[string]any{"seq": seq})
			if errors.Is(err, jetstream.ErrMsgNotFound) {
				_, err = r.cfg.Broker.ControlConn.RequestWithContext(ctx, ackSubjectOf(infos[name], seq), []byte("+ACK"))
			}
			if err != nil {
				return false, err
			}
		}
		r.hasNoVanished[name] = true
	}
	return len(vanished) == len(infos), nil
}
