package operator

import (
	"context"
	"slices"

	"github.com/natstomp/natstomp/connector/internal/admin"
)

// Refusals implements admin.Server.
func (o *Operator) Refusals(ctx context.Context) (admin.RefusalList, error) {
	refusalsPerNode, unresponsiveNodes, err := requestFromAllNodes[[]admin.Refusal](ctx, o, refusalsRequestName, nil)
	if err != nil {
		return admin.RefusalList{}, err
	}
	list := append([]admin.Refusal{}, slices.Concat(refusalsPerNode...)...)
	slices.SortFunc(list, func(a, b admin.Refusal) int { return b.At.Compare(a.At) })
	return admin.RefusalList{Refusals: list, UnresponsiveNodes: unresponsiveNodes}, nil
}

// RecordRefusal records an ERROR frame that was sent to a client of this node, so that Refusals lists it.
func (o *Operator) RecordRefusal(r admin.Refusal) {
	r.Node = o.nodeName()
	o.recentRefusals.Add(r)
}
