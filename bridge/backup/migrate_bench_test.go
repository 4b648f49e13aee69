package backup_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// BenchmarkMigration starts a node with 1,000 messages for each iteration, whose names no migration affects. It reports
// the duration of a start with the current format, and how much longer it is with format 1. Use -benchtime 1000x.
func BenchmarkMigration(b *testing.B) {
	const messagesPerIteration = 1000
	for name, destination := range map[string]func(i int) string{
		"queue":  func(int) string { return "/queue/a" },
		"queues": func(i int) string { return fmt.Sprint("/queue/q", i/messagesPerIteration) },
		"topics": func(i int) string { return fmt.Sprint("/topic-store/t", i) },
	} {
		b.Run(name, func(b *testing.B) {
			dir := natstest.DiskDir(b)
			start := func(format string) (*rig.Server, time.Duration) {
				rig.ReplaceFile(b, filepath.Join(dir, "natstomp-format"), format)
				startedAt := time.Now()
				s := rig.Start(b, func(c *connector.Config) {
					c.NATS.Embedded.StoreDir = dir
					c.NATS.Embedded.Durability = "fsync"
					c.Logger = nil
				})
				return s, time.Since(startedAt)
			}
			s, _ := start("2\n")
			c := rig.Connect(b, s.ListenerAddr("tcp"))
			for i := range b.N * messagesPerIteration {
				c.Publish(destination(i), strings.Repeat("x", 100))
			}
			c.SendWithReceipt("DISCONNECT")
			s.Stop()
			s, current := start("2\n")
			s.Stop()
			_, migrating := start("1\n")
			b.ReportMetric(0, "ns/op")
			b.ReportMetric(current.Seconds(), "s/start")
			b.ReportMetric((migrating - current).Seconds(), "s/migration")
		})
	}
}
