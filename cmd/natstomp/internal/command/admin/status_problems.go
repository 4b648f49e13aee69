package admin

import (
	"slices"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// problems returns a few words for each problem that makes the status command exit with code 3. The report has the
// details.
func (s *serverStatus) problems() []string {
	var problems []string
	addIf := func(condition bool, problem string) {
		if condition && !slices.Contains(problems, problem) {
			problems = append(problems, problem)
		}
	}
	addIf(s.NotReadyReason != "", "the node is not ready")
	for _, check := range s.Checks {
		addIf(check.Reason != "" && s.NotReadyReason == "", "the "+check.Name+" check fails")
	}
	for _, w := range s.Warnings {
		addIf(true, "warning "+w.Kind)
	}
	addIf(s.Quorum != nil && s.Quorum.State != "ok", "the cluster has no quorum")
	addIf(s.Quorum != nil && s.Quorum.UpCount < s.Quorum.NodeCount, "a node is down")
	addIf(s.Quorum == nil && len(s.queues.UnresponsiveNATSServers) > 0, "a NATS server is offline")
	addIf(len(s.unresponsiveNodes()) > 0, "a node does not respond")
	addIf(s.queuesErr != nil || len(s.queues.OfflineStreams) > 0 || s.Quorum != nil && len(s.Quorum.Stopped) > 0, "queues are unavailable")
	addIf(s.subscriptions.err != nil || s.subscriptions.all.OfflineCount > 0, "durable subscriptions are unavailable")
	addIf(s.refusalsErr != nil || s.compatibilityErr != nil, "the report is incomplete")
	for _, q := range queueRows(&s.queues) {
		addIf(q.Warning == adminapi.WarningFull || q.Warning == adminapi.WarningNearlyFull, "a queue is "+q.Warning)
	}
	return problems
}
