package fsync

import (
	"errors"
	"fmt"
	"sync/atomic"
)

// ErrSyncFailed means that a sync has failed. The error is permanent: the kernel reports a failure only once and may
// discard the data, so a later successful sync does not prove that the data was written. Only a restart, after
// DropPageCache, shows which data is on disk.
var ErrSyncFailed = errors.New("disk sync failed")

// Failure holds the first failed sync of a store. The zero value is ready to use, and is safe for concurrent use.
type Failure struct{ firstErr atomic.Pointer[error] }

// Err returns nil until a sync fails. From then on it returns an error that wraps ErrSyncFailed.
func (f *Failure) Err() error {
	if err := f.firstErr.Load(); err != nil {
		return *err
	}
	return nil
}

// RecordFailure records that a sync of the store has failed. Call it when the NATS server reports that one of its own
// syncs has failed. The kernel reports a write error only to the first caller of fsync, so this package would not see
// that error itself.
func (f *Failure) RecordFailure(err error) {
	err = fmt.Errorf("%w: %w", ErrSyncFailed, err)
	f.firstErr.CompareAndSwap(nil, &err)
}

// recordIfSyncError makes a syncError permanent, and returns the error for the caller to report.
func (f *Failure) recordIfSyncError(err error) error {
	if isSyncError(err) {
		return f.record(err)
	}
	return err
}

// record makes any error permanent, and returns the result of Err.
func (f *Failure) record(err error) error {
	if err != nil {
		f.RecordFailure(err)
	}
	return f.Err()
}
