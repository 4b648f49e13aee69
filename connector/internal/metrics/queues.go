package metrics

import (
	"context"
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/connector/adminapi"
)

// QueueTotals holds totals over all queues on NATS. Dead-letter queues count towards the fields QueueCount, Bytes,
// MaxFillRatio and DeadLetterCount, but not towards Messages and OldestStoredAt. Session queues count only towards
// Sessions and UnresponsiveServerCount.
type QueueTotals struct {
	// QueueCount is the number of queues, and PausedCount the number of those that are paused.
	QueueCount, PausedCount int
	// Messages is the number of messages in the queues, including unacked ones.
	Messages uint64
	// DeadLetterCount is the number of messages in dead-letter queues.
	DeadLetterCount uint64
	// Bytes is the size of the queues on disk.
	Bytes uint64
	// OldestStoredAt is the time at which the oldest message was stored, or zero if there is none.
	OldestStoredAt time.Time
	// MaxFillRatio is the fill ratio of the fullest queue, from 0 to 1.
	MaxFillRatio float64
	// UnresponsiveServerCount is the number of NATS servers that should hold queue replicas but do not respond.
	UnresponsiveServerCount int
	// Sessions is zero if session queues are turned off or their stream is offline.
	Sessions SessionQueueTotals
}

// SessionQueueTotals holds totals over all session queues on NATS.
type SessionQueueTotals struct {
	// QueueCount is the number of session queues that hold messages.
	QueueCount int
	// Messages is the number of their messages, including unacked ones.
	Messages uint64
	// Bytes is their size on disk, and MaxBytes is the limit for it.
	Bytes, MaxBytes uint64
}

// Queue holds the metrics of one queue.
type Queue struct {
	// Name is the name of the queue without the /queue/ prefix. Clients choose it.
	Name string
	// Host is the virtual host, or empty for the default host.
	Host string
	// Messages is the number of messages in the queue. Unacked is how many of them STOMP clients hold.
	Messages, Unacked uint64
	// DeadLetters equals Messages for a dead-letter queue, and is 0 for other queues.
	DeadLetters uint64
	// ConsumerCount is the number of STOMP subscriptions on the queue.
	ConsumerCount int
	// Bytes is the size of the queue on disk. MaxBytes is the size at which it is full, or 0 if it has no limit.
	Bytes, MaxBytes uint64
	// IsPaused is true if an operator has paused the deliveries.
	IsPaused bool
	// FillRatio is the used fraction of the closest limit that rejects messages, from 0 to 1.
	FillRatio float64
	// OldestStoredAt is the time at which the first message was stored, or zero if the queue is empty.
	OldestStoredAt time.Time
	// Losses estimates the messages that have expired or were dropped.
	Losses adminapi.QueueLosses
	// Counts holds the messages that entered and left the queue, as counted by each node.
	Counts []QueueCounts
}

// QueueCounts holds one node's counters of a queue. They restart with the node, so each node needs its own series.
type QueueCounts struct {
	// Node is empty for a bound queue, whose counters come from JetStream.
	Node            string
	Stored, Removed uint64
}

var (
	queueCountDesc          = serverDescs.add("queues", "Number of queues, including dead-letter queues. All nodes report the same value.")
	pausedQueueCountDesc    = serverDescs.add("queues_paused", "Number of queues whose deliveries are paused.")
	totalMessagesDesc       = serverDescs.add("queues_messages", "Number of messages in all queues, including unacknowledged messages. Excludes dead-letter queues.")
	totalDeadLettersDesc    = serverDescs.add("queues_dead_letters", "Number of messages in dead-letter queues.")
	totalQueueBytesDesc     = serverDescs.add("queues_bytes", "Size of all queues on disk, in bytes.")
	oldestMessageAgeDesc    = serverDescs.add("queues_oldest_message_age_seconds", "Age of the oldest message in any queue, or 0 if all queues are empty. Excludes dead-letter queues.")
	fullestQueueRatioDesc   = serverDescs.add("queues_fullest_ratio", "Fill ratio of the fullest queue, from 0 to 1.")
	unresponsiveServersDesc = serverDescs.add("nats_absent_servers", "Number of NATS servers that hold queue replicas and are not responding.")
	sessionQueueCountDesc   = serverDescs.add("session_queues", "Number of session queues that hold messages. All nodes report the same value.")
	sessionMessagesDesc     = serverDescs.add("session_queues_messages", "Number of messages in all session queues, including unacknowledged messages.")
	sessionBytesDesc        = serverDescs.add("session_queues_bytes", "Size of all session queues on disk, in bytes.")
	sessionMaxBytesDesc     = serverDescs.add("session_queues_max_bytes", "Size limit of all session queues together, in bytes.")

	queueMessagesDesc         = perQueueDescs.add("queue_messages", "Number of messages in the queue, including unacknowledged messages.", "host", "queue")
	queueUnackedDesc          = perQueueDescs.add("queue_unacked_messages", "Number of the queue's messages delivered to STOMP clients but not yet acknowledged, across all nodes.", "host", "queue")
	queueDeadLettersDesc      = perQueueDescs.add("queue_dead_letters", "Number of messages in the queue if it is a dead-letter queue, otherwise 0.", "host", "queue")
	queueConsumersDesc        = perQueueDescs.add("queue_consumers", "Number of STOMP subscriptions to the queue, across all nodes.", "host", "queue")
	queueBytesDesc            = perQueueDescs.add("queue_bytes", "Size of the queue on disk, in bytes.", "host", "queue")
	queuePausedDesc           = perQueueDescs.add("queue_paused", "1 if the deliveries from the queue are paused, and otherwise 0.", "host", "queue")
	queueFillRatioDesc        = perQueueDescs.add("queue_fill_ratio", "Used fraction of the closest limit at which the queue rejects messages, from 0 to 1.", "host", "queue")
	queueOldestMessageAgeDesc = perQueueDescs.add("queue_oldest_message_age_seconds", "Age of the oldest message in the queue, or 0 if the queue is empty.", "host", "queue")
	queueLostMessagesDesc     = perQueueDescs.add("queue_lost_messages_total", "Estimated total of the messages that expired or were dropped at a length limit, on all nodes.", "host", "queue", "reason")
	queueStoredMessagesDesc   = perQueueDescs.add("queue_stored_total", "Total messages that a node has added to the queue.", "host", "queue", "counted_by")
	queueRemovedMessagesDesc  = perQueueDescs.add("queue_removed_total", "Total messages that a node has acknowledged, moved, deleted or purged from the queue.", "host", "queue", "counted_by")
)

