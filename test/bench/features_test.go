package bench_test

import (
	"bytes"
	"cmp"
	"flag"
	"fmt"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

var (
	smallSize  = flag.Int("small-size", bodySize, "the `bytes` of a small body in BenchmarkFeatures and BenchmarkGateway")
	largeSize  = flag.Int("large-size", 64<<10, "the `bytes` of a large body in BenchmarkFeatures and BenchmarkGateway")
	usualCount = flag.Int("usual-count", 3, "the usual `number` of queues or subscribers in BenchmarkFeatures")
)

// A feature describes one sender and a number of receivers. In its texts, {name} stands for the name of a workload, and
// {i} for the number of a receiver. The sender uses these numbers in turn.
type feature struct {
	name                        string
	to, from                    string // the destinations; from defaults to to
	sendHeader, subscribeHeader string // empty, or name:value
	traits                      trait
}

type trait uint8

const (
	fansOut      trait = 1 << iota // each receiver gets every message
	isConfirmed                    // the sender asks for receipts
	isAcked                        // the receivers ack each message
	isTransacted                   // each batch of messages is a transaction
	isRequest                      // the receivers reply, and the sender counts the replies
	isReplayed                     // the messages are stored beforehand, and a new subscriber reads all of them
	needsSTOMP                     // the gateway and the Go API lack the feature

	isQueued = isConfirmed | isAcked
)

var features = []feature{
	{name: "topic", to: "/topic/{name}", traits: fansOut},
	{name: "confirmed_topic", to: "/topic/{name}", traits: fansOut | isConfirmed},
	{name: "topic_selector", to: "/topic/{name}", sendHeader: "key:{i}", subscribeHeader: "selector:key = {i}"},
	{name: "subscriber_group", to: "/topic/{name}", subscribeHeader: "x-group:workers"},
	{name: "user", to: "/user/{name}", traits: fansOut},
	{name: "query", to: "/query/{name}", traits: isRequest},
	{name: "temp_queue", to: "/queue/{name}", traits: isRequest | needsSTOMP},
	{name: "queue", to: "/queue/{name}.{i}", traits: isQueued},
	{name: "shared_queue", to: "/queue/{name}", traits: isQueued},
	{name: "transaction", to: "/queue/{name}.{i}", traits: isQueued | isTransacted | needsSTOMP},
	{name: "exchange", to: "/exchange/{name}/key", from: "/queue/{name}.{i}", traits: isQueued | fansOut},
	{name: "selector", to: "/queue/{name}", sendHeader: "key:{i}", subscribeHeader: "selector:key = {i}", traits: isQueued},
	{name: "message_group", to: "/queue/{name}", sendHeader: "JMSXGroupID:{i}", traits: isQueued},
	{name: "priority", to: "/queue/{name}", sendHeader: "priority:{i}", subscribeHeader: "x-max-priority:9", traits: isQueued},
	{name: "delay", to: "/queue/{name}.{i}", sendHeader: "x-delay:1", traits: isQueued},
	{name: "session_queue", to: "/queue/session.{name}.{i}", traits: isQueued},
	{name: "durable", to: "/topic/{name}", subscribeHeader: "durable-subscription-name:{name}-{i}", traits: isQueued | fansOut},
	{name: "virtual_topic", to: "/topic/VirtualTopic.{name}", from: "/queue/Consumer.{i}.VirtualTopic.{name}", traits: isQueued | fansOut},
	{name: "stored_topic", to: "/topic-store/{name}", traits: isConfirmed | fansOut},
	{name: "replay", to: "/topic-store/{name}", subscribeHeader: "x-start:first", traits: isReplayed},
}

// A workload is a feature with a body and a number of receivers. Its name keeps its destinations apart from others.
type workload struct {
	feature
	name  string
	body  []byte
	count int
}

func newWorkload(f feature, clientName string, size, count int) *workload {
	f.from = cmp.Or(f.from, f.to)
	return &workload{feature: f, name: fmt.Sprintf("%s%dx%d", clientName, count, size), body: bytes.Repeat([]byte("x"), size), count: count}
}

func (w *workload) has(t trait) bool { return w.traits&t != 0 }

// expand replaces the placeholders in a text of the feature.
func (w *workload) expand(text string, i int) string {
	return strings.NewReplacer("{name}", w.name, "{i}", strconv.Itoa(i)).Replace(text)
}

// headers converts a header of the feature to a map, which is nil if there is no header.
func (w *workload) headers(header string, i int) map[string]string {
	if name, value, ok := strings.Cut(w.expand(header, i), ":"); ok {
		return map[string]string{name: value}
	}
	return nil
}

// copies returns the number of deliveries for each message.
func (w *workload) copies() int {
	if w.has(fansOut) {
		return w.count
	}
	return 1
}

// maxInFlight returns how many messages may be on their way. They stay below the server's limits for a connection.
func (w *workload) maxInFlight() int {
	deliveries := 10_240
	switch {
	case w.has(isReplayed):
		return backlogLength(len(w.body), w.count)
	case isSmokeRun():
		deliveries = 0
	case w.has(isRequest):
		deliveries = 100
	case w.has(isAcked):
		deliveries = max(500, 100*w.copies()) // With fewer messages, a wide fan-out would measure round trips.
	}
	return max(8, min(deliveries/w.copies(), 1024, 4<<20/len(w.body), 32<<20/len(w.body)/w.copies()))
}

// backlogLength returns the number of stored messages that stands for count, in a replay or a bulk operation.
func backlogLength(size, count int) int { return count * max(1, min(unlessSmoke(400, 4), 1<<20/size)) }

// A client runs workloads through one interface.
type client interface {
	// startReceiver subscribes receiver number i. Unless it responds to requests, it adds its messages to counter.
	startReceiver(p *pipeline, w *workload, i int, counter *messageCounter) error
	// startSender sets p.send. If the sender gets receipts or replies, it adds a counter for them to p.
	startSender(p *pipeline, w *workload) error
}

// A contender runs for about the given time, and returns its messages per second.
type contender func(time.Duration) (float64, error)

// connectWorkload connects the sender and the receivers of w until b ends. tcpAddr is for storing a backlog.
func connectWorkload(b *testing.B, c client, w *workload, tcpAddr string) contender {
	p := newPipeline(w.name)
	b.Cleanup(p.close)
	p.batchSize = w.maxInFlight() / 4
	var err error
	if w.has(isReplayed) {
		p.batchSize = w.maxInFlight()
		storeMessages(b, tcpAddr, w.expand(w.to, 0), w.body, p.batchSize)
		counter := p.addCounter()
		p.send = func(int) error { return c.startReceiver(p, w, 0, counter) }
	} else {
		var counter *messageCounter
		for i := 0; i < w.count && err == nil; i++ {
			if w.has(fansOut) || i == 0 && !w.has(isRequest) {
				counter = p.addCounter()
			}
			err = c.startReceiver(p, w, i, counter)
		}
		err = cmp.Or(err, c.startSender(p, w))
	}
	if err != nil {
		b.Fatalf("%s: %v", w.name, err)
	}
	return func(d time.Duration) (float64, error) {
		sentCount, elapsed, err := p.sendFor(w.maxInFlight(), d)
		return float64(sentCount) * float64(w.copies()) / elapsed.Seconds(), err
	}
}

// runCell runs a sub-benchmark in which the contender of connect takes turns with a reference, after a warm-up. It
// reports the medians of the contender's rate and of its ratio to the reference. It ignores the length of -benchtime.
func runCell(b *testing.B, name string, turns turns, connect func(*testing.B) (cell, reference contender)) {
	var rates, ratios []float64
	b.Run(name, func(b *testing.B) {
		if b.N == 1 { // The calls that follow only repeat the report.
			rates, ratios = turns.take(b, connect)
		}
		b.ReportMetric(0, "ns/op")
		b.ReportMetric(median(rates), "msgs/s")
		reportRatio(b, median(ratios), 1, "ratio")
	})
}

// turns says how often and for how long a cell and its reference run.
type turns struct {
	count  int
	length time.Duration
}

func (t turns) take(b *testing.B, connect func(*testing.B) (cell, reference contender)) (rates, ratios []float64) {
	cell, reference := connect(b)
	defer limitGOMAXPROCS()()
	for round := range unlessSmoke(1+t.count, 1) {
		d := t.length
		if round == 0 {
			d = unlessSmoke(t.length/2, time.Millisecond)
		}
		rate, err := cell(d)
		referenceRate, referenceErr := reference(d)
		if err = cmp.Or(err, referenceErr); err != nil {
			b.Fatal(err)
		}
		if round > 0 {
			rates = append(rates, rate)
			ratios = append(ratios, rate/referenceRate)
		}
	}
	return rates, ratios
}

// featureTurns are short, because BenchmarkFeatures has hundreds of cells.
var featureTurns = turns{count: 3, length: 25 * time.Millisecond}

// interfaceNames lists the clients of BenchmarkFeatures.
var interfaceNames = []string{"tcp", "tls", "ws", "sockjs", "xhr", "gateway", "go"}

func featureSizes() []int { return []int{*smallSize, *largeSize} }

// featureCounts returns the usual and the tenfold count. A smoke run has only one count.
func featureCounts() []int { return unlessSmoke([]int{*usualCount, 10 * *usualCount}, []int{2}) }

// BenchmarkFeatures measures each feature through each interface that offers it. See the package documentation.
func BenchmarkFeatures(b *testing.B) {
	getServer(b) // This assigns the CPU cores and prints the assignment.
	for _, f := range features {
		b.Run(f.name, func(b *testing.B) {
			srv, host := startFeatureServer(b), sync.OnceValue(func() goClient { return startHostApplication(b) })
			forEachSize(b, func(b *testing.B, size int) { benchFeature(b, srv, host, f, size) })
		})
	}
	for _, op := range bulkOperations {
		b.Run(op.name, func(b *testing.B) {
			forEachSize(b, func(b *testing.B, size int) { benchBulkOperation(b, op, size) })
		})
	}
}

func forEachSize(b *testing.B, bench func(b *testing.B, size int)) {
	for _, size := range featureSizes() {
		b.Run("size="+strconv.Itoa(size), func(b *testing.B) { bench(b, size) })
	}
}

// benchFeature runs the cells of one feature and size. The references stay connected for all of them.
func benchFeature(b *testing.B, srv *testserver.Server, getHost func() goClient, f feature, size int) {
	counts := featureCounts()
	clients := map[string]client{
		"tcp": stompClient(overTCP(srv.TCPAddr)), "tls": stompClient(overTLS(srv.TLSAddr)),
		"ws": stompClient(overWebSocket(srv.WebSocketURL)), "sockjs": stompClient(overSockJS(srv.WebSocketURL)),
		"xhr": stompClient(overXHR(srv.WebSocketURL)), "gateway": natsClient(srv.GatewayAddr),
	}
	tcp := map[int]func() contender{}
	for _, count := range counts {
		tcp[count] = sync.OnceValue(func() contender {
			return connectWorkload(b, clients["tcp"], newWorkload(f, "tcp", size, count), srv.TCPAddr)
		})
		for _, name := range interfaceNames {
			if f.traits&needsSTOMP != 0 && (name == "gateway" || name == "go") || name == "tcp" && count == counts[0] {
				continue
			}
			runCell(b, fmt.Sprintf("count=%d/%s", count, name), featureTurns, func(b *testing.B) (cell, reference contender) {
				w := newWorkload(f, name, size, count)
				switch name {
				case "tcp":
					return tcp[count](), tcp[counts[0]]()
				case "go":
					host := getHost()
					reference = connectWorkload(b, host.overTCP, newWorkload(f, "tcp", size, count), host.tcpAddr)
					return connectWorkload(b, host, w, host.tcpAddr), reference
				}
				return connectWorkload(b, clients[name], w, srv.TCPAddr), tcp[count]()
			})
		}
	}
}

// featureExchanges returns an exchange for each workload, which forwards to one queue for each receiver.
func featureExchanges() (exchanges []connector.Exchange) {
	for _, name := range interfaceNames {
		for _, count := range featureCounts() {
			for _, size := range featureSizes() {
				w, queues := newWorkload(feature{}, name, size, count), make([]string, count)
				for i := range queues {
					queues[i] = w.expand("/queue/{name}.{i}", i)
				}
				exchanges = append(exchanges, connector.Exchange{Name: w.name, Type: "fanout", Bindings: []connector.ExchangeBinding{{To: queues}}})
			}
		}
	}
	return exchanges
}

// startFeatureServer starts a natstomp process with all listeners, which runs until b ends.
func startFeatureServer(b *testing.B) *testserver.Server {
	config := "rpc: {stomp_responders: true}\nqueues: {sessions: [session.>]}\nlimits: {queues: 0}\ndestinations:\n  exchanges:\n"
	for _, e := range featureExchanges() {
		config += fmt.Sprintf("  - {name: %s, type: %s, bindings: [{to: [%s]}]}\n", e.Name, e.Type, strings.Join(e.Bindings[0].To, ", "))
	}
	cert, key := rig.Authority().ServerCertFiles(b)
	srv, _, err := launchServer(b.TempDir(), "--config", rig.WriteFile(b, "natstomp.yaml", config), "--listeners-nats-address", "127.0.0.1:0",
		"--listeners-tls-address", "127.0.0.1:0", "--listeners-tls-cert-file", cert, "--listeners-tls-key-file", key)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := srv.Stop(); err != nil {
			b.Error(err)
		}
	})
	return srv
}

// startHostApplication is like startFeatureServer, but embeds the server in this process.
func startHostApplication(b *testing.B) goClient {
	srv := rig.Start(b, func(cfg *connector.Config) {
		cfg.Logger = slog.New(slog.DiscardHandler)
		cfg.NATS.Embedded.StoreDir = b.TempDir()
		cfg.RPC.StompResponders = true
		cfg.Queues.Sessions = []string{"session.>"}
		cfg.Limits.Queues = 0
		cfg.Destinations.Exchanges = featureExchanges()
	})
	addr := srv.ListenerAddr("tcp")
	return goClient{Server: srv.Server, tcpAddr: addr, overTCP: stompClient(overTCP(addr))}
}
