package bench_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// newDurables returns count durable subscriptions, spread over topicCount topics. The first topicCount
// subscriptions have different topics.
func newDurables(prefix string, count, topicCount int) []*backlog {
	durables := newBacklogs("/topic/"+prefix, count)
	for i, d := range durables {
		d.destination, d.sent = durables[i%topicCount].destination, durables[i%topicCount].sent
		d.subscribeHeaders = []string{"durable", "true", "x-queue-name", fmt.Sprint(prefix, i)}
	}
	return durables
}

// benchDurables publishes to durable subscriptions of which half are offline, and then lets that half return. The
// baseline does the same with two subscriptions. Rates count the delivered messages.
func benchDurables(sharesTopic bool) func(*scaleBroker, int) {
	return func(s *scaleBroker, count int) {
		publish := func(prefix string, count, messagesEach int) (live phase, offline []*backlog) {
			topicCount, start := count, time.Now()
			if sharesTopic {
				topicCount = 1
			}
			durables := s.create(newDurables(prefix, count, topicCount))
			s.b.ReportMetric(time.Since(start).Seconds(), "create_s") // This replaces the figure of the baseline.
			topics, online := durables[:topicCount], durables[:count/2]
			ctx, disconnect := s.consume(online, 1)
			defer disconnect()
			deliver := func(count int) int {
				s.fillInTurn(topics, count)
				return len(online)*count - s.waitForConsumers(ctx, online)
			}
			deliver(1) // Wait until all clients have subscribed.
			return s.measure(func() int { return deliver(messagesEach) }), durables[count/2:]
		}
		pairLive, offline := publish("pair", 2, unlessSmoke(5000, 2))
		pairDrain := s.drain(offline, 1)
		live, offline := publish("durable", count, unlessSmoke(50, 2))
		s.report("live", live, pairLive)
		s.b.ReportMetric(s.idleCores(5*time.Second), "idle_cores")
		s.report("drain", s.drain(offline, 1), pairDrain)
		s.b.ReportMetric(s.peakMiB(), "peak_MiB")
	}
}

// benchReconnect drops the connections of clients that have ten messages each, and lets them all return at once. First
// each client has a session queue, and then ten clients share an ordinary queue. The baseline is one short queue.
func benchReconnect(s *scaleBroker, clientCount int) {
	_, shortDrain := s.measureShortQueue(bodySize)
	reconnect := func(name string, clientsEach int) {
		queues := newBacklogs("/queue/"+name, max(1, clientCount/clientsEach))
		leave := s.subscribe(slices.Repeat(queues, clientsEach))
		s.fillInTurn(queues, 10*clientsEach)
		leave()
		s.waitForZero(`natstomp_connections{transport="tcp",version="1.2"}`)
		drain := s.drain(queues, clientsEach)
		s.report(name, drain, shortDrain)
		s.b.ReportMetric(drain.elapsed.Seconds(), name+"_s")
	}
	reconnect(sessionPrefix, 1)
	reconnect("shared", 10)
	s.b.ReportMetric(s.peakMiB(), "peak_MiB")
}

// benchAdmin compares the operator's requests on an almost empty broker with those on a full one. That has count queues
// of 100 messages, count offline durable subscriptions with 1,000 messages, and five times as many connections.
func benchAdmin(s *scaleBroker, count int) {
	s.fill(newBacklogs("/queue/first", 1), 1)
	empty := s.timeAdminRequests()
	s.fill(s.create(newBacklogs("/queue/full", count)), 100)
	topicCount := max(1, count/10)
	s.fillInTurn(s.create(newDurables("full", count, topicCount))[:topicCount], 1000)
	s.subscribe(newBacklogs("/topic/live", 5*count))
	for name, seconds := range s.timeAdminRequests() {
		s.b.ReportMetric(1000*seconds, name+"_ms")
		reportRatio(s.b, seconds, empty[name], name+"_ratio")
	}
	s.b.ReportMetric(s.peakMiB(), "peak_MiB")
}

// timeAdminRequests returns the seconds that natstomp status, the scrapes and the web UI's requests take. Each is the
// worst of three.
func (s *scaleBroker) timeAdminRequests() map[string]float64 {
	url, worst := "http://"+s.nodes[0].AdminAddr, map[string]float64{}
	for range 3 {
		for _, request := range [][2]string{
			{"metrics", "/metrics"},
			{"per_object", "/metrics/per-object"},
			{"overview", "/api/v1/overview"},
			{"nodes", "/api/v1/nodes"},
			{"queues", "/api/v1/queues"},
			{"queue", "/api/v1/queues/first0"},
			{"subscriptions", "/api/v1/subscriptions?sort=messages"},
			{"topics", "/api/v1/topics"},
			{"connections", "/api/v1/connections?scope=cluster"},
		} {
			start := time.Now()
			resp, err := testnet.HTTPClient().Get(url + request[1])
			s.must(err)
			body, err := io.ReadAll(resp.Body)
			if s.must(errors.Join(err, resp.Body.Close())); resp.StatusCode != http.StatusOK {
				s.b.Fatalf("%s: %s: %s", request[1], resp.Status, body)
			}
			worst[request[0]] = max(worst[request[0]], time.Since(start).Seconds())
		}
		start := time.Now()
		if out, err := s.nodes[0].Command("status", "--admin-url", url); err != nil {
			s.b.Fatalf("status: %v: %s", err, out)
		}
		worst["status"] = max(worst["status"], time.Since(start).Seconds())
	}
	return worst
}
