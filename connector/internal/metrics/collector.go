package metrics

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
)

// sampleCollector converts a Sample into Prometheus metrics.
type sampleCollector struct {
	cfg       Config
	goVersion string
}

var _ prometheus.Collector = (*sampleCollector)(nil)

func newDesc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(prometheus.BuildFQName(namespace, "", name), help, labels, nil)
}

var (
	connectionsDesc          = newDesc("connections", "Number of open client connections, by transport and STOMP version.", "transport", "version")
	acceptedConnsDesc        = newDesc("connections_total", "Total connections accepted, by transport.", "transport")
	rejectedConnsDesc        = newDesc("connections_rejected_total", "Total connections rejected, by reason.", "reason")
	framesReceivedDesc       = newDesc("frames_received_total", "Total frames received from clients, by command.", "command")
	framesSentDesc           = newDesc("frames_sent_total", "Total frames sent to clients, by command.", "command")
	bytesReceivedDesc        = newDesc("received_bytes_total", "Total STOMP bytes received from clients, by transport.", "transport")
	bytesSentDesc            = newDesc("sent_bytes_total", "Total STOMP bytes sent to clients, by transport.", "transport")
	deliveriesDesc           = newDesc("deliveries_total", "Total messages delivered to clients, by destination type.", "pattern")
	subscriptionsDesc        = newDesc("subscriptions", "Number of active subscriptions, by destination type.", "pattern")
	pendingReceiptsDesc      = newDesc("pending_receipts", "Number of client frames waiting for confirmation from NATS.")
	pendingBytesDesc         = newDesc("pending_bytes", "Bytes waiting to be sent to clients.")
	unackedMessagesDesc      = newDesc("unacked_messages", "Number of messages delivered to clients but not yet acknowledged.")
	slowConsumerEventsDesc   = newDesc("slow_consumers_total", "Total topic messages that did not fit in a subscriber's send buffer, by action taken.", "action")
	memoryAlarmDesc          = newDesc("memory_alarm", "1 if publishers are paused because memory usage is near memory_limit, otherwise 0.")
	frameAndTxBytesDesc      = newDesc("unfinished_bytes", "Bytes used by partially received frames and open transactions. Measured only if memory_limit is set.")
	connsClosedForMemoryDesc = newDesc("memory_closed_total", "Total connections closed to free memory because usage was near memory_limit.")
	droppedLogRecordsDesc    = newDesc("log_dropped_total", "Total log and audit log records dropped because the output was too slow or failed.")
	appliedPoliciesDesc      = newDesc("policy_epoch", "Number of policies applied since the node started.")
	policyRulesDesc          = newDesc("policy_rules", "Number of rules in the active policy.")
	policyReloadsDesc        = newDesc("policy_reloads_total", "Total attempts to load a policy, by result.", "result")
	authReloadFailedDesc     = newDesc("settings_refused", "1 if the latest policy or authentication file failed to load, otherwise 0.")
	storeAlarmDesc           = newDesc("store_alarm", "1 if messages cannot be stored, otherwise 0.")
	warningsDesc             = newDesc("warnings", "Number of problems that need an operator's attention, by kind. natstomp status lists them.", "kind")
	damagedFilesDesc         = newDesc("damaged_files", "Number of damaged files that the node found at startup, by stream and queue.", "stream", "queue")
	compatWarningsDesc       = newDesc("compatibility_warnings_total", "Total headers and destinations that were accepted with a compatibility warning, by kind. natstomp status lists them.", "kind")
	waitingTransactionsDesc  = newDesc("transactions_waiting", "Number of committed transactions that could not yet store all of their messages.")
	deadLettersDesc          = newDesc("dead_letters_total", "Total messages moved to a dead-letter queue, by reason.", "reason")
	lateAcksDesc             = newDesc("late_acks_total", "Total ACKs and NACKs that arrived after the message had been redelivered to another consumer.")
	expiredMessagesDesc      = newDesc("expired_messages_total", "Total expired queue messages that natstomp discarded on send or on delivery. Excludes messages that JetStream expired.")
	deletedQueuesDesc        = newDesc("deleted_queues_total", "Total unused queues that this node deleted automatically.")
	droppedRepliesDesc       = newDesc("dropped_replies_total", "Total replies that could not be delivered, by reason.", "reason")
	pullRequestsDesc         = newDesc("pulls_total", "Total pull requests sent to JetStream to fetch messages.")
	outageDropsDesc          = newDesc("outage_drops_total", "Total topic messages sent without a receipt and dropped because NATS was unavailable.")
	durableDropsDesc         = newDesc("durable_drops_total", "Total topic messages deleted to stay within store.max_bytes before all durable subscriptions received them.")
	trimmedMessagesDesc      = newDesc("trimmed_messages_total", "Total messages that this node dropped from queues to stay within x-max-length-bytes or max_length_bytes.")
	groupDropsDesc           = newDesc("group_drops_total", "Total topic messages lost because their x-group subscriber had left and no other member could receive them.")
	publishRetriesDesc       = newDesc("publish_retries_total", "Total retries of publishes to JetStream.")
	lostStreamsDesc          = newDesc("lost_streams_total", "Total streams that were deleted outside natstomp or lost stored messages.")
	dispatchersDesc          = newDesc("dispatchers", "Number of queues that this node dispatches.")
	dispatchBytesDesc        = newDesc("dispatch_window_bytes", "Bytes used by the waiting messages that this node's dispatchers hold. Limited by queues.dispatch_memory.")
	dispatchedDesc           = newDesc("dispatched_messages_total", "Total messages that this node's dispatchers passed to consumers on any node.")
	setAsideDesc             = newDesc("set_aside_messages_total", "Total times that this node's dispatchers set a message aside because no selector matched it.")
	sessionSubscribersDesc   = newDesc("session_queue_subscribers", "Number of session queues that have a subscriber on this node.")
	sessionAbandonedDesc     = newDesc("session_queue_abandoned_total", "Total messages that this node removed from session queues that had no subscriber.")
	sessionDiscardedDesc     = newDesc("session_queue_discarded_total", "Total messages of session queues that this node discarded where another queue would dead-letter them.")
	clusterNodesDesc         = newDesc("cluster_nodes", "Number of nodes in the embedded cluster.")
	clusterNodesUpDesc       = newDesc("cluster_nodes_up", "Number of nodes of the embedded cluster that this node can reach, including itself.")
	clusterQuorumDesc        = newDesc("cluster_quorum", "1 if this node reaches a majority of the embedded cluster and that majority has a leader, otherwise 0.")
	natsConnectedDesc        = newDesc("nats_connected", "1 if the NATS connection is up, otherwise 0, by connection role.", "role")
	natsReconnectsDesc       = newDesc("nats_reconnects_total", "Total reconnects to NATS, by connection role.", "role")
	buildInfoDesc            = newDesc("build_info", "Always 1. The labels contain the versions of natstomp, Go and the NATS server.", "version", "go", "nats_server")
)

