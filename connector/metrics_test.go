package connector_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// adminGet sends a GET request to the admin handler, checks the status code and returns the body.
func adminGet(t *testing.T, s *connector.Server, path string, wantStatus int) string {
	t.Helper()
	w := httptest.NewRecorder()
	s.Admin().ServeHTTP(w, httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil))
	if w.Code != wantStatus {
		t.Errorf("GET %s: got status %d, want %d", path, w.Code, wantStatus)
	}
	return w.Body.String()
}

// expectMetrics checks that the output of /metrics contains each of the lines.
func expectMetrics(t *testing.T, s *connector.Server, lines ...string) {
	t.Helper()
	metricsText := adminGet(t, s, "/metrics", http.StatusOK)
	for _, line := range lines {
		if !strings.Contains(metricsText, "\n"+line+"\n") {
			t.Errorf("no line %q in\n%s", line, filterNatstompMetrics(metricsText))
		}
	}
}

// filterNatstompMetrics returns the lines of a scrape that start with "natstomp_".
func filterNatstompMetrics(metricsText string) string {
	var b strings.Builder
	for line := range strings.Lines(metricsText) {
		if strings.HasPrefix(line, "natstomp_") {
			b.WriteString(line)
		}
	}
	return b.String()
}

// roundTrip sends a frame and checks that the next frame from the server has the expected command.
func roundTrip(t *testing.T, c *stompclient.Conn, f stompclient.Frame, wantCommand string) {
	t.Helper()
	if err := c.Send(f); err != nil {
		t.Fatal(err)
	}
	got, err := c.Read(poll.Timeout)
	if err != nil || got.Command != wantCommand {
		t.Fatalf("sent %s, got %s, %v; want %s", f, got, err, wantCommand)
	}
}

func TestMetrics(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		c := embeddedConfig(t)
		c.Limits.Connections = 2
		c.Version = "1.2.3"
		s := startServer(t, c)
		queueClient, topicClient := connectViaServe(t, s), connectViaServe(t, s)
		roundTrip(t, queueClient, stompclient.New("SUBSCRIBE", "id", "1", "destination", "/queue/q", "ack", "client", "receipt", "1"), "RECEIPT")
		roundTrip(t, topicClient, stompclient.New("SUBSCRIBE", "id", "1", "destination", "/topic/t", "receipt", "1"), "RECEIPT")
		roundTrip(t, topicClient, stompclient.New("SEND", "destination", "/queue/q", "receipt", "2"), "RECEIPT")
		if f, err := queueClient.Read(poll.Timeout); err != nil || f.Command != "MESSAGE" {
			t.Fatalf("got %s, %v", f, err)
		}
		for range 3 {
			roundTrip(t, topicClient, stompclient.New("SEND", "destination", "/topic/t"), "MESSAGE")
		}
		// Wait for both the frame counter and the pending-bytes gauge, because the server updates the gauge slightly
		// later than the counter.
		poll.True(t, "the last frame is counted", func() bool {
			scrape := adminGet(t, s, "/metrics", 200)
			return strings.Contains(scrape, "\n"+`natstomp_frames_sent_total{command="MESSAGE"} 4`+"\n") &&
				strings.Contains(scrape, "\nnatstomp_pending_bytes 0\n")
		})
		expectMetrics(t, s,
			`natstomp_connections{transport="tcp",version="1.2"} 2`,
			`natstomp_connections{transport="tcp",version="none"} 0`,
			`natstomp_connections{transport="wss",version="1.0"} 0`,
			`natstomp_connections_total{transport="tcp"} 2`,
			`natstomp_connections_rejected_total{reason="connection_limit"} 0`,
			`natstomp_frames_received_total{command="CONNECT"} 2`,
			`natstomp_frames_received_total{command="SUBSCRIBE"} 2`,
			`natstomp_frames_received_total{command="SEND"} 4`,
			`natstomp_frames_sent_total{command="CONNECTED"} 2`,
			`natstomp_frames_sent_total{command="RECEIPT"} 3`,
			`natstomp_deliveries_total{pattern="queues"} 1`,
			`natstomp_deliveries_total{pattern="events"} 3`,
			`natstomp_subscriptions{pattern="queues"} 1`,
			`natstomp_subscriptions{pattern="events"} 1`,
			`natstomp_unacked_messages 1`,
			`natstomp_pending_bytes 0`,
			`natstomp_pending_receipts 0`,
			`natstomp_nats_connected{role="data"} 1`,
			`natstomp_nats_reconnects_total{role="wide"} 0`,
			`natstomp_publish_duration_seconds_count{pattern="queues",result="stored"} 1`,
			`natstomp_slow_consumers_total{action="close"} 0`,
			`natstomp_dropped_replies_total{reason="late"} 0`,
			`natstomp_dropped_replies_total{reason="after_deadline"} 0`,
		)
		if scrape := adminGet(t, s, "/metrics", 200); !strings.Contains(scrape, `natstomp_build_info{go="go1.`) ||
			!strings.Contains(scrape, `nats_server="2.`) || !strings.Contains(scrape, `version="1.2.3"} 1`) ||
			!strings.Contains(scrape, "\ngo_goroutines ") || strings.Contains(scrape, "natstomp_pulls_total 0\n") {
			t.Errorf("got %s", scrape)
		}

		roundTrip(t, topicClient, stompclient.New("SEND", "destination", "/queue/q", "expires", "1", "receipt", "3"), "RECEIPT")
		expectMetrics(t, s, `natstomp_expired_messages_total 1`, `natstomp_deleted_queues_total 0`)
		roundTrip(t, topicClient, stompclient.New("SUBSCRIBE", "id", "2", "destination", "/queue/gone", "x-expires", "1", "receipt", "4"), "RECEIPT")
		roundTrip(t, topicClient, stompclient.New("UNSUBSCRIBE", "id", "2", "receipt", "5"), "RECEIPT")
		poll.True(t, "the queue is deleted", func() bool {
			return strings.Contains(adminGet(t, s, "/metrics", 200), "\nnatstomp_deleted_queues_total 1\n")
		})

		thirdClient := dialFirstListener(t, s)
		if _, err := thirdClient.Connect("1.2"); err == nil || !strings.Contains(err.Error(), "connection limit reached") {
			t.Errorf("the third connection: got %v", err)
		}
		roundTrip(t, queueClient, stompclient.New("SEND", "destination", "/queue//", "receipt", "3"), "ERROR")
		_ = thirdClient.Close()
		_ = queueClient.Close()
		poll.True(t, "one connection is left", func() bool { return s.SessionCount() == 1 && len(s.Connections()) == 1 })
		expectMetrics(t, s,
			`natstomp_connections{transport="tcp",version="1.2"} 1`,
			`natstomp_connections_total{transport="tcp"} 3`,
			`natstomp_connections_rejected_total{reason="connection_limit"} 1`,
			`natstomp_errors_total{reason="connection_limit"} 1`,
			`natstomp_errors_total{reason="destination"} 1`,
			`natstomp_errors_total{reason="internal"} 0`,
			`natstomp_frames_received_total{command="CONNECT"} 3`,
			`natstomp_frames_sent_total{command="ERROR"} 2`,
			`natstomp_frames_sent_total{command="MESSAGE"} 4`,
			`natstomp_subscriptions{pattern="queues"} 0`,
			`natstomp_unacked_messages 0`,
		)
	})
}

