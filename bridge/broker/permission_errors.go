package broker

import (
	"errors"
	"fmt"
	"regexp"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// maxDeniedSubjects limits how many denied subjects are remembered.
	maxDeniedSubjects = 4_096
	// denialRecordTimeout limits how long waitUntilDenialsRecorded waits for nats.go to report a permission error.
	// nats.go calls the error handler on another goroutine, some time after it has received the error.
	denialRecordTimeout = time.Second
	// denialLogInterval is the minimum time between two log records about the same subject.
	denialLogInterval = time.Minute
)

// denialTracker records the permission errors of one connection. The server reports them asynchronously, so a denied
// publish or subscription appears to succeed.
type denialTracker struct {
	mu                 sync.Mutex
	deniedSubjects     map[string]denialTimes // guarded by mu; the keys come from denialKey
	lastErr            error                  // guarded by mu; the most recently recorded error
	awaitedErr         error                  // guarded by mu; the error that waitUntilDenialsRecorded is waiting for
	awaitedErrRecorded chan struct{}          // guarded by mu; closed when awaitedErr is recorded
}

type denialTimes struct{ deniedAt, loggedAt time.Time }

// denialPattern extracts the operation and the subject from the text of a permission error.
var denialPattern = regexp.MustCompile(`(?i)(publish|subscription) to "([^"]+)"`)

// recordDenial stores a permission error and reports whether it should be logged.
func (d *denialTracker) recordDenial(err error) (shouldLog bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.lastErr = err
	if err == d.awaitedErr { //nolint:errorlint // compares identity
		close(d.awaitedErrRecorded)
		d.awaitedErr = nil
	}
	m := denialPattern.FindStringSubmatch(err.Error())
	if m == nil {
		return true
	}
	if d.deniedSubjects == nil || len(d.deniedSubjects) > maxDeniedSubjects {
		d.deniedSubjects = make(map[string]denialTimes)
	}
	key, now := denialKey(m[1][0]|0x20 == 'p', m[2]), time.Now()
	loggedAt := d.deniedSubjects[key].loggedAt
	if shouldLog = now.Sub(loggedAt) >= denialLogInterval; shouldLog {
		loggedAt = now
	}
	d.deniedSubjects[key] = denialTimes{now, loggedAt}
	return shouldLog
}

func denialKey(isPublish bool, subject string) string {
	if isPublish {
		return "publish " + subject
	}
	return "subscribe " + subject
}

// waitUntilDenialsRecorded returns when all permission errors received so far have been recorded. nats.go reports them
// on another goroutine, nearly always without delay. Only one goroutine may call waitUntilDenialsRecorded.
func (c *Conn) waitUntilDenialsRecorded() {
	lastErr := c.LastError()
	if c.denials == nil || !errors.Is(lastErr, nats.ErrPermissionViolation) {
		return
	}
	d := c.denials
	d.mu.Lock()
	if d.lastErr == lastErr { //nolint:errorlint // compares identity
		d.mu.Unlock()
		return
	}
	errRecorded := make(chan struct{})
	d.awaitedErr, d.awaitedErrRecorded = lastErr, errRecorded
	d.mu.Unlock()
	select {
	case <-errRecorded:
	case <-time.After(denialRecordTimeout):
	case <-c.closed:
	}
}

// SubscribeConfirmed subscribes to subject. If queueGroup is not empty, the subscription joins that queue group.
// SubscribeConfirmed does not block. It calls onReady once, with nil when the server has registered the subscription,
// or with an error. Messages may arrive before that call. onReady must not block.
func (c *Conn) SubscribeConfirmed(subject, queueGroup string, handler nats.MsgHandler, onReady func(error)) *nats.Subscription {
	subscribedAt := time.Now()
	sub, err := c.QueueSubscribe(subject, queueGroup, handler)
	if err != nil {
		onReady(err)
		return nil
	}
	_ = sub.SetPendingLimits(-1, MaxPendingBytes) // Fails only on a closed subscription.
	c.FlushAsync(func(err error) {
		if err == nil {
			err = c.CheckDenied(false, subject, subscribedAt)
		}
		onReady(err)
	})
	return sub
}

// CheckMayPublish returns ErrDenied if an external NATS server denies a publish to subject. It finds out by publishing
// an empty message there.
func (c *Conn) CheckMayPublish(subject string) error {
	if c.denials == nil {
		return nil
	}
	sentAt, flushed := time.Now(), make(chan error, 1)
	if err := c.Publish(subject, nil); err != nil {
		return err
	}
	c.FlushAsync(func(err error) { flushed <- err })
	if err := <-flushed; err != nil {
		return err
	}
	return c.CheckDenied(true, subject, sentAt)
}

// CheckDenied returns ErrDenied if an external NATS server has denied an operation on subject at or after notBefore.
// The operation is a publish if isPublish is true, and a subscription otherwise. Call CheckDenied after a flush has
// shown that the server has processed the operation on this connection.
func (c *Conn) CheckDenied(isPublish bool, subject string, notBefore time.Time) error {
	if c.denials == nil {
		return nil
	}
	c.denials.mu.Lock()
	defer c.denials.mu.Unlock()
	if lastDenial, wasDenied := c.denials.deniedSubjects[denialKey(isPublish, subject)]; !wasDenied || lastDenial.deniedAt.Before(notBefore) {
		return nil
	}
	return fmt.Errorf("%w: %s", ErrDenied, subject)
}