var serverDescs = []*prometheus.Desc{
	connectionsDesc, acceptedConnsDesc, rejectedConnsDesc, framesReceivedDesc, framesSentDesc, bytesReceivedDesc, bytesSentDesc, deliveriesDesc, subscriptionsDesc,
	pendingReceiptsDesc, pendingBytesDesc, unackedMessagesDesc, slowConsumerEventsDesc, memoryAlarmDesc, frameAndTxBytesDesc, connsClosedForMemoryDesc, droppedLogRecordsDesc, appliedPoliciesDesc, policyRulesDesc, policyReloadsDesc,
	authReloadFailedDesc, storeAlarmDesc, deadLettersDesc, lateAcksDesc, expiredMessagesDesc, deletedQueuesDesc, droppedRepliesDesc, pullRequestsDesc, outageDropsDesc, groupDropsDesc, durableDropsDesc, trimmedMessagesDesc, publishRetriesDesc, lostStreamsDesc,
	natsConnectedDesc, natsReconnectsDesc, buildInfoDesc, warningsDesc, damagedFilesDesc, compatWarningsDesc, waitingTransactionsDesc,
	dispatchersDesc, dispatchBytesDesc, dispatchedDesc, setAsideDesc, sessionSubscribersDesc, sessionAbandonedDesc, sessionDiscardedDesc,
	clusterNodesDesc, clusterNodesUpDesc, clusterQuorumDesc,
}

