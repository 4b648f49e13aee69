package importer

import (
	"cmp"
	"math"
	"strconv"
)

// maxRedeliveries is the largest number of redeliveries that is translated. More become no limit.
const maxRedeliveries = 10_000

// redeliverySchedule says when a broker redelivers a message that keeps failing. The times are in milliseconds.
type redeliverySchedule struct {
	firstDelay, maxDelay float64
	// The delay is multiplied by multiplier after each redelivery. If that is at most 1, it becomes maxDelay.
	multiplier float64
	// count is the number of redeliveries before the message is dead-lettered, or +Inf.
	count float64
}

// nextDelay returns the delay that follows the given one.
func (s redeliverySchedule) nextDelay(delay float64) float64 {
	if s.multiplier <= 1 {
		return s.maxDelay
	}
	return min(delay*s.multiplier, s.maxDelay)
}

// duration returns the sum of the delays of up to maxRedeliveries redeliveries.
func (s redeliverySchedule) duration() (sum float64) {
	delay := s.firstDelay
	for range int(min(s.count, maxRedeliveries)) {
		sum += delay
		delay = s.nextDelay(delay)
	}
	return sum
}

// readRedeliveryPolicy returns the schedule of a redeliveryPolicy. A policy with an invalid value has no limit.
func readRedeliveryPolicy(n *node) redeliverySchedule {
	isValid := true
	number := func(name string, defaultValue float64) float64 {
		if n.find(name) == nil {
			return defaultValue
		}
		value, err := strconv.ParseFloat(n.take(name), 64)
		if err != nil || math.IsNaN(value) {
			isValid = false
			return defaultValue
		}
		if value < 0 { // ActiveMQ's -1 means no limit.
			return math.Inf(1)
		}
		return value
	}
	laterDelay := number("redeliveryDelay", 1000)
	s := redeliverySchedule{firstDelay: cmp.Or(number("initialRedeliveryDelay", 1000), laterDelay), count: number("maximumRedeliveries", 6)}
	s.maxDelay = max(s.firstDelay, laterDelay)
	if multiplier := number("backOffMultiplier", 5); n.take("useExponentialBackOff") == "true" && multiplier > 1 {
		s.multiplier = multiplier
		s.maxDelay = max(s.maxDelay, number("maximumRedeliveryDelay", math.Inf(1)))
	}
	if !isValid {
		s.count = math.Inf(1)
	}
	return s
}

// translateRedelivery translates the plugin that makes ActiveMQ redeliver a message after a NACK. natstomp has one
// schedule for all queues, and its delay doubles. It therefore gets the delays of the default policy, and enough
// deliveries that it dead-letters no message after fewer attempts or sooner than any of the policies.
func (t *translation) translateRedelivery(plugin *node) {
	const day = 24 * 60 * 60 * 1000
	policyMap := plugin.find("redeliveryPolicyMap", "redeliveryPolicyMap")
	policies := append(policyMap.all("defaultEntry", "redeliveryPolicy"), policyMap.all("redeliveryPolicyEntries", "redeliveryPolicy")...)
	if len(policies) == 0 {
		return
	}
	var minCount, minDuration float64
	for i, n := range policies {
		s := readRedeliveryPolicy(n)
		minCount = max(minCount, s.count)
		minDuration = max(minDuration, s.duration())
		if i > 0 || policyMap.find("defaultEntry") == nil {
			t.reportSetting(skip(n), "natstomp has one redelivery policy for all destinations. It retries as often and as long as "+
				"the most patient policy. For a lower limit on one queue, set max_deliveries in queues.settings.")
		}
	}
	original := readRedeliveryPolicy(policies[0])
	s := redeliverySchedule{firstDelay: min(original.firstDelay, day), maxDelay: min(original.maxDelay, day), multiplier: 2}
	for delay, sum := s.firstDelay, 0.0; (s.count < minCount || sum < minDuration) && s.count <= maxRedeliveries; s.count++ {
		sum += delay
		delay = s.nextDelay(delay)
	}
	deliveries := int(s.count) + 1
	if s.count > maxRedeliveries {
		deliveries = 0
	}
	if s.count != original.count && original.count <= maxRedeliveries || original.multiplier > 1 && original.multiplier != 2 {
		t.reportSetting(policies[0], "In natstomp, the redelivery delay doubles. queues.max_deliveries is high enough that no "+
			"message is dead-lettered sooner than on ActiveMQ, so a message can get more attempts.")
	} else if deliveries == 0 && policies[0].peek("maximumRedeliveries") != "-1" {
		t.reportSetting(policies[0], "The policy has an invalid or very large value, so messages are redelivered without a limit.")
	}
	t.set(policies[0], object{
		"queues.requeue_on_nack":      true,
		"queues.max_deliveries":       deliveries,
		"queues.redelivery_delay":     strconv.Itoa(int(s.firstDelay)) + "ms",
		"queues.redelivery_delay_max": strconv.Itoa(int(s.maxDelay)) + "ms",
	})
}
