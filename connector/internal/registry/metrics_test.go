package registry

import (
	"testing"

	"github.com/natstomp/natstomp/connector/internal/session"
)

// BenchmarkScrape sums up a server with 10,000 connections.
func BenchmarkScrape(b *testing.B) {
	s := New(&session.Env{})
	for range 10_000 {
		s.conns[&session.Conn{}] = &entry{}
	}
	for b.Loop() {
		s.Sample()
	}
}