// Describe implements prometheus.Collector.
func (c *sampleCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range slices.Concat(serverDescs, queueTotalDescs, durableTotalDescs) {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c *sampleCollector) Collect(ch chan<- prometheus.Metric) {
	s := c.cfg.Sample()
	emitGauge := func(d *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	emitCounter := func(d *prometheus.Desc, value uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(value), labels...)
	}
	emitLabeledCounters := func(d *prometheus.Desc, countsByLabel map[string]uint64) {
		for label, n := range countsByLabel {
			emitCounter(d, n, label)
		}
	}
	for labels, n := range s.Connections {
		emitGauge(connectionsDesc, float64(n), labels.Transport, labels.Version)
	}
	emitLabeledCounters(acceptedConnsDesc, s.AcceptedConns)
	emitLabeledCounters(rejectedConnsDesc, s.RejectedConns)
	emitLabeledCounters(framesReceivedDesc, s.FramesReceived)
	emitLabeledCounters(framesSentDesc, s.FramesSent)
	emitLabeledCounters(bytesReceivedDesc, s.BytesReceived)
	emitLabeledCounters(bytesSentDesc, s.BytesSent)
	emitLabeledCounters(deliveriesDesc, s.DeliveriesByPattern)
	for pattern, n := range s.SubscriptionsByPattern {
		emitGauge(subscriptionsDesc, float64(n), pattern)
	}
	emitGauge(pendingReceiptsDesc, float64(s.PendingReceipts))
	emitGauge(pendingBytesDesc, float64(s.PendingBytes))
	emitGauge(unackedMessagesDesc, float64(s.UnackedMessages))
	emitLabeledCounters(slowConsumerEventsDesc, s.SlowConsumerEventsByAction)
	emitGauge(memoryAlarmDesc, boolToFloat(s.PublishersPaused))
	emitGauge(frameAndTxBytesDesc, float64(s.FrameAndTxBytes))
	emitCounter(connsClosedForMemoryDesc, s.ConnsClosedForMemory)
	emitCounter(droppedLogRecordsDesc, s.DroppedLogRecords)
	emitGauge(appliedPoliciesDesc, float64(s.Policy.AppliedCount))
	emitGauge(policyRulesDesc, float64(s.Policy.RuleCount))
	emitCounter(policyReloadsDesc, s.Policy.AppliedCount, "taken")
	emitCounter(policyReloadsDesc, s.Policy.RejectedCount, "refused")
	emitGauge(authReloadFailedDesc, boolToFloat(s.AuthReloadFailed))
	emitGauge(storeAlarmDesc, boolToFloat(s.StoreUnavailable))
	for kind, n := range s.WarningsByKind {
		emitGauge(warningsDesc, float64(n), kind)
	}
	for stream, n := range s.DamagedFilesByStream {
		emitGauge(damagedFilesDesc, float64(n), stream.Name, stream.Queue)
	}
	emitLabeledCounters(compatWarningsDesc, s.CompatibilityWarningsByKind)
	emitGauge(waitingTransactionsDesc, float64(s.WaitingTransactions))
	emitLabeledCounters(deadLettersDesc, s.DeadLettersByReason)
	emitCounter(lateAcksDesc, s.LateAcks)
	emitCounter(expiredMessagesDesc, s.ExpiredMessages)
	emitCounter(deletedQueuesDesc, s.DeletedQueues)
	emitLabeledCounters(droppedRepliesDesc, s.DroppedReplies)
	emitCounter(pullRequestsDesc, s.PullRequests)
	emitCounter(outageDropsDesc, s.SendsDroppedInOutage)
	emitCounter(groupDropsDesc, s.GroupMessagesLost)
	emitCounter(durableDropsDesc, s.DurableMessagesLost)
	emitCounter(trimmedMessagesDesc, s.TrimmedMessages)
	emitCounter(publishRetriesDesc, s.PublishRetries)
	emitCounter(lostStreamsDesc, s.LostStreams)
	emitGauge(dispatchersDesc, float64(s.Dispatch.Dispatchers))
	emitGauge(dispatchBytesDesc, float64(s.Dispatch.Bytes))
	emitCounter(dispatchedDesc, s.Dispatch.Dispatched)
	emitCounter(setAsideDesc, s.Dispatch.SetAside)
	if sessions := s.SessionQueues; sessions != nil {
		emitGauge(sessionSubscribersDesc, float64(sessions.Subscribers))
		emitCounter(sessionAbandonedDesc, sessions.Abandoned)
		emitCounter(sessionDiscardedDesc, sessions.Discarded)
	}
	s.Totals.Queues.collect(emitGauge)
	s.Totals.Durables.collect(emitGauge)
	s.Cluster.collect(emitGauge)
	for role, link := range s.NATSConnsByRole {
		emitGauge(natsConnectedDesc, boolToFloat(link.Connected), role)
		emitCounter(natsReconnectsDesc, link.Reconnects, role)
	}
	emitGauge(buildInfoDesc, 1, c.cfg.Version, c.goVersion, s.NATSServerVersion)
}

// collect emits the state of the cluster. It emits no metrics if c is nil.
func (c *Cluster) collect(emitGauge func(d *prometheus.Desc, value float64, labels ...string)) {
	if c == nil {
		return
	}
	emitGauge(clusterNodesDesc, float64(c.NodeCount))
	emitGauge(clusterNodesUpDesc, float64(c.UpCount))
	emitGauge(clusterQuorumDesc, boolToFloat(c.HasQuorum))
}

// boolToFloat returns 1 for true and 0 for false.
func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
