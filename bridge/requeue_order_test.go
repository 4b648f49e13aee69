package bridge_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
)

// TestRequeuedLargeMessagesKeepOrder checks that large requeued messages are redelivered in order. The order is at risk
// when a requeued message exceeds the byte limit of a pull request, because JetStream then moves it behind the other
// requeued messages.
func TestRequeuedLargeMessagesKeepOrder(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name         string
		messageCount int
		bodySize     func(i int) int
	}{
		{"all of 100 KiB", 24, func(int) int { return 100 << 10 }},
		{"one of 900 KiB behind small ones", 60, func(i int) int { return []int{100, 900 << 10}[min(i/59, 1)] }},
		{"from 1 to 300 KiB", 18, func(i int) int { return (i%3*150 + 1) << 10 }},
		{"some above the byte limit of a pull", 15, func(i int) int { return []int{100, 3 << 19}[i/10%2*(i%2)] }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			node := bridgetest.NewNode(t, nil)
			for i := range tt.messageCount {
				if err := node.Send("/queue/full", fmt.Sprint(i, " ", strings.Repeat("x", tt.bodySize(i)))); err != nil {
					t.Fatal(err)
				}
			}
			var s *stream.Subscription
			for round := range 3 { // Round 0 receives the messages for the first time; later rounds get redeliveries.
				consumer := bridgetest.NewConsumer(tt.messageCount)
				s = node.Subscribe("/queue/full", consumer)
				var got []string
				for range tt.messageCount {
					_, body := consumer.NextMessage(t)
					number, _, _ := strings.Cut(body, " ")
					got = append(got, number)
				}
				for i, number := range got {
					if number != fmt.Sprint(i) {
						t.Errorf("round %d: message %d is %s; all: %s", round, i, number, got)
						break
					}
				}
				consumer.Close()
				s.Stop(consumer.TakeUnacked)
			}
		})
	}
}
