package connections

import (
	"testing"

	"github.com/natstomp/natstomp/connector/internal/session"
)

// BenchmarkScrape measures collecting the metrics of 10,000 connections.
func BenchmarkScrape(b *testing.B) {
	r := New(&session.Env{}, 2, 0)
	for range 10_000 {
		r.conns[&session.Conn{}] = &connEntry{}
	}
	for b.Loop() {
		r.Sample()
	}
}
