package operator

import (
	"context"
	"slices"

	"github.com/natstomp/natstomp/connector/internal/admin"
)

// Refusals implements admin.Server.
func (o *Operator) Refusals(ctx context.Context) (admin.RefusalList, error) {
	parts, silent, err := askAll[[]admin.Refusal](ctx, o, askRefusals, nil)
	if err != nil {
		return admin.RefusalList{}, err
	}
	list := append([]admin.Refusal{}, slices.Concat(parts...)...)
	slices.SortFunc(list, func(a, b admin.Refusal) int { return b.At.Compare(a.At) })
	return admin.RefusalList{Refusals: list, SilentNodes: silent}, nil
}

// RecordRefusal adds an ERROR that a client of this node received to the list that Refusals returns.
func (o *Operator) RecordRefusal(r admin.Refusal) {
	r.Node = o.node()
	o.refusals.Add(r)
}
