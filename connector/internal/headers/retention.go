package headers

import (
	"strconv"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router/compat"
)

// This file refuses the queue arguments that would keep messages which their queue deletes.

// NewRetentionCheck returns a function that compares wanted, the arguments of f, with those of its queue. The function
// does not retain f.
func NewRetentionCheck(f *frame.Frame, wanted queue.Arguments) func(inEffect queue.Arguments) error {
	command := f.Command
	forbidsAutoDelete := hasValue(f, "auto-delete", "false")
	return func(inEffect queue.Arguments) error {
		header := wanted.HeaderThatKeepsMore(inEffect)
		switch {
		case forbidsAutoDelete && inEffect.AutoDelete:
			return refuseKeepingMore(command, "auto-delete")
		case header == "":
			return nil
		case header == "x-dead-letter-exchange" && command == frame.Send && inEffect.MessageTTL > 0:
			return bridge.ErrNoDeadLetterTarget
		}
		return refuseKeepingMore(command, header)
	}
}

// CheckUnusedArguments checks a frame whose queue takes no arguments, and works as if it had those of inEffect. It
// ignores the arguments if one is invalid.
func CheckUnusedArguments(f *frame.Frame, inEffect queue.Arguments) error {
	if !HasQueueArguments(f) {
		return nil
	}
	wanted, _ := QueueArguments(f, func(*compat.Rule, []byte) {})
	return NewRetentionCheck(f, wanted)(inEffect)
}

// NewBoundQueueCheck is NewRetentionCheck for a bound queue, which takes no arguments. It ignores invalid ones.
func NewBoundQueueCheck(f *frame.Frame) func(inEffect queue.Arguments) error {
	wanted, _ := QueueArguments(f, func(*compat.Rule, []byte) {})
	if _, hasTarget := f.Lookup("x-dead-letter-exchange"); hasTarget {
		wanted.DeadLetterQueue = "any"
	}
	return NewRetentionCheck(f, wanted)
}

// maxAgeUnits holds the units of RabbitMQ's x-max-age.
var maxAgeUnits = map[byte]time.Duration{
	'Y': 365 * 24 * time.Hour, 'M': 30 * 24 * time.Hour, 'D': 24 * time.Hour, 'h': time.Hour, 'm': time.Minute, 's': time.Second,
}

// CheckMaxAge refuses a frame whose x-max-age is longer than retention, unless that is 0. It ignores an invalid value.
func CheckMaxAge(f *frame.Frame, retention time.Duration) error {
	value := argumentValue(f, "x-max-age")
	if len(value) == 0 || retention == 0 {
		return nil
	}
	unit := maxAgeUnits[value[len(value)-1]]
	count, err := strconv.ParseInt(string(value[:len(value)-1]), 10, 64)
	if err != nil || unit == 0 || count <= int64(retention/unit) {
		return nil
	}
	return clienterr.Newf("header x-max-age on %s cannot be applied; %s", f.Command, compat.LongerMaxAge.PlainText())
}

// CheckSessionQueueArguments is CheckUnusedArguments for a session queue.
func CheckSessionQueueArguments(f *frame.Frame, settings *config.Queues) error {
	asksForDeletion := hasValue(f, "auto-delete", "true") || hasValue(f, "exclusive", "true") || !hasValue(f, "x-expires", "")
	if f.Command == frame.Subscribe && hasDurableFlag(f) && !asksForDeletion {
		return refuse(f, compat.DurableSessionQueue, "durable")
	}
	return CheckUnusedArguments(f, queue.Arguments{
		AutoDelete: true, MaxLength: int64(settings.SessionMaxLength), Overflow: settings.SessionOverflow,
	})
}

func refuseKeepingMore(command frame.Command, header string) error {
	return clienterr.Newf("header %s on %s cannot be applied; %s", header, command, compat.ArgumentKeepsMore.PlainText())
}
