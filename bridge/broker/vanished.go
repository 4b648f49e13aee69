package broker

import (
	"maps"
	"slices"

	"github.com/nats-io/nats.go/jetstream"
)

// CanFindVanished reports whether FindVanished is available. It is with an embedded server of a verified version.
func (b *Broker) CanFindVanished() bool { return !b.IsExternal() && b.hasVerifiedServer() }

// FindVanished returns, for some consumers of a stream, the unacked messages that this node no longer has. The result
// omits a consumer if this node has no current replica of it.
func (b *Broker) FindVanished(stream string, consumers map[string]*jetstream.ConsumerInfo) map[string][]uint64 {
	vanished := make(map[string][]uint64)
	store := findStreamStore(b.srv, stream)
	if store == nil {
		return vanished
	}
	for _, c := range slices.Collect(store.Consumers()) {
		info := consumers[c.GetConfig().Name]
		if info == nil {
			continue
		}
		state, err := c.State()
		if err != nil || state.Delivered.Consumer < info.Delivered.Consumer {
			continue
		}
		vanished[info.Name] = slices.DeleteFunc(slices.Collect(maps.Keys(state.Pending)), func(seq uint64) bool {
			_, err := store.SubjectForSeq(seq)
			return err == nil
		})
	}
	return vanished
}
