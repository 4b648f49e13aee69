package testserver

import (
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"testing"

	"github.com/natstomp/natstomp/test/natstest"
)

// Stopper is a running server that a [Pool] can stop. If the server also has a LogTail method, as [Server] does, the
// pool prints the end of its log when the test fails.
type Stopper interface {
	// Stop stops the server and returns an error if the shutdown was not clean.
	Stop() error
}

// Pool shares servers among the subtests of a test. Each server has a key, such as its configuration, and starts when
// that key is first requested. A Pool is safe for concurrent use.
type Pool[S Stopper] struct {
	dir string // Parent of the servers' directories.

	mu           sync.Mutex
	serversByKey map[string]*pooledServer[S]
	nextDirID    int
}

// pooledServer is the result of starting the server for one key.
type pooledServer[S Stopper] struct {
	dir       string
	startOnce sync.Once
	server    S
	startErr  error
}

// NewPool returns an empty pool. Servers that are still running when the test ends are stopped as by [Pool.Stop].
func NewPool[S Stopper](tb testing.TB) *Pool[S] {
	tb.Helper()
	// Test cleanups run in reverse order. Calling StoreDir first ensures that the directory is removed only after the
	// servers have stopped.
	p := &Pool[S]{dir: natstest.StoreDir(tb), serversByKey: map[string]*pooledServer[S]{}}
	tb.Cleanup(func() {
		var wg sync.WaitGroup
		for key, entry := range p.serversByKey {
			wg.Go(func() { entry.stop(tb, key) })
		}
		wg.Wait()
	})
	return p
}

// Get returns the server for key. The first call for a key runs start with a new, empty directory. Other calls for that
// key wait for start to return, and get the same server or error.
func (p *Pool[S]) Get(key string, start func(dir string) (S, error)) (S, error) {
	p.mu.Lock()
	pooled := p.serversByKey[key]
	if pooled == nil {
		pooled = &pooledServer[S]{dir: filepath.Join(p.dir, strconv.Itoa(p.nextDirID))}
		p.serversByKey[key] = pooled
		p.nextDirID++
	}
	p.mu.Unlock()
	pooled.startOnce.Do(func() {
		if pooled.startErr = os.Mkdir(pooled.dir, 0o755); pooled.startErr == nil {
			pooled.server, pooled.startErr = start(pooled.dir)
		}
	})
	return pooled.server, pooled.startErr
}

// Stop stops the server for key and removes it from the pool. It fails the test if the shutdown is not clean. Get must
// have returned for that key.
func (p *Pool[S]) Stop(tb testing.TB, key string) {
	tb.Helper()
	p.mu.Lock()
	entry := p.serversByKey[key]
	delete(p.serversByKey, key)
	p.mu.Unlock()
	entry.stop(tb, key)
}

func (e *pooledServer[S]) stop(tb testing.TB, key string) {
	tb.Helper()
	if e.startErr != nil {
		return
	}
	logLineCount := 60
	if err := e.server.Stop(); err != nil {
		tb.Errorf("server %q: %v", key, err)
		logLineCount = 3_000 // Enough for a goroutine dump.
	}
	if server, ok := any(e.server).(interface{ LogTail(lines int) string }); ok && tb.Failed() {
		tb.Logf("end of the log of server %q:\n%s", key, server.LogTail(logLineCount))
	}
}