// dialFirstListener opens another connection to the listener created by connectViaServe. It does not send CONNECT.
func dialFirstListener(t *testing.T, s *connector.Server) *stompclient.Conn {
	t.Helper()
	c, err := stompclient.Dial(s.Status().Listeners[0].Address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// TestFramesBeforeTheReceiptAreCountedOnce sends to a topic right after subscribing to it, so the server may have to
// hold the MESSAGE until it has sent the RECEIPT for SUBSCRIBE. It checks that the metrics count such a MESSAGE only
// once.
func TestFramesBeforeTheReceiptAreCountedOnce(t *testing.T) {
	t.Parallel()
	s := startServer(t, embeddedConfig(t))
	c := connectViaServe(t, s)
	const roundCount = 50
	for n := range roundCount {
		id := fmt.Sprint(n)
		if err := c.Send(stompclient.New("SUBSCRIBE", "id", id, "destination", "/topic/t"+id, "receipt", id)); err != nil {
			t.Fatal(err)
		}
		if err := c.Send(stompclient.New("SEND", "destination", "/topic/t"+id)); err != nil {
			t.Fatal(err)
		}
		for _, command := range []string{"RECEIPT", "MESSAGE"} {
			if f, err := c.Read(poll.Timeout); err != nil || f.Command != command {
				t.Fatalf("got %s, %v; want %s", f, err, command)
			}
		}
	}
	poll.True(t, "all frames are counted", func() bool {
		scrape := adminGet(t, s, "/metrics", 200)
		return strings.Contains(scrape, fmt.Sprintf("natstomp_frames_sent_total{command=\"MESSAGE\"} %d\n", roundCount)) &&
			strings.Contains(scrape, fmt.Sprintf("natstomp_frames_sent_total{command=\"RECEIPT\"} %d\n", roundCount))
	})
}

func TestRegisterer(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		c := embeddedConfig(t)
		registry := prometheus.NewRegistry()
		c.Registerer = registry
		firstServer, err := connector.New(c)
		if err != nil {
			t.Fatal(err)
		}
		if n := countSeries(t, registry); n != 0 {
			t.Errorf("before Start: got %d series", n)
		}
		if err := firstServer.Start(t.Context()); err != nil {
			t.Fatal(err)
		}
		waitForQueueMetrics(t, registry)
		if problems, err := testutil.GatherAndLint(registry); err != nil || len(problems) > 0 {
			t.Errorf("lint: %v %v", problems, err)
		}
		seriesCountBefore := countSeries(t, registry)
		if seriesCountBefore == 0 || seriesCountBefore > 290 {
			t.Errorf("got %d series", seriesCountBefore)
		}
		secondConfig := embeddedConfig(t)
		secondConfig.Registerer = registry
		secondServer, err := connector.New(secondConfig)
		if err != nil {
			t.Fatal(err)
		}
		if err := secondServer.Start(t.Context()); err == nil || !strings.Contains(err.Error(), "failed to register metrics") {
			t.Errorf("a second server on one registry: got %v", err)
		}
		if n := countSeries(t, registry); n != seriesCountBefore {
			t.Errorf("after the second server failed to start: got %d series, want %d", n, seriesCountBefore)
		}
		rig.Shutdown(t, firstServer)
		if n := countSeries(t, registry); n != 0 {
			t.Errorf("after Shutdown: got %d series", n)
		}
	})
}

