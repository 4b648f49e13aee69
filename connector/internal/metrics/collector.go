package metrics

import (
	"slices"

	"github.com/prometheus/client_golang/prometheus"
)

// collector converts a Sample into Prometheus metrics.
type collector struct {
	cfg       Config
	goVersion string
}

var _ prometheus.Collector = (*collector)(nil)

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc(prometheus.BuildFQName(namespace, "", name), help, labels, nil)
}

var (
	connections     = desc("connections", "Open connections of clients, by transport and STOMP version.", "transport", "version")
	accepted        = desc("connections_total", "Connections accepted, by transport.", "transport")
	rejected        = desc("connections_rejected_total", "Connections turned away, by reason.", "reason")
	framesReceived  = desc("frames_received_total", "Frames of clients, by command.", "command")
	framesSent      = desc("frames_sent_total", "Frames written to clients, by command.", "command")
	bytesReceived   = desc("received_bytes_total", "Octets of STOMP read from clients, by transport.", "transport")
	bytesSent       = desc("sent_bytes_total", "Octets of STOMP written to clients, by transport.", "transport")
	deliveries      = desc("deliveries_total", "Messages handed to connections, by pattern.", "pattern")
	subscriptions   = desc("subscriptions", "Open subscriptions, by pattern.", "pattern")
	receiptsPending = desc("pending_receipts", "Frames that wait for their effect on NATS.")
	bytesPending    = desc("pending_bytes", "Octets that wait to be written to clients.")
	unacked         = desc("unacked_messages", "Messages that clients hold without having acknowledged them.")
	slowConsumers   = desc("slow_consumers_total", "Topic messages for which a connection had no room, by what was done.", "action")
	memoryPaused    = desc("memory_alarm", "1 while publishers wait because memory is near memory_limit.")
	unfinishedBytes = desc("unfinished_bytes", "Octets that unfinished frames and open transactions take; counted only with memory_limit.")
	closedForMemory = desc("memory_closed_total", "Connections that were closed with much to be written because memory was near memory_limit.")
	logDropped      = desc("log_dropped_total", "Records of the log and the audit log that were dropped because the log did not take them.")
	policyEpoch     = desc("policy_epoch", "Policies that were taken in force since the start.")
	policyRules     = desc("policy_rules", "Rules of the policy in force.")
	policyReloads   = desc("policy_reloads_total", "Policies that were read, by result.", "result")
	settingsRefused = desc("settings_refused", "1 while the newest policy or file of auth is not in force, because it has a fault.")
	storeAlarm      = desc("store_alarm", "1 while messages cannot be stored.")
	deadLetters     = desc("dead_letters_total", "Messages that went to a dead-letter queue, by reason.", "reason")
	lateAcks        = desc("late_acks_total", "ACKs and NACKs of messages that had gone to somebody else meanwhile.")
	expired         = desc("expired_messages_total", "Messages of queues whose time was over when they were sent, when their delay was, or while natstomp was away.")
	queuesDeleted   = desc("deleted_queues_total", "Queues that this node deleted since nobody used them.")
	droppedReplies  = desc("dropped_replies_total", "Answers that reached nobody, by reason.", "reason")
	pulls           = desc("pulls_total", "Requests to JetStream for messages.")
	outageDrops     = desc("outage_drops_total", "SENDs to topics without receipt that were dropped because NATS was away.")
	durableDrops    = desc("durable_drops_total", "Messages of topics that were dropped for store.max_bytes before every durable subscription had them.")
	groupDrops      = desc("group_drops_total", "Messages of topics that came to a member of a group who had left, and that no other took.")
	retries         = desc("publish_retries_total", "How often stored messages were sent to NATS once more.")
	lostStreams     = desc("lost_streams_total", "Streams that somebody else deleted, or that came back without what they had.")
	natsConnected   = desc("nats_connected", "1 while the connection to NATS is up, by role.", "role")
	natsReconnects  = desc("nats_reconnects_total", "How often the connection to NATS came back, by role.", "role")
	buildInfo       = desc("build_info", "1, with the versions.", "version", "go", "nats_server")
)

var serverDescs = []*prometheus.Desc{
	connections, accepted, rejected, framesReceived, framesSent, bytesReceived, bytesSent, deliveries, subscriptions,
	receiptsPending, bytesPending, unacked, slowConsumers, memoryPaused, unfinishedBytes, closedForMemory, logDropped, policyEpoch, policyRules, policyReloads,
	settingsRefused, storeAlarm, deadLetters, lateAcks, expired, queuesDeleted, droppedReplies, pulls, outageDrops, groupDrops, durableDrops, retries, lostStreams,
	natsConnected, natsReconnects, buildInfo,
}

// Describe implements prometheus.Collector.
func (c *collector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range slices.Concat(serverDescs, queueTotalDescs) {
		ch <- d
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(ch chan<- prometheus.Metric) {
	s := c.cfg.Sample()
	gauge := func(d *prometheus.Desc, value float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, value, labels...)
	}
	counter := func(d *prometheus.Desc, value uint64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(value), labels...)
	}
	counters := func(d *prometheus.Desc, values map[string]uint64) {
		for label, n := range values {
			counter(d, n, label)
		}
	}
	for kind, n := range s.Connections {
		gauge(connections, float64(n), kind.Transport, kind.Version)
	}
	counters(accepted, s.Accepted)
	counters(rejected, s.Rejected)
	counters(framesReceived, s.Received)
	counters(framesSent, s.Sent)
	counters(bytesReceived, s.BytesReceived)
	counters(bytesSent, s.BytesSent)
	counters(deliveries, s.Deliveries)
	for pattern, n := range s.Subscriptions {
		gauge(subscriptions, float64(n), pattern)
	}
	gauge(receiptsPending, float64(s.PendingReceipts))
	gauge(bytesPending, float64(s.PendingBytes))
	gauge(unacked, float64(s.Unacked))
	counters(slowConsumers, s.SlowConsumers)
	gauge(memoryPaused, boolToFloat(s.MemoryPaused))
	gauge(unfinishedBytes, float64(s.UnfinishedBytes))
	counter(closedForMemory, s.Shed)
	counter(logDropped, s.DroppedLines)
	gauge(policyEpoch, float64(s.Policy.Epoch))
	gauge(policyRules, float64(s.Policy.Rules))
	counter(policyReloads, s.Policy.Epoch, "taken")
	counter(policyReloads, s.Policy.Refused, "refused")
	gauge(settingsRefused, boolToFloat(s.SettingsRefused))
	gauge(storeAlarm, boolToFloat(s.StoreAlarm))
	counters(deadLetters, s.DeadLetters)
	counter(lateAcks, s.LateAcks)
	counter(expired, s.Expired)
	counter(queuesDeleted, s.DeletedQueues)
	counters(droppedReplies, s.DroppedReplies)
	counter(pulls, s.Pulls)
	counter(outageDrops, s.OutageDrops)
	counter(groupDrops, s.GroupDrops)
	counter(durableDrops, s.DurableDrops)
	counter(retries, s.Retries)
	counter(lostStreams, s.LostStreams)
	s.Queues.collect(gauge)
	for role, link := range s.Links {
		gauge(natsConnected, boolToFloat(link.Connected), role)
		counter(natsReconnects, link.Reconnects, role)
	}
	gauge(buildInfo, 1, c.cfg.Version, c.goVersion, s.NATSServer)
}

// boolToFloat returns 1 for true and 0 for false.
func boolToFloat(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
