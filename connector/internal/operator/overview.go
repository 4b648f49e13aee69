package operator

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/session"
	"github.com/natstomp/natstomp/router"
)

// Overview implements admin.Server.
func (o *Operator) Overview(historySince time.Time) adminapi.Overview {
	overview := o.cfg.Node.Describe()
	overview.Checks, overview.ConnectionsByTransport = o.cfg.Node.Checks(), map[string]int{}
	for _, host := range o.cfg.Env.Router.Hosts()[1:] {
		overview.Hosts = append(overview.Hosts, host.Name())
	}
	currentMetrics := o.cfg.Node.Sample()
	for labels, n := range currentMetrics.Connections {
		if n > 0 {
			overview.ConnectionsByTransport[labels.Transport] += n
		}
	}
	overview.Samples = append(o.history.samplesAfter(historySince), o.newSample(currentMetrics))
	if o.cfg.Node.IsStarted() {
		overview.Node, overview.StartedAt = o.nodeName(), o.createdAt
	}
	if overview.NotReadyReason == "" && o.backlog.isUnused() {
		waitForScans(o.startQueueScan()) // The node has just started. Its scan takes the first sample.
	}
	overview.Backlog = o.backlog.totalsAfter(historySince)
	overview.ClusterSamples = o.history.clusterSamplesAfter(historySince)
	if o.cfg.Node.IsStarted() && o.cluster != nil {
		list := o.clusterNodes()
		overview.Quorum, overview.ClusterSamples = list.Quorum, append(overview.ClusterSamples, newClusterSample(list.Nodes))
	}
	return overview
}

// Settings implements admin.Server.
func (o *Operator) Settings() []adminapi.Setting { return slices.Clone(o.cfg.Settings) }

// TailTopic implements admin.Server.
func (o *Operator) TailTopic(ctx context.Context, q admin.TailQuery, handleMessage func(adminapi.Message)) (admin.TailSubscription, error) {
	if !o.cfg.Node.IsStarted() {
		return nil, ErrNotStarted
	}
	route, err := o.cfg.Env.Router.Parse(q.Destination, router.Subscribe)
	if err != nil {
		return nil, badRequestError("%v", err)
	}
	if route.Pattern != router.Events && route.Pattern != router.Store {
		return nil, badRequestError("%q is not a topic: live tail works only with topics and stored topics; for a queue, use /api/v1/queues/{name}/events", q.Destination)
	}
	headers, text := map[string]string{}, []byte(q.Contains)
	if q.Selector != "" {
		headers["selector"] = q.Selector
	}
	sub, err := o.cfg.Node.Subscribe(ctx, q.Destination, headers, func(m session.HookMessage) {
		isMatch := bytes.Contains(m.Body, text)
		for name, value := range m.Headers {
			isMatch = isMatch || strings.Contains(value, q.Contains) && isSearched(name, text)
		}
		if isMatch {
			handleMessage(newAdminMessage(m.Destination, m.Headers, m.Body))
		}
	})
	if clientErr, ok := errors.AsType[*clienterr.Error](err); ok && clienterr.ReasonOfText(clientErr.Text) == "denied" {
		return nil, forbiddenError("%v", clientErr)
	}
	if err != nil {
		return nil, badRequestError("%v", err)
	}
	return sub, nil
}
