package resolve

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

const (
	// maxTransactionFrames is the upper bound of limits.transaction_frames. A JetStream atomic batch holds up to 1,000
	// messages, and must also have room for the message that commits it.
	maxTransactionFrames = 900
	// maxDestinationBytes is the length of the longest destination that the router accepts.
	maxDestinationBytes = 512
	// MaxBodySize is the upper bound of limits.body. JetStream's file store treats a record larger than 32 MiB as
	// corrupt, and a record holds the headers as well as the body.
	MaxBodySize config.Size = 30 << 20
	// maxDispatchWindow is the upper bound of queues.dispatch_window. JetStream tracks each message of a window as
	// unacked.
	maxDispatchWindow = 100_000
	// minDispatchMemory is the lower bound of queues.dispatch_memory.
	minDispatchMemory config.Size = 1 << 20
	// minSessionMaxBytes is the lower bound of queues.session_max_bytes.
	minSessionMaxBytes config.Size = 1 << 20
)

// checkLimits checks the limits section. Some limits accept 0, which means no limit. The limits that bound the memory
// of one client cannot be turned off.
func (v *validator) checkLimits(l config.Limits) {
	const requiredHint = "this limit cannot be disabled"
	checkMin(v, "limits.connections", l.Connections, 0, "0 means no limit")
	checkMin(v, "limits.connections_per_user", l.ConnectionsPerUser, 0, "0 means no limit")
	checkMin(v, "limits.connect_timeout", l.ConnectTimeout, time.Millisecond, requiredHint)
	checkMin(v, "limits.heartbeat", l.Heartbeat, 0, "0 disables heart-beats")
	checkWholeMillis(v, "limits.heartbeat", l.Heartbeat)
	checkMin(v, "limits.subscriptions", l.Subscriptions, 0, "0 means no limit")
	checkMin(v, "limits.wildcard_queues", l.WildcardQueues, 0, "0 means no limit")
	checkMin(v, "limits.subscribers", l.Subscribers, 0, "0 means no limit")
	checkMin(v, "limits.selector_bytes", l.SelectorBytes, 1, requiredHint)
	checkMin(v, "limits.transactions", l.Transactions, 0, "0 means no limit")
	checkRange(v, "limits.transaction_frames", l.TransactionFrames, 1, maxTransactionFrames, "a transaction must fit in one JetStream batch")
	checkMin(v, "limits.transaction_bytes", l.TransactionBytes, 1, requiredHint)
	v.checkUnackedLimits(l)
	checkMin(v, "limits.replay_bytes", l.ReplayBytes, 0, "0 means no limit")
	checkMin(v, "limits.rpc_pending", l.RPCPending, 1, requiredHint)
	checkMin(v, "limits.queues", l.Queues, 0, "0 means no limit")
	checkMin(v, "limits.durables", l.Durables, 0, "0 means no limit")
	if isValid := l.UserShare > 0 && l.UserShare <= 1; !isValid { // NaN fails both comparisons.
		v.addError("limits.user_share", fmt.Sprint(l.UserShare), "must be greater than 0 and at most 1", "1 turns shares off")
	}
	checkRange(v, "limits.destination", l.Destination, 1, maxDestinationBytes, "a destination must fit in a NATS subject")
	checkMin(v, "limits.id", l.ID, 1, requiredHint)
	checkMin(v, "limits.headers", l.Headers, 1, requiredHint)
	checkMin(v, "limits.header_line", l.HeaderLine, 1, requiredHint)
	checkMin(v, "limits.header_bytes", l.HeaderBytes, 1, requiredHint)
	checkMin(v, "limits.passcode", l.Passcode, 1, requiredHint)
	checkNotBelow(v, "limits.frame_before_connect", l.FrameBeforeConnect, "limits.passcode", l.Passcode, "the CONNECT frame contains the passcode")
	checkRange(v, "limits.body", l.Body, 1, MaxBodySize, "JetStream limits the size of a message")
	if checkMin(v, "limits.pending_bytes", l.PendingBytes, 1, requiredHint) {
		checkNotBelow(v, "limits.pending_bytes", l.PendingBytes, "limits.body", l.Body, "the largest message must fit")
	}
	checkMin(v, "limits.overflow_bytes", l.OverflowBytes, 0, "0 turns the overflow off")
	v.checkOneOf("limits.slow_consumer", l.SlowConsumer, "close", "drop")
	checkMin(v, "limits.write_stall", l.WriteStall, time.Millisecond, requiredHint)
	checkMin(v, "limits.frames_per_second", l.FramesPerSecond, 0, "0 means no limit")
	checkMin(v, "limits.publish_window", l.PublishWindow, 1, "1 guarantees strict ordering")
}

