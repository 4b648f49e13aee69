package connector

import (
	"github.com/natstomp/natstomp/bridge/cluster"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/router"
)

// authFailureCodes lists the label values of the metric that counts failed logins.
var authFailureCodes = []string{
	auth.CodeBadPasscode, auth.CodeNoToken, auth.CodeMalformedToken, auth.CodeUnknownKey, auth.CodeBadSignature,
	auth.CodeExpired, auth.CodeNotYetValid, auth.CodeInvalidClaims, auth.CodeInvalidIdentity,
}

// newMetrics creates the server's Prometheus metrics.
func (s *Server) newMetrics() *metrics.Metrics {
	return metrics.New(metrics.Config{
		Version:          s.cfg.Version,
		Sample:           s.sampleMetricsForScrape,
		ErrorReasons:     clienterr.AllReasons,
		AuthFailureCodes: authFailureCodes,
		Patterns:         []string{router.Events.String(), router.Queues.String(), router.Store.String()},
		Registerer:       s.cfg.Registerer,
	})
}

// sampleMetricsForScrape is like sampleMetrics, and adds the totals over all queues and durable subscriptions.
// Those need many requests to NATS, so they are collected only for a scrape.
func (s *Server) sampleMetricsForScrape() metrics.Sample {
	m := s.sampleMetrics()
	if s.natsStarted.Load() {
		m.Totals = s.adminService.Totals()
	}
	return m
}

// sampleMetrics collects the current values of the server's metrics, except for Sample.Totals.
func (s *Server) sampleMetrics() metrics.Sample {
	m := s.sessions.Sample()
	m.DroppedLogRecords, m.NATSConnsByRole = s.countDroppedLogRecords(), make(map[string]metrics.NATSConnState)
	if s.env.Authorizer != nil {
		policyStatus := s.env.Authorizer.Status()
		m.Policy = metrics.Policy{AppliedCount: policyStatus.PolicyEpoch, RejectedCount: policyStatus.FailedLoadCount, RuleCount: policyStatus.RuleCount}
	}
	m.CompatibilityWarningsByKind = s.env.Logs.Compatibility.CountByKind()
	m.AuthReloadFailed = len(s.failedReloads()) > 0 || s.env.AuthService.Ready() != nil
	m.StoreUnavailable = s.storeError() != nil
	if s.natsStarted.Load() {
		stats := s.bridge.Stats()
		m.PullRequests, m.DeletedQueues = stats.PullRequests, stats.DeletedQueues
		m.ExpiredMessages += stats.ExpiredMessages
		m.GroupMessagesLost = stats.DroppedGroupMessages
		m.TrimmedMessages = stats.TrimmedMessages
		m.SendsDroppedInOutage, m.PublishRetries, m.LostStreams = stats.DroppedMessages, stats.PublishRetries, stats.LostStreams
		m.DroppedReplies["late"], m.DroppedReplies["no_address"] = stats.LateReplies, stats.UndeliverableReplies
		m.Dispatch = metrics.Dispatch(s.bridge.Dispatch.Stats())
		if s.bridge.SessionQueues.IsEnabled() {
			m.SessionQueues = new(metrics.SessionQueues(s.bridge.SessionQueues.Stats()))
		}
		if q := s.adminService.Quorum(); q != nil {
			m.Cluster = &metrics.Cluster{NodeCount: q.NodeCount, UpCount: q.UpCount, SpareCount: q.SpareCount, HasQuorum: q.State == string(cluster.QuorumOK)}
		}
		m.WarningsByKind = s.currentWarnings().CountByKind()
		m.DurableStoreHolders = s.bridge.Warnings.Keys(warning.DurableStoreFull)
		m.CertificateExpiries = s.certificateExpiries()
		m.DiskFreeBytes, m.DiskSizeBytes = s.broker.DiskSpace()
		m.DamagedFilesByStream = map[metrics.Stream]int{}
		for _, d := range s.broker.DamagedFiles {
			m.DamagedFilesByStream[metrics.Stream{Name: d.Stream, Queue: d.Queue}]++
		}
		m.DeadLettersByReason[transaction.ReasonExpired.String()] += s.redoLog.SweptCount()
		m.DeadLettersByReason[transaction.ReasonStoreFull.String()] += s.redoLog.PinnedCount()
		m.WaitingTransactions = len(s.redoLog.WaitingTransactions())
		m.NATSServerVersion = s.broker.ServerVersion()
		for role, c := range s.broker.ConnsByRole() {
			m.NATSConnsByRole[role] = metrics.NATSConnState{Connected: c.IsConnected(), Reconnects: c.Stats().Reconnects}
		}
	}
	return m
}
