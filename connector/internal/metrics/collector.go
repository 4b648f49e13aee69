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
	connectionsDesc          = newDesc("connections", "Open connections of clients, by transport and STOMP version.", "transport", "version")
	acceptedConnsDesc        = newDesc("connections_total", "Connections accepted, by transport.", "transport")
	rejectedConnsDesc        = newDesc("connections_rejected_total", "Connections turned away, by reason.", "reason")
	framesReceivedDesc       = newDesc("frames_received_total", "Frames of clients, by command.", "command")
	framesSentDesc           = newDesc("frames_sent_total", "Frames written to clients, by command.", "command")
	bytesReceivedDesc        = newDesc("received_bytes_total", "Octets of STOMP read from clients, by transport.", "transport")
	bytesSentDesc            = newDesc("sent_bytes_total", "Octets of STOMP written to clients, by transport.", "transport")
	deliveriesDesc           = newDesc("deliveries_total", "Messages handed to connections, by pattern.", "pattern")
	subscriptionsDesc        = newDesc("subscriptions", "Open subscriptions, by pattern.", "pattern")
	pendingReceiptsDesc      = newDesc("pending_receipts", "Frames that wait for their effect on NATS.")
	pendingBytesDesc         = newDesc("pending_bytes", "Octets that wait to be written to clients.")
	unackedMessagesDesc      = newDesc("unacked_messages", "Messages that clients hold without having acknowledged them.")
	slowConsumerEventsDesc   = newDesc("slow_consumers_total", "Topic messages for which a connection had no room, by what was done.", "action")
	memoryAlarmDesc          = newDesc("memory_alarm", "1 while publishers wait because memory is near memory_limit.")
	frameAndTxBytesDesc      = newDesc("unfinished_bytes", "Octets that unfinished frames and open transactions take; counted only with memory_limit.")
	connsClosedForMemoryDesc = newDesc("memory_closed_total", "Connections that were closed with much to be written because memory was near memory_limit.")
	droppedLogRecordsDesc    = newDesc("log_dropped_total", "Records of the log and the audit log that were dropped because the log did not take them.")
	appliedPoliciesDesc      = newDesc("policy_epoch", "Policies that were taken in force since the start.")
	policyRulesDesc          = newDesc("policy_rules", "Rules of the policy in force.")
	policyReloadsDesc        = newDesc("policy_reloads_total", "Policies that were read, by result.", "result")
	authReloadFailedDesc     = newDesc("settings_refused", "1 while the newest policy or file of auth is not in force, because it has a fault.")
	storeAlarmDesc           = newDesc("store_alarm", "1 while messages cannot be stored.")
	deadLettersDesc          = newDesc("dead_letters_total", "Messages that went to a dead-letter queue, by reason.", "reason")
	lateAcksDesc             = newDesc("late_acks_total", "ACKs and NACKs of messages that had gone to somebody else meanwhile.")
	expiredMessagesDesc      = newDesc("expired_messages_total", "Messages of queues whose time was over when they were sent, when their delay was, or while natstomp was away.")
	deletedQueuesDesc        = newDesc("deleted_queues_total", "Queues that this node deleted since nobody used them.")
	droppedRepliesDesc       = newDesc("dropped_replies_total", "Answers that reached nobody, by reason.", "reason")
	pullRequestsDesc         = newDesc("pulls_total", "Requests to JetStream for messages.")
	outageDropsDesc          = newDesc("outage_drops_total", "SENDs to topics without receipt that were dropped because NATS was away.")
	durableDropsDesc         = newDesc("durable_drops_total", "Messages of topics that were dropped for store.max_bytes before every durable subscription had them.")
	groupDropsDesc           = newDesc("group_drops_total", "Messages of topics that came to a member of a group who had left, and that no other took.")
	publishRetriesDesc       = newDesc("publish_retries_total", "How often stored messages were sent to NATS once more.")
	lostStreamsDesc          = newDesc("lost_streams_total", "Streams that somebody else deleted, or that came back without what they had.")
	natsConnectedDesc        = newDesc("nats_connected", "1 while the connection to NATS is up, by role.", "role")
	natsReconnectsDesc       = newDesc("nats_reconnects_total", "How often the connection to NATS came back, by role.", "role")
	buildInfoDesc            = newDesc("build_info", "1, with the versions.", "version", "go", "nats_server")
)

var serverDescs = []*prometheus.Desc{
	connectionsDesc, acceptedConnsDesc, rejectedConnsDesc, framesReceivedDesc, framesSentDesc, bytesReceivedDesc, bytesSentDesc, deliveriesDesc, subscriptionsDesc,
	pendingReceiptsDesc, pendingBytesDesc, unackedMessagesDesc, slowConsumerEventsDesc, memoryAlarmDesc, frameAndTxBytesDesc, connsClosedForMemoryDesc, droppedLogRecordsDesc, appliedPoliciesDesc, policyRulesDesc, policyReloadsDesc,
	authReloadFailedDesc, storeAlarmDesc, deadLettersDesc, lateAcksDesc, expiredMessagesDesc, deletedQueuesDesc, droppedRepliesDesc, pullRequestsDesc, outageDropsDesc, groupDropsDesc, durableDropsDesc, publishRetriesDesc, lostStreamsDesc,
	natsConnectedDesc, natsReconnectsDesc, buildInfoDesc,
}

// Describe implements prometheus.Collector.
func (c *sampleCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range slices.Concat(serverDescs, queueTotalDescs) {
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
	emitLabeledCounters(deadLettersDesc, s.DeadLettersByReason)
	emitCounter(lateAcksDesc, s.LateAcks)
	emitCounter(expiredMessagesDesc, s.ExpiredMessages)
	emitCounter(deletedQueuesDesc, s.DeletedQueues)
	emitLabeledCounters(droppedRepliesDesc, s.DroppedReplies)
	emitCounter(pullRequestsDesc, s.PullRequests)
	emitCounter(outageDropsDesc, s.SendsDroppedInOutage)
	emitCounter(groupDropsDesc, s.GroupMessagesLost)
	emitCounter(durableDropsDesc, s.DurableMessagesLost)
	emitCounter(publishRetriesDesc, s.PublishRetries)
	emitCounter(lostStreamsDesc, s.LostStreams)
	s.QueueTotals.collect(emitGauge)
	for role, link := range s.NATSConnsByRole {
		emitGauge(natsConnectedDesc, boolToFloat(link.Connected), role)
		emitCounter(natsReconnectsDesc, link.Reconnects, role)
	}
	emitGauge(buildInfoDesc, 1, c.cfg.Version, c.goVersion, s.NATSServerVersion)
}

// boolToFloat returns 1 for true and 0 for false.
func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