// checkUnackedLimits checks the two limits on unacknowledged messages. At most one of them may be disabled, because
// otherwise a client that never acks could take all messages of a queue.
func (v *validator) checkUnackedLimits(l config.Limits) {
	isCountValid := checkMin(v, "limits.unacked", l.Unacked, 0, "0 means no limit")
	isBytesValid := checkMin(v, "limits.unacked_bytes", l.UnackedBytes, 0, "0 means no limit")
	if isCountValid && isBytesValid && l.Unacked == 0 && l.UnackedBytes == 0 {
		v.addError("limits.unacked", "0", "is not allowed if limits.unacked_bytes is also 0", "set at least one of the two limits")
	}
}

func (v *validator) checkQueues(c ValidationInput) {
	q := c.Queues
	if q.AckTimeout != 0 {
		checkMin(v, "queues.ack_timeout", q.AckTimeout, time.Millisecond, "0 means no timeout")
	}
	checkMin(v, "queues.max_deliveries", q.MaxDeliveries, 0, "0 means no limit")
	v.checkDeadLetterQueue("queues.dead_letter_queue", q.DeadLetterQueue)
	checkMin(v, "queues.max_returns", q.MaxReturns, 0, "0 means no limit")
	checkMin(v, "queues.redelivery_delay", q.RedeliveryDelay, 0, "0 redelivers immediately")
	checkNotBelow(v, "queues.redelivery_delay_max", q.RedeliveryDelayMax, "queues.redelivery_delay", q.RedeliveryDelay, "the delay doubles up to this maximum")
	checkMin(v, "queues.prefetch", q.Prefetch, 0, "0 means no limit")
	if q.MaxBytes != config.Auto {
		v.checkStreamSize("queues.max_bytes", q.MaxBytes, c.Limits.Body, "0 means no limit")
	}
	v.checkStreamSize("queues.max_total_bytes", q.MaxTotalBytes, c.Limits.Body, "0 means no limit")
	checkNotBelow(v, "queues.dedup_window", q.DedupWindow, "nats.publish_timeout", c.NATS.PublishTimeout,
		"otherwise a retried SEND could be stored twice")
	checkList(v, "queues.declare", q.Declare, stringAsKey, v.checkQueueName)
	checkList(v, "queues.auto_delete", q.AutoDelete, stringAsKey, v.checkQueuePattern)
	v.checkLifetime("queues.expires", q.Expires, "0 means that queues never expire")
	checkRange(v, "queues.dispatch_window", q.DispatchWindow, 1, maxDispatchWindow, "")
	checkMin(v, "queues.dispatch_memory", q.DispatchMemory, minDispatchMemory, "this limit cannot be disabled")
	checkList(v, "queues.sessions", q.Sessions, stringAsKey, v.checkQueuePattern)
	checkMin(v, "queues.session_max_length", q.SessionMaxLength, 1, "this limit cannot be disabled")
	v.checkOneOf("queues.session_overflow", q.SessionOverflow, "reject-publish", "drop-head")
	checkMin(v, "queues.session_max_bytes", q.SessionMaxBytes, minSessionMaxBytes, "this limit cannot be disabled")
	var patterns PatternIndex[string] // of the valid entries so far
	checkList(v, "queues.settings", q.Settings, func(s config.QueueSetting) string { return s.Queue }, func(path string, s config.QueueSetting) {
		errorCount := len(v.errs)
		v.checkQueuePattern(path+".queue", s.Queue)
		if len(v.errs) == errorCount {
			v.checkCanMatch(path+".queue", s.Queue, &patterns)
			patterns.Add(s.Queue, s.Queue)
		}
		v.checkQueueEntry(path, withoutNone(s), c.Limits.Body)
	})
}