// waitForQueueMetrics waits until the queue metrics appear. A scrape omits them if collecting them takes too long.
func waitForQueueMetrics(t *testing.T, gatherer prometheus.Gatherer) {
	t.Helper()
	poll.True(t, "the queues are counted", func() bool {
		n, err := testutil.GatherAndCount(gatherer, "natstomp_queues")
		return err == nil && n == 1
	})
}

func countSeries(t *testing.T, gatherer prometheus.Gatherer) (n int) {
	t.Helper()
	families, err := gatherer.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		n += len(f.GetMetric())
	}
	return n
}

func TestConnections(t *testing.T) {
	t.Parallel()
	testStart := time.Now().Truncate(time.Second)
	s := startServer(t, embeddedConfig(t))
	if got := adminGet(t, s, "/api/stomp/connections", 200); got != `{"error":false,"error_string":"","data":{"connections":[],"total":0}}`+"\n" {
		t.Errorf("without connections: got %s", got)
	}
	c := connectViaServe(t, s)
	roundTrip(t, c, stompclient.New("SUBSCRIBE", "id", "s-1", "destination", "/queue/a/b", "ack", "client-individual", "receipt", "1"), "RECEIPT")
	roundTrip(t, c, stompclient.New("SUBSCRIBE", "id", "s-2", "destination", "/topic/>", "receipt", "2"), "RECEIPT")
	publish(t, s, "/queue/a.b", nil, "held")
	f, err := c.Read(poll.Timeout)
	if err != nil || f.Command != "MESSAGE" {
		t.Fatalf("got %s, %v", f, err)
	}
	subscribe(t, s, "/topic/x", nil, func(context.Context, connector.Message) error { return nil })

	connections := s.Connections()
	if len(connections) != 3 {
		t.Fatalf("got %d connections, want those of the client, of Publish and of Subscribe: %+v", len(connections), connections)
	}
	firstConn := connections[0]
	if firstConn.Session != "ann" || firstConn.Login != "ann" || firstConn.Version != "1.2" || firstConn.Transport != "tcp" ||
		!strings.HasPrefix(firstConn.Remote, "127.0.0.1:") || !strings.HasPrefix(f.Get("message-id"), firstConn.ID+"-") || firstConn.ConnectedAt.Before(testStart) ||
		firstConn.Unacked != 1 || firstConn.FramesIn != 3 || firstConn.BytesIn == 0 || firstConn.BytesOut == 0 {
		t.Errorf("got %+v", firstConn)
	}
	wantSubs := []connector.ConnectionSubscription{
		{ID: "s-1", Destination: "/queue/a/b", Pattern: "queues", Channel: "a.b", Ack: "client-individual", Unacked: 1},
		{ID: "s-2", Destination: "/topic/>", Pattern: "events", Channel: ">", Ack: "auto"},
	}
	if fmt.Sprint(firstConn.Subscriptions) != fmt.Sprint(wantSubs) {
		t.Errorf("got %+v, want %+v", firstConn.Subscriptions, wantSubs)
	}
	if connections[2].Transport != "local" || connections[0].ID == connections[1].ID {
		t.Errorf("got %+v", connections)
	}

	var response struct {
		Error bool
		Data  struct {
			Connections []map[string]any
			Total       int
		}
	}
	if err := json.Unmarshal([]byte(adminGet(t, s, "/api/stomp/connections", 200)), &response); err != nil {
		t.Fatal(err)
	}
	if response.Error || response.Data.Total != 3 || response.Data.Connections[0]["client_id"] != "ann" ||
		response.Data.Connections[0]["remote_addr"] != firstConn.Remote || response.Data.Connections[0]["id"] != firstConn.ID {
		t.Errorf("got %+v", response)
	}
	roundTrip(t, c, stompclient.New("UNSUBSCRIBE", "id", "s-1", "receipt", "3"), "RECEIPT")
	if subs := s.Connections()[0].Subscriptions; len(subs) != 1 || subs[0].ID != "s-2" {
		t.Errorf("after UNSUBSCRIBE: got %+v", subs)
	}
}

