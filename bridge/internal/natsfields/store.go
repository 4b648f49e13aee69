package natsfields

import "github.com/nats-io/nats-server/v2/server"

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

// ReadMessage returns the parts of a message that a store has loaded. The slices belong to m, and storedAt is in Unix
// nanoseconds. Check must have returned nil.
func ReadMessage(m *server.StoreMsg) (subject string, header, body []byte, storedAt int64) {
	return *messageSubject.in(m), *messageHeader.in(m), *messageBody.in(m), *messageStoredAt.in(m)
}