// checkQueueEntry checks the values of an entry of queues.settings.
func (v *validator) checkQueueEntry(path string, s config.QueueSetting, maxBody config.Size) {
	checkRange(v, path+".max_priority", s.MaxPriority, 0, math.MaxUint8, "0 leaves the choice to clients")
	if s.AckTimeout != 0 {
		checkMin(v, path+".ack_timeout", s.AckTimeout, time.Millisecond, "0 means no timeout")
	}
	checkMin(v, path+".max_deliveries", s.MaxDeliveries, 0, "0 means no limit")
	v.checkStreamSize(path+".max_bytes", s.MaxBytes, maxBody, "0 means no limit")
	if s.DeadLetterQueue == "" {
		v.checkLifetime(path+".max_age", s.MaxAge, "0 means no age limit")
	} else {
		v.checkEntryWithTarget(path, s)
	}
	checkMin(v, path+".max_length", s.MaxLength, 0, "0 means no limit")
	checkMin(v, path+".max_length_bytes", s.MaxLengthBytes, 0, "0 means no limit")
	if s.Overflow != "" {
		v.checkOneOf(path+".overflow", s.Overflow, "drop-head", "reject-publish")
	}
	v.checkLifetime(path+".expires", s.Expires, "0 means that the queue never expires")
}

// checkEntryWithTarget checks that an entry of queues.settings can move its dead letters to its dead_letter_queue.
func (v *validator) checkEntryWithTarget(path string, s config.QueueSetting) {
	v.checkDeadLetterQueue(path+".dead_letter_queue", s.DeadLetterQueue)
	switch name := router.LocalName(s.Queue); {
	case name == s.DeadLetterQueue:
		v.addQuotedError(path+".dead_letter_queue", name, "is the queue itself", "name another queue")
	case router.IsDeadLetterChannel(name) && !v.router.CanDeadLetter(name):
		v.addQuotedError(path+".queue", s.Queue, "cannot have a dead_letter_queue",
			"name one dead-letter queue, without wildcards, whose name has room for a second dlq. prefix")
	}
	if s.MaxAge != 0 {
		checkMin(v, path+".max_age", s.MaxAge, time.Millisecond, "0 means no age limit")
	}
	if s.Overflow == "" && (s.MaxLength > 0 || s.MaxLengthBytes > 0) {
		v.addQuotedError(path+".dead_letter_queue", s.DeadLetterQueue, "does not receive the messages that exceed a length limit",
			"set overflow to reject-publish, or to drop-head to delete them")
	}
}

// checkDeadLetterQueue checks that name is empty, or the name of a queue that natstomp manages.
func (v *validator) checkDeadLetterQueue(path, name string) {
	if name == "" {
		return
	}
	switch route, err := v.router.ParseQueueName(name); {
	case err != nil || route.Channel != name:
		v.addQuotedError(path, name, "is not a queue name", "use a name such as orders.dead, without /queue/ and without wildcards")
	case strings.HasPrefix(name, "@"):
		v.addQuotedError(path, name, "must not name a virtual host", "each host has its own dead-letter queue with this name")
	case route.Binding != nil:
		v.addQuotedError(path, name, "is listed in destinations.bindings", "use a queue that natstomp manages")
	}
}

// checkLifetime checks that the expiry time of a queue or the retention time of a stream is 0 or at least one second.
// The hintForZeroValue explains what 0 means.
func (v *validator) checkLifetime(path string, lifetime time.Duration, hintForZeroValue string) {
	if lifetime != 0 {
		checkMin(v, path, lifetime, time.Second, hintForZeroValue)
	}
}

func (v *validator) checkStore(c ValidationInput) {
	v.checkLifetime("store.durable_max_age", c.Store.DurableMaxAge, "0 means no age limit")
	if c.Store.MaxAge != config.AutoAge {
		v.checkLifetime("store.max_age", c.Store.MaxAge, "0 means no age limit")
	}
	checkMin(v, "store.max_messages", c.Store.MaxMessages, 0, "0 means no limit")
	v.checkStreamSize("store.max_bytes", c.Store.MaxBytes, c.Limits.Body, "0 means no limit")
}

// checkStreamSize checks that the size limit of a stream is 0 or large enough for the largest message body. The
// hintForZeroValue explains what 0 means.
func (v *validator) checkStreamSize(path string, size, maxBody config.Size, hintForZeroValue string) {
	if size == 0 {
		return
	}
	if checkMin(v, path, size, 0, hintForZeroValue) {
		checkNotBelow(v, path, size, "limits.body", maxBody, "the largest message must fit; "+hintForZeroValue)
	}
}
