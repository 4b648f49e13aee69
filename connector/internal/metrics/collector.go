package metrics

import (
	"github.com/prometheus/client_golang/prometheus"
)

// sampleCollector converts a Sample into Prometheus metrics.
type sampleCollector struct {
	cfg       Config
	goVersion string
}

var _ prometheus.Collector = (*sampleCollector)(nil)

// descList holds the descriptions of the metrics of one collector.
type descList []*prometheus.Desc

// The lists are filled while the package is initialized.
var serverDescs, perQueueDescs, perDurableDescs descList

// add returns the description of a metric, and appends it to l.
func (l *descList) add(name, help string, labels ...string) *prometheus.Desc {
	d := prometheus.NewDesc(prometheus.BuildFQName(namespace, "", name), help, labels, nil)
	*l = append(*l, d)
	return d
}

func (l descList) describe(ch chan<- *prometheus.Desc) {
	for _, d := range l {
		ch <- d
	}
}

var (
	connectionsDesc          = serverDescs.add("connections", "Number of open client connections, by transport and STOMP version.", "transport", "version")
	acceptedConnsDesc        = serverDescs.add("connections_total", "Total connections accepted, by transport.", "transport")
	rejectedConnsDesc        = serverDescs.add("connections_rejected_total", "Total connections rejected, by reason.", "reason")
	framesReceivedDesc       = serverDescs.add("frames_received_total", "Total frames received from clients, by command.", "command")
	framesSentDesc           = serverDescs.add("frames_sent_total", "Total frames sent to clients, by command.", "command")
	bytesReceivedDesc        = serverDescs.add("received_bytes_total", "Total STOMP bytes received from clients, by transport.", "transport")
	bytesSentDesc            = serverDescs.add("sent_bytes_total", "Total STOMP bytes sent to clients, by transport.", "transport")
	deliveriesDesc           = serverDescs.add("deliveries_total", "Total messages delivered to clients, by destination type.", "pattern")
	subscriptionsDesc        = serverDescs.add("subscriptions", "Number of active subscriptions, by destination type.", "pattern")
	pendingReceiptsDesc      = serverDescs.add("pending_receipts", "Number of client frames waiting for confirmation from NATS.")
	pendingBytesDesc         = serverDescs.add("pending_bytes", "Bytes waiting to be sent to clients.")
	overflowBytesDesc        = serverDescs.add("overflow_bytes", "Bytes of topic messages waiting on disk for slow subscribers.")
	overflowSubsDesc         = serverDescs.add("overflow_subscriptions", "Number of subscriptions with topic messages waiting on disk.")
	unackedMessagesDesc      = serverDescs.add("unacked_messages", "Number of messages delivered to clients but not yet acknowledged.")
	slowConsumerEventsDesc   = serverDescs.add("slow_consumers_total", "Total topic messages that did not fit in a subscriber's send buffer, by action taken.", "action")
	memoryAlarmDesc          = serverDescs.add("memory_alarm", "1 if publishers are paused because memory usage is near memory_limit, otherwise 0.")
	frameAndTxBytesDesc      = serverDescs.add("unfinished_bytes", "Bytes used by partially received frames and open transactions. Measured only if memory_limit is set.")
	connsClosedForMemoryDesc = serverDescs.add("memory_closed_total", "Total connections closed to free memory because usage was near memory_limit.")
	droppedLogRecordsDesc    = serverDescs.add("log_dropped_total", "Total log and audit log records dropped because the output was too slow or failed.")
	appliedPoliciesDesc      = serverDescs.add("policy_epoch", "Number of policies applied since the node started.")
	policyRulesDesc          = serverDescs.add("policy_rules", "Number of rules in the active policy.")
	policyReloadsDesc        = serverDescs.add("policy_reloads_total", "Total attempts to load a policy, by result.", "result")
	authReloadFailedDesc     = serverDescs.add("settings_refused", "1 if the latest policy or authentication file failed to load, otherwise 0.")
	storeAlarmDesc           = serverDescs.add("store_alarm", "1 if messages cannot be stored, otherwise 0.")
	diskFreeDesc             = serverDescs.add("disk_free_bytes", "Free space on the disk that holds the data directory.")
	diskSizeDesc             = serverDescs.add("disk_size_bytes", "Size of the disk that holds the data directory.")
	certificateExpiryDesc    = serverDescs.add("certificate_expiry_timestamp_seconds", "Unix time at which a certificate in use expires, by the setting that names it.", "setting")
	warningsDesc             = serverDescs.add("warnings", "Number of problems that need an operator's attention, by kind. natstomp status lists them.", "kind")
	storeHolderDesc          = serverDescs.add("durable_store_holder", "1 for each of the subscriptions that hold the most space while 80% of store.max_bytes is in use.", "id")
	damagedFilesDesc         = serverDescs.add("damaged_files", "Number of damaged files that the node found at startup, by stream and queue.", "stream", "queue")
	compatWarningsDesc       = serverDescs.add("compatibility_warnings_total", "Total headers and destinations that were accepted with a compatibility warning, by kind. natstomp status lists them.", "kind")
	waitingTransactionsDesc  = serverDescs.add("transactions_waiting", "Number of committed transactions that could not yet store all of their messages.")
	deadLettersDesc          = serverDescs.add("dead_letters_total", "Total messages moved to a dead-letter queue, by reason.", "reason")
	lateAcksDesc             = serverDescs.add("late_acks_total", "Total ACKs and NACKs that arrived after the message had been redelivered to another consumer.")
	expiredMessagesDesc      = serverDescs.add("expired_messages_total", "Total expired messages that natstomp discarded on send or on delivery. Excludes messages that JetStream expired.")
	deletedQueuesDesc        = serverDescs.add("deleted_queues_total", "Total unused queues that this node deleted automatically.")
	droppedRepliesDesc       = serverDescs.add("dropped_replies_total", "Total replies that could not be delivered, by reason.", "reason")
	pullRequestsDesc         = serverDescs.add("pulls_total", "Total pull requests sent to JetStream to fetch messages.")
	outageDropsDesc          = serverDescs.add("outage_drops_total", "Total topic messages sent without a receipt and dropped because NATS was unavailable.")
	trimmedMessagesDesc      = serverDescs.add("trimmed_messages_total", "Total messages that this node dropped from queues to stay within x-max-length-bytes or max_length_bytes.")
	groupDropsDesc           = serverDescs.add("group_drops_total", "Total topic messages lost because their x-group subscriber had left and no other member could receive them.")
	publishRetriesDesc       = serverDescs.add("publish_retries_total", "Total retries of publishes to JetStream.")
	lostStreamsDesc          = serverDescs.add("lost_streams_total", "Total streams that were deleted outside natstomp or lost stored messages.")
	dispatchersDesc          = serverDescs.add("dispatchers", "Number of queues that this node dispatches.")
	dispatchBytesDesc        = serverDescs.add("dispatch_window_bytes", "Bytes used by the waiting messages that this node's dispatchers hold. Limited by queues.dispatch_memory.")
	dispatchedDesc           = serverDescs.add("dispatched_messages_total", "Total messages that this node's dispatchers passed to consumers on any node.")
	setAsideDesc             = serverDescs.add("set_aside_messages_total", "Total times that this node's dispatchers set a message aside because no selector matched it.")
	sessionSubscribersDesc   = serverDescs.add("session_queue_subscribers", "Number of session queues that have a subscriber on this node.")
	sessionAbandonedDesc     = serverDescs.add("session_queue_abandoned_total", "Total messages that this node removed from session queues that had no subscriber.")
	sessionDiscardedDesc     = serverDescs.add("session_queue_discarded_total", "Total messages of session queues that this node discarded where another queue would dead-letter them.")
	clusterNodesDesc         = serverDescs.add("cluster_nodes", "Number of nodes in the embedded cluster.")
	clusterNodesUpDesc       = serverDescs.add("cluster_nodes_up", "Number of nodes of the embedded cluster that this node hears from, including itself.")
	clusterQuorumDesc        = serverDescs.add("cluster_quorum", "1 if this node reaches a majority of the embedded cluster and that majority has a leader, otherwise 0.")
	clusterSpareDesc         = serverDescs.add("cluster_failures_survived", "Number of further nodes of the embedded cluster that can fail while every queue keeps working.")
	natsConnectedDesc        = serverDescs.add("nats_connected", "1 if the NATS connection is up, otherwise 0, by connection role.", "role")
	natsReconnectsDesc       = serverDescs.add("nats_reconnects_total", "Total reconnects to NATS, by connection role.", "role")
	buildInfoDesc            = serverDescs.add("build_info", "Always 1. The labels contain the versions of natstomp, Go and the NATS server.", "version", "go", "nats_server")
)

