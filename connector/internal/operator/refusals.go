package operator

import (
	"context"
	"slices"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// Refusals implements admin.Server.
func (o *Operator) Refusals(ctx context.Context) (adminapi.RefusalList, error) {
	refusalsPerNode, unresponsiveNodes, err := requestFromAllNodes[[]adminapi.Refusal](ctx, o, refusalsRequestName, nil)
	if err != nil {
		return adminapi.RefusalList{}, err
	}
	list := append([]adminapi.Refusal{}, slices.Concat(refusalsPerNode...)...)
	slices.SortFunc(list, func(a, b adminapi.Refusal) int { return b.At.Compare(a.At) })
	return adminapi.RefusalList{Refusals: list, UnresponsiveNodes: unresponsiveNodes}, nil
}

// RecordRefusal records an ERROR frame that was sent to a client of this node, so that Refusals lists it.
func (o *Operator) RecordRefusal(r adminapi.Refusal) {
	r.Node = o.nodeName()
	o.recentRefusals.Add(r)
}
