package operator

import (
	"context"
	"slices"
	"sync"
	"time"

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
	o.recentRefusals.add(r)
}

// maxRememberedRefusals is the number of distinct ERROR frames (refusals) that a node remembers for the admin API.
const maxRememberedRefusals = 100

// refusalLog remembers the ERROR frames that a node most recently sent to clients. The zero value is ready to use. It
// is safe for concurrent use.
type refusalLog struct {
	mu       sync.Mutex
	refusals []adminapi.Refusal // guarded by mu; newest first
}

// add records that an ERROR frame was sent just now. If an entry with the same user, address, virtual host and text
// exists, add increments its count and makes it the newest entry.
func (l *refusalLog) add(r adminapi.Refusal) {
	l.mu.Lock()
	defer l.mu.Unlock()
	r.At, r.Count = time.Now().UTC(), 1
	if i := slices.IndexFunc(l.refusals, func(o adminapi.Refusal) bool {
		return o.Username == r.Username && o.RemoteHost == r.RemoteHost && o.Host == r.Host && o.Text == r.Text
	}); i >= 0 {
		r.Count += l.refusals[i].Count
		l.refusals = slices.Delete(l.refusals, i, i+1)
	}
	l.refusals = slices.Insert(l.refusals[:min(len(l.refusals), maxRememberedRefusals-1)], 0, r)
}

// list returns a copy of the refusals, newest first.
func (l *refusalLog) list() []adminapi.Refusal {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.refusals)
}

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
