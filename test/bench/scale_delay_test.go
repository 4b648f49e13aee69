package bench_test

import (
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/natstomp/natstomp/test/fixture/rig"
)

// benchDelayed fills a queue with messages that are due tomorrow. It measures how long a consumer takes to get past
// them, the longest real time of a delay and of a retry of 1 s beside ordinary traffic, and the cost of a due message.
func benchDelayed(s *scaleBroker, messageCount int) {
	queue := newBacklogs("/queue/delayed", 1, "x-delay", "86400000")
	destination := queue[0].destination
	startConsumer := func() *rig.Client {
		c := rig.Connect(s.b, s.address(0))
		c.SendFrameWithReceipt(queue[0].subscribeFrame())
		s.runTraffic(c, destination, 1, []string{"plain"})
		return c
	}
	measureDue := func(c *rig.Client) phase {
		const rate, seconds = 100, 15
		kinds := slices.Repeat([]string{"delay"}, unlessSmoke(seconds*rate, 1))
		return s.measure(func() int { s.runTraffic(c, destination, rate, kinds); return len(kinds) })
	}
	c := startConsumer()
	empty := measureDue(c)
	c.SendWithReceipt("DISCONNECT")
	s.fill(queue, messageCount)
	start := s.measure(func() int { c = startConsumer(); return messageCount })
	s.b.ReportMetric(start.elapsed.Seconds(), "consumer_start_s")
	s.b.ReportMetric(start.cpuMicros(), "consumer_start_cpu_us")

	// Each second has one delay and one retry. If the traffic holds them up, they arrive when it ends after 15 s.
	rate := 1000
	if s.isCluster() {
		rate = 200
	}
	second := slices.Repeat([]string{"plain"}, rate)
	second[0], second[rate/2] = "delay", "retry"
	for kind, d := range s.runTraffic(c, destination, rate, slices.Repeat(second, unlessSmoke(15, 1))) {
		s.b.ReportMetric(d.Seconds(), kind+"_worst_s")
	}
	due := measureDue(c)
	s.b.ReportMetric(due.cpuMicros(), "due_cpu_us")
	reportRatio(s.b, due.cpuMicros(), empty.cpuMicros(), "due_cpu_ratio")

	// A long wait needs a nack with a delay, which makes JetStream walk through all the waiting messages.
	for i := 1; i < rate; i += rate / 10 {
		second[i], second[i+1] = "long_delay", "long_retry"
	}
	for kind, d := range s.runTraffic(c, destination, rate, slices.Repeat(second, unlessSmoke(25, 0))) {
		s.b.ReportMetric((d - delayOfKind[kind]).Seconds(), "mixed_"+kind+"_late_s")
	}
	s.b.ReportMetric(s.peakMiB(), "peak_MiB")
}

var delayOfKind = map[string]time.Duration{
	"delay": time.Second, "retry": time.Second, "long_delay": 20 * time.Second, "long_retry": 20 * time.Second,
}

// runTraffic sends rate messages per second, one for each element of kinds, and receives them with consumer. A delay
// is requested by the SEND, and a retry by a NACK. It returns the longest wait of each kind.
func (s *scaleBroker) runTraffic(consumer *rig.Client, destination string, rate int, kinds []string) map[string]time.Duration {
	producer, start := rig.Connect(s.b, s.address(0)), time.Now()
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		for i, kind := range kinds {
			time.Sleep(time.Duration(i)*time.Second/time.Duration(rate) - time.Since(start))
			headers := []string{"kind", kind, "n", strconv.Itoa(i), "sent", time.Since(start).String()}
			if strings.HasSuffix(kind, "delay") {
				headers = append(headers, "x-delay", strconv.FormatInt(delayOfKind[kind].Milliseconds(), 10))
			}
			if err := producer.Send(rig.Send(destination, make([]byte, bodySize), headers...)); err != nil {
				s.b.Error(err)
				return
			}
		}
	})
	worst, nackedAt, acked := map[string]time.Duration{}, map[string]time.Duration{}, map[string]bool{}
	for len(acked) < len(kinds) {
		f := consumer.ExpectFrame("MESSAGE")
		kind, n := f.Get("kind"), f.Get("n")
		if strings.HasSuffix(kind, "retry") && nackedAt[n] == 0 {
			nackedAt[n] = time.Since(start)
			consumer.SendCommand("NACK", "id", f.Get("ack"), "x-delay", strconv.FormatInt(delayOfKind[kind].Milliseconds(), 10))
			continue
		}
		sentAt, err := time.ParseDuration(f.Get("sent"))
		wait := time.Since(start) - max(sentAt, nackedAt[n])
		// Due times have a resolution of one millisecond.
		if err != nil || acked[n] || wait < delayOfKind[kind]-time.Millisecond {
			s.b.Fatalf("early or repeated after %v: %s", wait, f)
		}
		worst[kind], acked[n] = max(worst[kind], wait), true
		consumer.SendCommand("ACK", "id", f.Get("ack"))
	}
	return worst
}
