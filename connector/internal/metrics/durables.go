package metrics

import (
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// DurableTotals holds totals over all durable subscriptions and virtual-topic queues on NATS.
type DurableTotals struct {
	// Count is the number of subscriptions, and Messages is the sum of their backlogs.
	Count    int
	Messages uint64
	// OldestStoredAt is the time at which the oldest message of any backlog was stored, or zero if there is none.
	OldestStoredAt time.Time
	// DetachedSince is the earliest detachedSince of a subscription with a backlog, or zero if there is none.
	DetachedSince time.Time
}

// oldestMessageAt returns when the oldest message of s was stored, or zero if there is none.
func oldestMessageAt(s *adminapi.DurableSubscription) time.Time {
	if s.OldestMessageAt == nil {
		return time.Time{}
	}
	return *s.OldestMessageAt
}

// detachedSince returns when s was last active, or zero if a client is attached now.
func detachedSince(s *adminapi.DurableSubscription) time.Time {
	if s.IsAttached {
		return time.Time{}
	}
	return s.LastActiveAt
}

// SumDurables returns the totals over durables.
func SumDurables(durables []adminapi.DurableSubscription) *DurableTotals {
	totals := &DurableTotals{Count: len(durables)}
	keepEarlier := func(earliest *time.Time, t time.Time) {
		if !t.IsZero() && (earliest.IsZero() || t.Before(*earliest)) {
			*earliest = t
		}
	}
	for i := range durables {
		if d := &durables[i]; d.MessageCount > 0 {
			totals.Messages += d.MessageCount
			keepEarlier(&totals.OldestStoredAt, oldestMessageAt(d))
			keepEarlier(&totals.DetachedSince, detachedSince(d))
		}
	}
	return totals
}

var (
	durableCountDesc     = serverDescs.add("durable_subscriptions", "Number of durable subscriptions and virtual-topic queues. All nodes report the same value.")
	durablesMessagesDesc = serverDescs.add("durable_subscriptions_messages", "Sum of the backlogs of all durable subscriptions, including unacknowledged messages.")
	durablesOldestDesc   = serverDescs.add("durable_subscriptions_oldest_message_age_seconds", "Age of the oldest message in the backlog of any durable subscription, or 0 if there is none.")
	durablesDetachedDesc = serverDescs.add("durable_subscriptions_detached_seconds", "Longest time that a durable subscription with a backlog and no client has been inactive, or 0 if there is none.")

	durableLabels       = []string{"id", "name", "owner", "host", "destination"}
	durableMessagesDesc = perDurableDescs.add("durable_subscription_messages", "Number of messages in the subscription's backlog, including unacknowledged messages.", durableLabels...)
	durableOldestDesc   = perDurableDescs.add("durable_subscription_oldest_message_age_seconds", "Age of the oldest message in the subscription's backlog, or 0 if it is empty.", durableLabels...)
	durablePausedDesc   = perDurableDescs.add("durable_subscription_paused", "1 if the subscription is the queue of a virtual topic and is paused, and otherwise 0.", durableLabels...)
	durableDetachedDesc = perDurableDescs.add("durable_subscription_detached_seconds", "Time since the last delivery or acknowledgement of the subscription, or 0 if a client is attached.", durableLabels...)
)

// collect emits the totals. It emits no metrics if t is nil, which means that the totals are unknown.
func (t *DurableTotals) collect(emitGauge func(d *prometheus.Desc, value float64, labels ...string)) {
	if t == nil {
		return
	}
	emitGauge(durableCountDesc, float64(t.Count))
	emitGauge(durablesMessagesDesc, float64(t.Messages))
	emitGauge(durablesOldestDesc, ageSeconds(t.OldestStoredAt))
	emitGauge(durablesDetachedDesc, ageSeconds(t.DetachedSince))
}

// perDurableCollector emits one series per subscription for each subscription metric.
type perDurableCollector []adminapi.DurableSubscription

// Describe implements prometheus.Collector.
func (perDurableCollector) Describe(ch chan<- *prometheus.Desc) { perDurableDescs.describe(ch) }

// Collect implements prometheus.Collector.
func (ds perDurableCollector) Collect(ch chan<- prometheus.Metric) {
	for i := range ds {
		d := &ds[i]
		emit := func(desc *prometheus.Desc, value float64) {
			// The name of an exchange is unescaped from a subject, so a native client can make it invalid.
			ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, value, d.ID, d.Name, d.Owner, d.Host, strings.ToValidUTF8(d.Destination, "?"))
		}
		emit(durableMessagesDesc, float64(d.MessageCount))
		emit(durableOldestDesc, ageSeconds(oldestMessageAt(d)))
		emit(durablePausedDesc, boolToFloat(d.IsPaused))
		emit(durableDetachedDesc, ageSeconds(detachedSince(d)))
	}
}
