package natsfields

import (
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// Store is the file store of a stream or of a Raft log. Values for the same store are equal. Its methods are safe for
// concurrent use.
type Store struct{ files *fileStore }

// AsStore returns the Store for a server.StreamStore or a server.WAL, or false if that is in memory.
func AsStore(store any) (Store, bool) {
	files := as[fileStore](store)
	return Store{files}, files != nil
}

// Labels returns the metadata of the store. That of a Raft log names the group's "stream" and "consumer". Do not change
// the map.
func (s Store) Labels() map[string]string { return storeInfo.readLocked(s.files, storeMu).Metadata }

// CreatedAt returns when the stream was created or restored.
func (s Store) CreatedAt() time.Time { return storeInfo.readLocked(s.files, storeMu).Created }

// Dir returns the directory of the store.
func (s Store) Dir() string { return storeConfig.readLocked(s.files, storeMu).StoreDir }

// BlockCount returns the number of block files.
func (s Store) BlockCount() int { return len(storeBlocks.readLocked(s.files, storeMu)) }

// BlockSize returns the size in bytes at which the store starts a new block.
func (s Store) BlockSize() uint64 { return storeConfig.readLocked(s.files, storeMu).BlockSize }

// SetBlockSize changes the result of BlockSize.
func (s Store) SetBlockSize(size uint64) {
	storeMu.in(s.files).Lock()
	defer storeMu.in(s.files).Unlock()
	storeConfig.in(s.files).BlockSize = size
}

// Watch makes the store call onChange after each later change, and returns its size in bytes before the first of them.
// The store reports a new message after it has released its lock, so onChange may then call the methods of s.
//
// onChange runs when the change is in the files, and before the call that has made it returns. A Raft group therefore
// neither sends nor confirms an entry of its log until then. See TestRaftWaitsForCallback.
func (s Store) Watch(onChange server.StorageUpdateHandler) (contentBytes int64) {
	storeMu.in(s.files).Lock()
	defer storeMu.in(s.files).Unlock()
	callback := storeCallback.in(s.files)
	previous := *callback
	*callback = func(messageDelta, byteDelta int64, seq uint64, subject string) {
		onChange(messageDelta, byteDelta, seq, subject)
		if previous != nil {
			previous(messageDelta, byteDelta, seq, subject)
		}
	}
	return int64(storeState.in(s.files).Bytes)
}

// StopSyncingAppends keeps the store from syncing each append. It still syncs a rewritten block before that replaces
// the old one. The caller must first arrange for the syncs with Watch.
func (s Store) StopSyncingAppends() {
	storeSyncsOnFlush.in(s.files).Store(true)
	storeSyncsAlways.in(s.files).Store(false)
}

// SetSyncInterval sets how often the store syncs its blocks, compacts all but the newest, and closes idle files. A
// longer interval begins after the next sync. A shorter one begins with an immediate sync.
func (s Store) SetSyncInterval(interval time.Duration) {
	storeMu.in(s.files).Lock()
	defer storeMu.in(s.files).Unlock()
	config := storeConfig.in(s.files)
	if timer := *storeSyncTimer.in(s.files); timer != nil && interval < config.SyncInterval {
		timer.Reset(0)
	}
	config.SyncInterval = interval
}

// ReadMessage returns the parts of a message that a store has loaded. The slices belong to m, and storedAt is in Unix
// nanoseconds. Check must have returned nil.
func ReadMessage(m *server.StoreMsg) (subject string, header, body []byte, storedAt int64) {
	return *messageSubject.in(m), *messageHeader.in(m), *messageBody.in(m), *messageStoredAt.in(m)
}
