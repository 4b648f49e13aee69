package queue

import (
	"fmt"

	"github.com/natstomp/natstomp/bridge/stream"
)

// describeEffects returns the notes on what happens to the messages of a queue when its arguments in effect change.
func describeEffects(before, after Arguments, messageCount, streamBytes int64) (result EditResult) {
	if messageCount == 0 {
		return result
	}
	if after.MessageTTL != before.MessageTTL {
		result.Notes = append(result.Notes, "The new max_age applies only to new messages.")
	}
	if before.DropsOverflow() && after.DropsOverflow() { // The queue is already within the limits that are not lowered.
		if !stream.IsLower(after.MaxLength, before.MaxLength) {
			after.MaxLength = 0
		}
		if !stream.IsLower(after.MaxLengthBytes, before.MaxLengthBytes) {
			after.MaxLengthBytes = 0
		}
	}
	switch excess := describeExcess(after, messageCount, streamBytes); {
	case excess == "":
	case after.DropsOverflow():
		result.Notes, result.DropsMessages = append(result.Notes, "The oldest messages are being dropped, because "+excess+"."), true
	default:
		result.Notes = append(result.Notes, "No message was dropped, but "+excess+". It rejects new messages until it is below the limit.")
	}
	return result
}

// describeExcess says which length limit a queue exceeds. It returns "" if the queue is within both. Measuring the
// bodies would mean reading all messages, so it compares MaxLengthBytes with the size of the stream, which is larger.
func describeExcess(limits Arguments, messageCount, streamBytes int64) string {
	switch {
	case limits.MaxLength > 0 && messageCount > limits.MaxLength:
		return fmt.Sprintf("the queue holds %d messages, %d more than max_length", messageCount, messageCount-limits.MaxLength)
	case limits.MaxLengthBytes > 0 && streamBytes > limits.MaxLengthBytes:
		return fmt.Sprintf("the queue holds %d bytes including headers, more than the %d of max_length_bytes", streamBytes, limits.MaxLengthBytes)
	}
	return ""
}

func hasSameLengthLimits(a, b Arguments) bool {
	return a.MaxLength == b.MaxLength && a.rejectsOverflow() == b.rejectsOverflow()
}

// describeRisks returns notes on the arguments in effect that an operator may not expect.
func describeRisks(settings Settings, stored Arguments) (notes []string) {
	inEffect := settings.Arguments(stored)
	switch {
	case inEffect.hasLengthLimit() && inEffect.Overflow == "":
		notes = append(notes, "At its length limit, the queue drops its oldest messages. To reject new ones instead, set overflow to reject-publish.")
	case !inEffect.hasLengthLimit() && inEffect.Overrides.Overflow != "":
		notes = append(notes, "The overflow has no effect without max_length or max_length_bytes.")
	}
	if inEffect.Expires > 0 || inEffect.AutoDelete {
		notes = append(notes, "When the queue is unused, it expires with its messages and these settings. To keep it, set expires to none.")
	}
	if !stored.HasOverrides() && !settings.isPermanent() {
		notes = append(notes, "The queue has no operator's values left, so it can be deleted to stay within limits.queues when it is empty and unused.")
	}
	return notes
}
