package operator

import (
	"context"
	"slices"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// CompatibilityWarnings implements admin.Server.
func (o *Operator) CompatibilityWarnings(ctx context.Context) (adminapi.CompatibilityWarningList, error) {
	perNode, unresponsiveNodes, err := requestFromAllNodes[[]adminapi.CompatibilityWarning](ctx, o, compatRequestName, nil)
	if err != nil {
		return adminapi.CompatibilityWarningList{}, err
	}
	list := append([]adminapi.CompatibilityWarning{}, slices.Concat(perNode...)...)
	slices.SortFunc(list, func(a, b adminapi.CompatibilityWarning) int { return b.At.Compare(a.At) })
	return adminapi.CompatibilityWarningList{Warnings: list, UnresponsiveNodes: unresponsiveNodes}, nil
}

// localCompatibilityWarnings returns the compatibility warnings of this node.
func (o *Operator) localCompatibilityWarnings() []adminapi.CompatibilityWarning {
	list := o.cfg.Env.Logs.Compatibility.List()
	for i := range list {
		list[i].Node = o.nodeName()
	}
	return list
}