// TestAdminHidesPasscode checks that a client's passcode appears neither in the metrics nor in the connection list.
func TestAdminHidesPasscode(t *testing.T) {
	t.Parallel()
	s := startServer(t, embeddedConfig(t))
	connectViaServe(t, s)
	c := dialFirstListener(t, s)
	if _, err := c.Connect("1.2", "login", "bob\\c\\", "passcode", "canary"); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{"/metrics", "/api/stomp/connections"} {
		if strings.Contains(adminGet(t, s, path, 200), "canary") {
			t.Errorf("%s shows the passcode", path)
		}
	}
}

func TestAdminBeforeStart(t *testing.T) {
	t.Parallel()
	s, err := connector.New(embeddedConfig(t))
	if err != nil {
		t.Fatal(err)
	}
	adminGet(t, s, "/livez", 200)
	if got := adminGet(t, s, "/readyz", 503); !strings.Contains(got, "not started") {
		t.Errorf("got %q", got)
	}
	if got := adminGet(t, s, "/metrics", 200); !strings.Contains(got, "natstomp_build_info") {
		t.Errorf("got %q", got)
	}
	adminGet(t, s, "/api/stomp/connections", 200)
	adminGet(t, s, "/nothing", 404)
}

// TestEveryMetricIsDocumented checks that docs/reference/metrics.md lists exactly the metrics and labels that the
// server exports, and explains every reason for an ERROR frame.
func TestEveryMetricIsDocumented(t *testing.T) {
	t.Parallel()
	metricsDoc, err := os.ReadFile("../docs/reference/metrics.md")
	if err != nil {
		t.Fatal(err)
	}
	c := embeddedConfig(t)
	c.Queues.Sessions = []string{"*-user*"}
	c.NATS.Embedded.Durability, c.Listeners.TLS.Address = "os", "127.0.0.1:0"
	c.Listeners.TLS.CertFile, c.Listeners.TLS.KeyFile = rig.NewIssuer().ServerCertFiles(t)
	registry := prometheus.NewRegistry()
	c.Registerer = registry
	startServer(t, c)
	waitForQueueMetrics(t, registry)
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	// A healthy node has no series of these metrics.
	exportedMetrics := map[string]bool{"natstomp_damaged_files": true, "natstomp_durable_store_holder": true}
	for _, f := range families {
		var labels []string
		for _, l := range f.GetMetric()[0].GetLabel() {
			labels = append(labels, l.GetName())
		}
		exportedMetrics[f.GetName()] = true
		row := regexp.MustCompile("(?m)^\\| `" + f.GetName() + "` \\| (.*?) ?\\| ").FindStringSubmatch(string(metricsDoc))
		if row == nil {
			t.Errorf("%s is not documented", f.GetName())
			continue
		}
		documentedLabels := strings.Split(row[1], ", ")
		slices.Sort(documentedLabels)
		if row[1] != "" && !slices.Equal(documentedLabels, labels) || row[1] == "" && len(labels) > 0 {
			t.Errorf("%s: documented labels %q, got %q", f.GetName(), row[1], labels)
		}
	}
	_, errorReasonsSection, _ := strings.Cut(string(metricsDoc), "\n## Error reasons\n")
	for _, reason := range clienterr.AllReasons {
		if !strings.Contains(errorReasonsSection, "`"+reason+"`") {
			t.Errorf("the error reason %s is not documented", reason)
		}
	}
	// Cut off the part of the page that documents per-queue metrics. They are served by a separate endpoint and do not
	// appear in /metrics.
	serverMetricsSection, _, _ := strings.Cut(string(metricsDoc), "\n## Per-queue metrics\n")
	for _, m := range regexp.MustCompile("(?m)^\\| `(natstomp_[a-z_]+)`").FindAllStringSubmatch(serverMetricsSection, -1) {
		if !exportedMetrics[m[1]] {
			t.Errorf("%s is documented and does not exist", m[1])
		}
	}
}
