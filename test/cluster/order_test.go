package cluster_test

import (
	"slices"
)

// checkStoredOrder returns an error unless the receipted messages of each producer were stored in the order in which it
// sent them. A failover in a NATS cluster may change that order.
func (h *history) checkStoredOrder() error {
	found := findings{}
	h.update(func() {
		for _, f := range h.flows {
			if f.isTransaction || f.forwarder != nil || f.repeats > 0 || f.hasEnded != nil {
				continue
			}
			previous := map[*output]*delivery{}
			for number := 1; h.messages[f.messageID(number)] != nil; number++ {
				m := h.messages[f.messageID(number)]
				if m.receiptedAt.IsZero() || m.sendCount > 1 {
					continue
				}
				for _, d := range m.deliveries {
					if p := previous[d.output]; p != nil && d.sequence < p.sequence {
						found.add("messages stored out of order", d.output, f.messageID(number), m, []*delivery{p, d})
					}
					previous[d.output] = d
				}
			}
		}
	})
	return found.err()
}

// checkRedeliveryOrder returns an error if a delivery without redelivered:true has certainly followed another delivery
// of the same message. With several nodes, a first delivery may be that late.
func (h *history) checkRedeliveryOrder() error {
	found := findings{}
	h.forEachPart(func(id string, m *message, o *output, deliveries []*delivery) {
		for i, d := range deliveries {
			if !d.isRedelivered && slices.ContainsFunc(deliveries[:i], func(p *delivery) bool {
				return p.sequence == d.sequence && (p.client == d.client || p.receivedAt.Before(d.client.startedAt))
			}) {
				found.add("later deliveries without redelivered:true", o, id, m, deliveries)
			}
		}
	})
	return found.err()
}

// checkGroups returns an error if a message group was delivered out of order, or to two consumers at once. An exclusive
// queue and a session queue each count as one group.
func (h *history) checkGroups() error {
	type group struct {
		output *output
		name   string
	}
	deliveriesByGroup, found := map[group][]*delivery{}, findings{}
	h.forEachPart(func(_ string, _ *message, o *output, deliveries []*delivery) {
		for _, d := range deliveries {
			if g := (group{o, d.group}); g.name != "" || o.isOneGroup {
				deliveriesByGroup[g] = append(deliveriesByGroup[g], d)
			}
		}
	})
	h.update(func() {
		for _, deliveries := range deliveriesByGroup {
			h.judgeGroup(deliveries, found)
		}
	})
	return found.err()
}

func (h *history) judgeGroup(deliveries []*delivery, found findings) {
	slices.SortFunc(deliveries, func(a, b *delivery) int { return a.receivedAt.Compare(b.receivedAt) })
	newest, wasDelivered, wasAcked := deliveries[0], map[int]bool{}, map[int]bool{}
	var held []*delivery
	for _, d := range deliveries {
		report := func(kind string, other *delivery) {
			found.add(kind, d.output, d.id, h.messages[d.id], []*delivery{other, d})
		}
		// A crash may bring a purged message back, behind later ones.
		isFirst := !wasDelivered[d.sequence] && !slices.ContainsFunc(d.output.purges, func(p purge) bool {
			return h.messages[d.id].sentAt.Before(p.endedAt) && d.receivedAt.After(p.startedAt)
		})
		if wasDelivered[d.sequence] = true; d.sequence >= newest.sequence {
			newest = d
		} else if isFirst {
			report("messages overtaken within their group", newest)
		}
		held = slices.DeleteFunc(held, func(other *delivery) bool {
			switch endedAt := other.client.endedAt; {
			case !other.respondedAt.IsZero() && !other.respondedAt.After(d.receivedAt):
				wasAcked[other.sequence] = true
				return true
			case other.client == d.client:
			// A stopping node requeues a client's messages before the client sees the end of its connection.
			case endedAt.IsZero() || endedAt.Sub(d.receivedAt) > heartbeatTimeout:
				report("groups with two consumers at once", other)
			case isFirst && !wasAcked[other.sequence] && !d.output.mayHavePurged(h.messages[other.id]):
				report("messages ahead of the unacked ones of their group", other)
			}
			return other.sequence == d.sequence
		})
		held = append(held, d)
	}
}