// Describe implements prometheus.Collector.
func (c *sampleCollector) Describe(ch chan<- *prometheus.Desc) { serverDescs.describe(ch) }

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
	emitGauge(overflowBytesDesc, float64(s.OverflowBytes))
	emitGauge(overflowSubsDesc, float64(s.OverflowSubscriptions))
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
	s.collectHealth(emitGauge)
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

// collectHealth emits the warnings, and the state of the disk and of the certificates.
func (s *Sample) collectHealth(emitGauge func(d *prometheus.Desc, value float64, labels ...string)) {
	emitGauge(storeAlarmDesc, boolToFloat(s.StoreUnavailable))
	if s.DiskSizeBytes > 0 {
		emitGauge(diskFreeDesc, float64(s.DiskFreeBytes))
		emitGauge(diskSizeDesc, float64(s.DiskSizeBytes))
	}
	for setting, expiry := range s.CertificateExpiries {
		emitGauge(certificateExpiryDesc, float64(expiry.Unix()), setting)
	}
	for _, id := range s.DurableStoreHolders {
		emitGauge(storeHolderDesc, 1, id)
	}
	for kind, n := range s.WarningsByKind {
		emitGauge(warningsDesc, float64(n), kind)
	}
	for stream, n := range s.DamagedFilesByStream {
		emitGauge(damagedFilesDesc, float64(n), stream.Name, stream.Queue)
	}
}

// collect emits the state of the cluster. It emits no metrics if c is nil.
func (c *Cluster) collect(emitGauge func(d *prometheus.Desc, value float64, labels ...string)) {
	if c == nil {
		return
	}
	emitGauge(clusterNodesDesc, float64(c.NodeCount))
	emitGauge(clusterNodesUpDesc, float64(c.UpCount))
	emitGauge(clusterSpareDesc, float64(c.SpareCount))
	emitGauge(clusterQuorumDesc, boolToFloat(c.HasQuorum))
}

// boolToFloat returns 1 for true and 0 for false.
func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