// collect emits the totals. It emits no metrics if q is nil, which means that the totals are unknown.
func (q *QueueTotals) collect(emitGauge func(d *prometheus.Desc, value float64, labels ...string)) {
	if q == nil {
		return
	}
	emitGauge(queueCountDesc, float64(q.QueueCount))
	emitGauge(pausedQueueCountDesc, float64(q.PausedCount))
	emitGauge(totalMessagesDesc, float64(q.Messages))
	emitGauge(totalDeadLettersDesc, float64(q.DeadLetterCount))
	emitGauge(totalQueueBytesDesc, float64(q.Bytes))
	emitGauge(oldestMessageAgeDesc, ageSeconds(q.OldestStoredAt))
	emitGauge(unresponsiveServersDesc, float64(q.UnresponsiveServerCount))
	emitGauge(fullestQueueRatioDesc, q.MaxFillRatio)
	if q.Sessions.MaxBytes == 0 {
		return
	}
	emitGauge(sessionQueueCountDesc, float64(q.Sessions.QueueCount))
	emitGauge(sessionMessagesDesc, float64(q.Sessions.Messages))
	emitGauge(sessionBytesDesc, float64(q.Sessions.Bytes))
	emitGauge(sessionMaxBytesDesc, float64(q.Sessions.MaxBytes))
}

// ageSeconds returns the seconds since t, or 0 if t is zero.
func ageSeconds(t time.Time) float64 {
	if t.IsZero() {
		return 0
	}
	return max(time.Since(t).Seconds(), 0)
}

// perQueueCollector emits one series per queue for each queue metric.
type perQueueCollector []Queue

var _ prometheus.Collector = perQueueCollector(nil)

// Describe implements prometheus.Collector.
func (perQueueCollector) Describe(ch chan<- *prometheus.Desc) { perQueueDescs.describe(ch) }

// Collect implements prometheus.Collector.
func (qs perQueueCollector) Collect(ch chan<- prometheus.Metric) {
	for i := range qs {
		q := &qs[i]
		emit := func(d *prometheus.Desc, kind prometheus.ValueType, value float64) {
			ch <- prometheus.MustNewConstMetric(d, kind, value, q.Host, q.Name)
		}
		emit(queueMessagesDesc, prometheus.GaugeValue, float64(q.Messages))
		emit(queueUnackedDesc, prometheus.GaugeValue, float64(q.Unacked))
		emit(queueDeadLettersDesc, prometheus.GaugeValue, float64(q.DeadLetters))
		emit(queueConsumersDesc, prometheus.GaugeValue, float64(q.ConsumerCount))
		emit(queueBytesDesc, prometheus.GaugeValue, float64(q.Bytes))
		emit(queuePausedDesc, prometheus.GaugeValue, boolToFloat(q.IsPaused))
		emit(queueFillRatioDesc, prometheus.GaugeValue, q.FillRatio)
		emit(queueOldestMessageAgeDesc, prometheus.GaugeValue, ageSeconds(q.OldestStoredAt))
		ch <- prometheus.MustNewConstMetric(queueLostMessagesDesc, prometheus.CounterValue, float64(q.Losses.Expired), q.Host, q.Name, "expired")
		ch <- prometheus.MustNewConstMetric(queueLostMessagesDesc, prometheus.CounterValue, float64(q.Losses.Dropped), q.Host, q.Name, "dropped")
		for _, c := range q.Counts {
			ch <- prometheus.MustNewConstMetric(queueStoredMessagesDesc, prometheus.CounterValue, float64(c.Stored), q.Host, q.Name, c.Node)
			ch <- prometheus.MustNewConstMetric(queueRemovedMessagesDesc, prometheus.CounterValue, float64(c.Removed), q.Host, q.Name, c.Node)
		}
	}
}

// NewPerObjectHandler returns a handler that serves separate metrics for each queue and each durable subscription that
// the two functions return. The optional query parameter "family" selects only "queues" or only "subscriptions".
func NewPerObjectHandler(listQueues func(context.Context) ([]Queue, error), listDurables func(context.Context) ([]adminapi.DurableSubscription, error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		family := r.URL.Query().Get("family")
		if family != "" && family != "queues" && family != "subscriptions" {
			http.Error(w, "the family parameter must be 'queues', 'subscriptions' or omitted", http.StatusBadRequest)
			return
		}
		var queues []Queue
		var durables []adminapi.DurableSubscription
		var err error
		if family != "subscriptions" {
			queues, err = listQueues(r.Context())
		}
		if family != "queues" && err == nil {
			durables, err = listDurables(r.Context())
		}
		if err != nil {
			http.Error(w, warning.ExplainText(err.Error()), http.StatusServiceUnavailable)
			return
		}
		registry := prometheus.NewPedanticRegistry()
		registry.MustRegister(perQueueCollector(queues), perDurableCollector(durables))
		promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(w, r)
	})
}
