package stream

import "sync"

// Cache creates values on first use and caches them by name. Errors are not cached, so the next use tries again.
type Cache[T any] struct {
	mu      sync.Mutex
	entries map[string]*cacheEntry[T] // guarded by mu
}

// cacheEntry holds the result of creating one value of a Cache.
type cacheEntry[T any] struct {
	ready chan struct{} // closed when value and err are set
	value T
	err   error
}

// Get returns the named value and calls create if it is not cached. Concurrent callers wait for the first caller's
// result.
func (l *Cache[T]) Get(name string, create func() (T, error)) (T, error) {
	l.mu.Lock()
	e, ok := l.entries[name]
	if ok {
		l.mu.Unlock()
		<-e.ready
		return e.value, e.err
	}
	e = &cacheEntry[T]{ready: make(chan struct{})}
	if l.entries == nil {
		l.entries = map[string]*cacheEntry[T]{}
	}
	l.entries[name] = e
	l.mu.Unlock()

	e.value, e.err = create()
	if e.err != nil {
		l.forget(name)
	}
	close(e.ready)
	return e.value, e.err
}

// forget makes the next Get of name create its value again.
func (l *Cache[T]) forget(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.entries, name)
}
