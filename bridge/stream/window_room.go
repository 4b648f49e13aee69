package stream

import (
	"errors"
	"math"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
)

// ErrStreamDeleted means that natstomp has deleted the stream. The caller must look the stream up again.
var ErrStreamDeleted = errors.New("the stream was deleted")

const (
	// A measurement of the stream is reused for maxMeasurementAge, as long as at least minSpareBytes appear to be free.
	// The spare bytes allow for other nodes and native publishers, whose messages a PublishWindow does not count.
	maxMeasurementAge = time.Second
	minSpareBytes     = 16 << 20
)

// roomMeasurement is the state of the stream at one time.
type roomMeasurement struct {
	info    *jetstream.StreamInfo
	takenAt time.Time
	// releasedBytes is the value of PublishWindow.releasedBytes just before the server was asked. Any later publish may
	// be missing from info.
	releasedBytes int64
}

// Claim makes Admit check every publish against the stream's size limit, until endClaim is called. Admit also keeps
// extraBytes of the stream free during that time. endClaim may be called more than once.
//
// To be sure that messages will fit, call Claim(0) and then Admit, and end the claim after they are stored. No other
// publisher on this node can take their room in between.
func (w *PublishWindow) Claim(extraBytes int) (endClaim func()) {
	w.claimedBytes.Add(int64(extraBytes))
	w.claimCount.Add(1)
	return sync.OnceFunc(func() {
		w.claimedBytes.Add(-int64(extraBytes))
		w.claimCount.Add(-1)
	})
}

// Admit is like Acquire, but respects claims. byteCount must not be less than the size of the messages in the stream.
// While the stream has a claim, Admit may block to ask the server for the stream's size, and returns ErrQueueFull if
// the messages do not fit. Without a claim it leaves that check to JetStream. It returns ErrStreamDeleted where Acquire
// returns false.
//
// If the queue rejects overflow, Admit also returns ErrQueueFull if length does not fit, and may block for that check
// too.
func (w *PublishWindow) Admit(messageCount, byteCount int, length Length) error {
	limit := w.lengthLimit.Load()
	if limit != nil && !limit.rejectsOverflow {
		limit = nil
	}
	return w.admit(messageCount, byteCount, 0, length, limit)
}

// AdmitWithoutDrop is like Admit, but also returns ErrQueueFull if the queue would drop its oldest messages to make
// room. The caller must hold a claim, so that other publishes wait while the queue is measured.
func (w *PublishWindow) AdmitWithoutDrop(messageCount, byteCount int, length Length) error {
	return w.admit(messageCount, byteCount, 0, length, w.lengthLimit.Load())
}

// AdmitLeaving is like Admit for a stream that rejects messages at its size limit and has no length limit. It always
// checks for room, and returns ErrQueueFull unless spareBytes stay free.
func (w *PublishWindow) AdmitLeaving(messageCount, byteCount int, spareBytes int64) error {
	endClaim := w.Claim(0)
	defer endClaim()
	if m := w.lastMeasurement.Load(); m != nil && m.info.Config.Discard != jetstream.DiscardNew {
		w.lastMeasurement.CompareAndSwap(m, &roomMeasurement{info: m.info}) // The stream has changed, so measure it again.
	}
	return w.admit(messageCount, byteCount, spareBytes, Length{}, nil)
}

func (w *PublishWindow) admit(messageCount, byteCount int, spareBytes int64, length Length, limit *lengthLimit) (err error) {
	if w.claimCount.Load() == 0 && limit == nil {
		if !w.Acquire(messageCount, byteCount) {
			return ErrStreamDeleted
		}
		// Any later claim sees this publish in flight, but a claim made during Acquire may have missed it.
		if w.claimCount.Load() == 0 {
			return nil
		}
		w.Release(messageCount, byteCount)
	}
	if !w.lockAdmission() {
		return broker.ErrTimeout
	}
	defer func() { <-w.admission }()
	if w.claimCount.Load() > 0 {
		err = w.checkRoom(int64(byteCount) + spareBytes)
	}
	if err == nil && limit != nil {
		err = w.takeLength(limit, length)
	}
	if err == nil && !w.Acquire(messageCount, byteCount) {
		err = ErrStreamDeleted
	}
	return err
}

// lockAdmission takes w.admission. It returns false if that takes longer than w.timeout.
func (w *PublishWindow) lockAdmission() bool {
	select {
	case w.admission <- struct{}{}:
		return true // The common case needs no timer.
	default:
	}
	select {
	case w.admission <- struct{}{}:
		return true
	case <-time.After(w.timeout):
		return false
	}
}

// LastInfo returns the stream's info from the last time that Admit asked the server, or nil if it never has. The caller
// must not modify it.
func (w *PublishWindow) LastInfo() *jetstream.StreamInfo {
	if m := w.lastMeasurement.Load(); m != nil {
		return m.info
	}
	return nil
}

// checkRoom returns ErrQueueFull if the stream has no room for byteCount more bytes. The caller must hold w.admission.
func (w *PublishWindow) checkRoom(byteCount int64) error {
	if m := w.lastMeasurement.Load(); m != nil && time.Since(m.takenAt) < maxMeasurementAge && w.freeBytes() >= byteCount+minSpareBytes {
		return nil
	}
	if err := w.measure(); err != nil || w.freeBytes() >= byteCount {
		return err
	}
	// Publishes in flight may be counted twice, because the server may have stored them already. Get an exact figure.
	w.Drain(w.timeout)
	if err := w.measure(); err != nil || w.freeBytes() >= byteCount {
		return err
	}
	return &FullError{w.Queue, w.SizeLimit}
}

func (w *PublishWindow) measure() error {
	// Count as a publish in flight, so that this node does not delete the stream during the request.
	if !w.Acquire(1, 0) {
		return ErrStreamDeleted
	}
	defer w.Release(1, 0)
	w.mu.Lock()
	m := &roomMeasurement{takenAt: time.Now(), releasedBytes: w.releasedBytes}
	w.mu.Unlock()
	var err error
	if m.info, err = w.streamInfo(); err == nil {
		w.lastMeasurement.Store(m)
	}
	return err
}

// freeBytes returns a lower bound on the room in the stream, provided that only this node has published to it since the
// last measurement.
func (w *PublishWindow) freeBytes() int64 {
	m := w.lastMeasurement.Load()
	w.mu.Lock()
	unmeasuredBytes := w.releasedBytes - m.releasedBytes + int64(w.bytesInFlight)
	w.mu.Unlock()
	return FreeBytes(m.info) - unmeasuredBytes - w.claimedBytes.Load()
}

// FreeBytes returns how many more bytes a stream accepts. The result is math.MaxInt64 if the stream has no size limit
// or makes room by removing old messages.
func FreeBytes(info *jetstream.StreamInfo) int64 {
	if info.Config.MaxBytes <= 0 || info.Config.Discard != jetstream.DiscardNew {
		return math.MaxInt64
	}
	return info.Config.MaxBytes - int64(info.State.Bytes)
}
