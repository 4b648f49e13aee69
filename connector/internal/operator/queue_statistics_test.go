package operator

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/natstomp/natstomp/connector/internal/metrics"
)

// TestPacedScannerLimitsLoad lets many clients ask without a break. Scans must take only a fifth of the time, whether
// they succeed or fail, and no client may get a result from before its request.
func TestPacedScannerLimitsLoad(t *testing.T) {
	t.Parallel()
	for _, scanErr := range []error{nil, errors.New("failed")} {
		synctest.Test(t, func(t *testing.T) {
			const scanDuration, clientCount, requestCount = 10 * time.Millisecond, 50, 4
			s, start, scanCount := newPacedScanner(), time.Now(), 0
			scan := func() ([]metrics.Queue, error) {
				scanCount++
				result := []metrics.Queue{{OldestStoredAt: time.Now()}}
				time.Sleep(scanDuration)
				return result, scanErr
			}
			var clients sync.WaitGroup
			for range clientCount {
				clients.Go(func() {
					for range requestCount {
						time.Sleep(time.Millisecond)
						askedAt := time.Now()
						queues, err := s.read(t.Context(), scan)
						if !errors.Is(err, scanErr) || err == nil && queues[0].OldestStoredAt.Before(askedAt) {
							t.Errorf("got %v, %v for a request at %v", queues, err, askedAt)
						}
					}
				})
			}
			clients.Wait()
			if limit := 1 + int(time.Since(start)/(5*scanDuration)); scanCount > limit {
				t.Errorf("got %d scans in %v, want at most %d", scanCount, time.Since(start), limit)
			}
			if scanErr == nil && scanCount > requestCount+1 {
				t.Errorf("got %d scans, want the clients to share %d", scanCount, requestCount+1)
			}
		})
	}
}
