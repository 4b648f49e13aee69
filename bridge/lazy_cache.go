package bridge

import "sync"

// lazyCache creates values on first use and caches them by name. Errors are not cached, so the next use tries again.
type lazyCache[T any] struct {
	mu      sync.Mutex
	entries map[string]*lazyCacheEntry[T] // guarded by mu
}

// lazyCacheEntry holds the result of creating one value of a lazyCache.
type lazyCacheEntry[T any] struct {
	ready chan struct{} // closed when value and err are set
	value T
	err   error
}

// get returns the named value and calls create if it is not cached. Concurrent callers wait for the first caller's
// result.
func (l *lazyCache[T]) get(name string, create func() (T, error)) (T, error) {
	l.mu.Lock()
	entry, ok := l.entries[name]
	if ok {
		l.mu.Unlock()
		<-entry.ready
		return entry.value, entry.err
	}
	entry = &lazyCacheEntry[T]{ready: make(chan struct{})}
	if l.entries == nil {
		l.entries = map[string]*lazyCacheEntry[T]{}
	}
	l.entries[name] = entry
	l.mu.Unlock()

	entry.value, entry.err = create()
	if entry.err != nil {
		l.mu.Lock()
		delete(l.entries, name)
		l.mu.Unlock()
	}
	close(entry.ready)
	return entry.value, entry.err
}
