package operator

import (
	"context"
	"slices"

	"github.com/natstomp/natstomp/connector/internal/admin"
)

// CompatibilityWarnings implements admin.Server.
func (o *Operator) CompatibilityWarnings(ctx context.Context) (admin.CompatibilityWarningList, error) {
	perNode, unresponsiveNodes, err := requestFromAllNodes[[]admin.CompatibilityWarning](ctx, o, compatRequestName, nil)
	if err != nil {
		return admin.CompatibilityWarningList{}, err
	}
	list := append([]admin.CompatibilityWarning{}, slices.Concat(perNode...)...)
	slices.SortFunc(list, func(a, b admin.CompatibilityWarning) int { return b.At.Compare(a.At) })
	return admin.CompatibilityWarningList{Warnings: list, UnresponsiveNodes: unresponsiveNodes}, nil
}

// localCompatibilityWarnings returns the compatibility warnings of this node.
func (o *Operator) localCompatibilityWarnings() []admin.CompatibilityWarning {
	list := o.cfg.Env.Logs.Compatibility.List()
	for i := range list {
		list[i].Node = o.nodeName()
	}
	return list
}
