package cluster

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// leaseBucket holds one key for each lease. A key expires leaseTTL after it was last written.
	leaseBucket = broker.LeaseBucket
	leaseTTL    = 5 * time.Second
	// leaseValidity is how long a node relies on a write, counted from before the write. It leaves a margin for clocks
	// that run at different speeds.
	leaseValidity = 4 * time.Second
	// leaseRenewalInterval is the time between renewals, and the timeout for releasing a lease.
	leaseRenewalInterval = time.Second
)

// Lease is a lock that is renewed in the background until it is released or lost. It is safe for concurrent use.
type Lease struct {
	validUntil atomic.Pointer[time.Time]
	cancel     context.CancelFunc
	done       chan struct{}
}

// TryLease takes the lease with the given name. It returns an error at once if another node holds it. The lease of a
// crashed node becomes free after 5 s. The caller must call Release.
func (l *Locker) TryLease(ctx context.Context, name string) (*Lease, error) {
	kv, err := l.openBucket(ctx, jetstream.KeyValueConfig{
		Bucket: leaseBucket, Description: "natstomp leases, shared by all nodes", TTL: leaseTTL, MaxBytes: 4 << 20,
	})
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256([]byte(name)) // A name may contain characters that a key may not.
	key, validUntil := hex.EncodeToString(sum[:16]), time.Now().Add(leaseValidity)
	revision, err := kv.Create(ctx, key, nil)
	if err != nil {
		return nil, fmt.Errorf("acquiring lease %s: %w", name, err)
	}
	lease := &Lease{done: make(chan struct{})}
	lease.validUntil.Store(&validUntil)
	ctx, lease.cancel = context.WithCancel(l.streams.Lifetime())
	go func() {
		defer close(lease.done)
		for range stream.Ticks(ctx, leaseRenewalInterval) {
			revision = lease.renew(l, kv, key, revision)
		}
		ctx, cancel := l.streams.WithTimeout(leaseRenewalInterval)
		defer cancel()
		if err := kv.Delete(ctx, key, jetstream.LastRevision(revision)); err != nil {
			l.log.Debug("failed to release lease; it will expire automatically", "name", name, "err", err)
		}
	}()
	return lease, nil
}

// renew writes the key again and returns its revision. The write fails if the key has expired, so a successful write
// proves that no other node has held the lease in the meantime.
func (lease *Lease) renew(l *Locker, kv jetstream.KeyValue, key string, revision uint64) uint64 {
	ctx, cancel := l.streams.WithTimeout(leaseValidity / 2)
	defer cancel()
	validUntil := time.Now().Add(leaseValidity)
	newRevision, err := kv.Update(ctx, key, nil, revision)
	if err != nil {
		return revision
	}
	lease.validUntil.Store(&validUntil)
	return newRevision
}

// IsValid reports whether it is certain that no other node holds the lease.
func (lease *Lease) IsValid() bool { return time.Now().Before(*lease.validUntil.Load()) }

// Release gives the lease up, and waits briefly for NATS.
func (lease *Lease) Release() {
	lease.cancel()
	<-lease.done
}
