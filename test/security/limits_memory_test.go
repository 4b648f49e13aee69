package security_test

import (
	"fmt"
	"log/slog"
	"net"
	"reflect"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	// clientCount is the number of clients that reach a limit at the same time. The test divides the heap growth by
	// this number, which reduces the effect of unrelated allocations.
	clientCount = 96
	// allowedExcessBytes is the amount by which a client's heap use may exceed a limit. unrelatedAllocBytes is the
	// allowance per client for unrelated allocations.
	allowedExcessBytes, unrelatedAllocBytes = 4 << 10, 512
	// Each of these constants is the heap overhead, in bytes, that the server may have for one object of the named
	// kind. The overhead does not depend on the object's content. bytesPerBufferedFrame applies to a frame that is
	// buffered in a transaction.
	bytesPerConnection, bytesPerSubscription, bytesPerTransaction, bytesPerBufferedFrame, bytesPerUnackedMessage, bytesPerRequest = 16 << 10, 4 << 10, 256, 1 << 10, 1 << 10, 1 << 10
	// bytesPerExitedGoroutine is the memory that the Go runtime keeps for reuse after a goroutine exits. The NATS
	// client runs one goroutine per subscription, so each closed subscription may leave this many bytes behind.
	bytesPerExitedGoroutine = 640
)

// memoryCase is the test case for one limit that bounds the server's memory per client. It describes how a client
// reaches the limit, how much heap the client may then use, and how it exceeds the limit.
type memoryCase struct {
	limitConfigKey      string
	setLimits           func(*connector.Limits)
	inputInsteadOfLogin string                 // If this is not empty, the client sends these bytes instead of logging in.
	warmUp              func(mc *memoryClient) // runs before the measurement, to exclude one-time allocations
	// reachLimit makes the client reach the limit, and returns when the server has processed the client's frames.
	reachLimit            func(mc *memoryClient)
	topUp                 func(mc *memoryClient) // runs when all clients have reached the limit
	inputUpToLimit        string                 // raw data that is sent after reachLimit
	maxHeapBytesPerClient int                    // maximum heap bytes per client
	minHeapBytesPerClient int                    // minimum heap bytes per client; a lower result means that the measurement is broken
	inputOverLimit        string                 // raw data that exceeds the limit; empty if the limit causes no ERROR
	wantError             string
	// maxRetainedBytes is the heap per client that may remain in use after the client has disconnected. The test allows
	// allowedExcessBytes on top of it.
	maxRetainedBytes int
}

// memoryClient is one of the clients that reach a limit.
type memoryClient struct {
	*rig.Client
	server    *rig.Server
	name      string
	publisher *rig.Client // publishes the messages for this client
}

// TestLimitsMemory checks the limits that bound the server's memory. For a client that has reached a limit, the
// server's heap may grow by the limit, plus allowedExcessBytes, plus a fixed overhead per object. Exceeding the limit
// must cause an ERROR that names the limit, and the memory must then be released.
//
// Every field of Limits must have a test case, or be listed in this test with the reason why it needs none.
func TestLimitsMemory(t *testing.T) {
	t.Parallel()
	coveredLimits := map[string]bool{}
	for _, tc := range append(sizeLimitCases(), objectCountLimitCases()...) {
		coveredLimits[tc.limitConfigKey] = true
		name := tc.limitConfigKey
		if tc.inputOverLimit == "" && tc.minHeapBytesPerClient == 0 {
			name += " stated"
		}
		// Most cases need seconds of CPU time, so only three cheap limits are measured outside the long tier.
		if tier.IsLong() || slices.Contains([]string{"header_bytes", "frame_before_connect", "body"}, tc.limitConfigKey) {
			rig.RunInSubprocess(t, name, tc.run)
		}
	}
	for key, reason := range map[string]string{
		"connect_timeout": "time", "heartbeat": "time", "write_stall": "time", "slow_consumer": "selects the action at pending_bytes",
		"frames_per_second":    "time",
		"subscribers":          "covered by subscriptions",
		"wildcard_queues":      "covered by subscriptions",
		"connections_per_user": "covered by connections",
		"queues":               "NATS holds them", "durables": "NATS holds them",
		"replay_bytes":   "limits traffic; pending_bytes covers the memory",
		"overflow_bytes": "limits the disk; see TestOverflowModel in package connector",
		"user_share":     "a fraction of other limits",
		"unacked_bytes":  "NATS and the client hold the bodies; the case for unacked covers the server's part",
		"publish_window": "the NATS client holds frames in flight; their receipts count toward pending_bytes",
	} {
		if coveredLimits[key] {
			t.Errorf("limits.%s has both a test case and a reason for having none: %s", key, reason)
		}
		coveredLimits[key] = true
	}
	for f := range reflect.TypeFor[connector.Limits]().Fields() {
		if key := f.Tag.Get("yaml"); !coveredLimits[key] {
			t.Errorf("limits.%s has neither a test case nor a reason for having none", key)
		}
	}
}

func (tc *memoryCase) run(t *testing.T) {
	srv := rig.Start(t, func(c *connector.Config) {
		c.Listeners.Admin.Address = "127.0.0.1:0"
		c.RPC.StompResponders, c.Limits.ConnectTimeout = true, 5*time.Minute
		c.Logger = slog.New(slog.DiscardHandler) // A log buffer would distort the measurement.
		tc.setLimits(&c.Limits)
	})
	clients := make([]*memoryClient, clientCount)
	forEachClient := func(action func(*memoryClient)) {
		for _, mc := range clients {
			if action != nil {
				action(mc)
			}
		}
	}
	startIdleThreads(clientCount)
	heapWithoutClients := liveHeapBytes()
	for i := range clients {
		clients[i] = &memoryClient{Client: srv.Dial(rig.DialOptions{}), server: srv, name: fmt.Sprint("h", i)}
		if tc.inputInsteadOfLogin == "" {
			clients[i].Login()
		}
	}
	tc.sendFromAll(t, srv, clients, tc.inputInsteadOfLogin)
	forEachClient(tc.warmUp)
	// The first request for metrics allocates memory that is never freed. Make that request now, so that the memory is
	// part of the baseline.
	_ = rig.Metric(t, srv.ListenerAddr("admin"), "natstomp_pending_bytes")
	baselineHeapBytes := tc.measureHeap(t, srv, clients, tc.inputInsteadOfLogin != "")
	if tc.limitConfigKey == "connections" {
		baselineHeapBytes = heapWithoutClients
	}
	forEachClient(tc.reachLimit)
	forEachClient(tc.topUp)
	tc.sendFromAll(t, srv, clients, tc.inputUpToLimit)
	bytesPerClient := (tc.measureHeap(t, srv, clients, tc.inputUpToLimit != "") - baselineHeapBytes) / clientCount
	t.Logf("%d bytes, of at most %d", bytesPerClient, tc.maxHeapBytesPerClient)
	if bytesPerClient > tc.maxHeapBytesPerClient+unrelatedAllocBytes {
		t.Errorf("a client at the limit takes %d bytes, want at most %d", bytesPerClient, tc.maxHeapBytesPerClient)
	}
	if tc.minHeapBytesPerClient > 0 && bytesPerClient < tc.minHeapBytesPerClient {
		t.Errorf("a client at the limit takes only %d bytes, so its data was not measured; want at least %d", bytesPerClient, tc.minHeapBytesPerClient)
	}
	if tc.inputOverLimit == "" {
		return
	}
	forEachClient(func(mc *memoryClient) {
		mc.SendRaw(tc.inputOverLimit)
		mc.ExpectError(tc.wantError)
		_ = mc.Close()
	})
	poll.Until(t, func() error {
		if retainedBytes := (liveHeapBytes() - baselineHeapBytes) / clientCount; retainedBytes > tc.maxRetainedBytes+allowedExcessBytes {
			return fmt.Errorf("%d bytes per client are still in use", retainedBytes)
		}
		return nil
	})
}

// measureHeap returns liveHeapBytes while every connection has a read buffer. A connection releases its buffer after a
// pause between frames, so clients that are not inside a frame pause inside a heart-beat.
func (tc *memoryCase) measureHeap(t *testing.T, srv *rig.Server, clients []*memoryClient, isInsideFrame bool) int {
	t.Helper()
	if !isInsideFrame {
		tc.sendFromAll(t, srv, clients, "\r")
		defer tc.sendFromAll(t, srv, clients, "\n")
	}
	return liveHeapBytes()
}

// sendFromAll sends data from every client and waits until the server has read all of it.
func (tc *memoryCase) sendFromAll(t *testing.T, srv *rig.Server, clients []*memoryClient, data string) {
	t.Helper()
	readReceivedBytes := func() int {
		n, err := strconv.ParseFloat(rig.Metric(t, srv.ListenerAddr("admin"), `natstomp_received_bytes_total{transport="tcp"}`), 64)
		if err != nil {
			t.Fatal(err)
		}
		return int(n)
	}
	if data == "" {
		return
	}
	receivedBytesBefore := readReceivedBytes()
	for _, mc := range clients {
		mc.SendRaw(data)
	}
	poll.True(t, "the server has read the data", func() bool { return readReceivedBytes() >= receivedBytesBefore+len(clients)*len(data) })
}

// startIdleThreads makes the runtime start n threads, which it then keeps for reuse. Each thread takes kilobytes of
// heap, so one that starts during a measurement would count as the clients' memory.
func startIdleThreads(n int) {
	var locked, done sync.WaitGroup
	locked.Add(n)
	for range n {
		done.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			locked.Done()
			locked.Wait()
		})
	}
	done.Wait()
}

// liveHeapBytes returns the size of the reachable heap once it is stable.
func liveHeapBytes() int {
	var m runtime.MemStats
	for previousBytes := 0; ; previousBytes = int(m.HeapAlloc) {
		runtime.GC() // Collect garbage twice, because objects in a sync.Pool survive the first collection.
		runtime.GC()
		runtime.ReadMemStats(&m)
		// The heap is stable when two consecutive measurements differ by less than allowedExcessBytes.
		if currentBytes := int(m.HeapAlloc); currentBytes-previousBytes < allowedExcessBytes && previousBytes-currentBytes < allowedExcessBytes {
			return currentBytes
		}
	}
}

// shrinkReadBuffer sends small frames until the server releases the large read buffer that it uses for bulk input.
func shrinkReadBuffer(c *rig.Client) {
	for range 12 {
		c.ExpectIdle()
	}
}

// sizeLimitCases returns the test cases for limits on a number of bytes.
func sizeLimitCases() []memoryCase {
	makePadding := func(n int) string { return strings.Repeat("x", n) }
	const sendPrefix = "SEND\ndestination:/topic/a\n"
	setLargeLimits := func(l *connector.Limits) {
		l.HeaderLine, l.HeaderBytes, l.Passcode, l.FrameBeforeConnect, l.Body = 64<<10, 128<<10, 64<<10, 64<<10, 256<<10
		l.PendingBytes, l.TransactionBytes = 256<<10, 256<<10
	}
	setHeaderLimits := func(l *connector.Limits) { l.Headers, l.HeaderLine, l.HeaderBytes = 16, 4<<10, 64<<10 }
	setTotalHeaderLimits := func(l *connector.Limits) { setHeaderLimits(l); l.HeaderBytes = 48 << 10 }
	setConnectLimits := func(l *connector.Limits) { setLargeLimits(l); setHeaderLimits(l); l.Passcode = 32 << 10 }
	headerLine := "a:" + makePadding(4<<10-2) + "\n"
	return []memoryCase{
		{limitConfigKey: "header_line", setLimits: setLargeLimits, inputUpToLimit: sendPrefix + "a:" + makePadding(64<<10-2), maxHeapBytesPerClient: 64<<10 + allowedExcessBytes, minHeapBytesPerClient: 64 << 10, inputOverLimit: "x", wantError: "limits.header_line is 65536"},
		{limitConfigKey: "headers", setLimits: setHeaderLimits, inputUpToLimit: sendPrefix + strings.Repeat(headerLine, 15), maxHeapBytesPerClient: 16*len(headerLine) + allowedExcessBytes, minHeapBytesPerClient: 15 * len(headerLine), inputOverLimit: "a:b\n", wantError: "limits.headers is 16"},
		{
			limitConfigKey: "header_bytes", setLimits: setTotalHeaderLimits, inputUpToLimit: sendPrefix + strings.Repeat(headerLine, 11) + "a:" + makePadding(4<<10-2-len("destination:/topic/a")), maxHeapBytesPerClient: 48<<10 + bytesPerBufferedFrame + allowedExcessBytes, minHeapBytesPerClient: 44 << 10,
			inputOverLimit: "x", wantError: "limits.header_bytes is 49152",
		},
		{
			limitConfigKey: "passcode", setLimits: setConnectLimits, inputInsteadOfLogin: "C", inputUpToLimit: "ONNECT\npasscode:" + makePadding(32<<10-len("passcode:")), maxHeapBytesPerClient: 32<<10 + allowedExcessBytes, minHeapBytesPerClient: 28 << 10,
			inputOverLimit: "x", wantError: "limits.passcode is 32768",
		},
		{
			limitConfigKey: "frame_before_connect", setLimits: setConnectLimits, inputInsteadOfLogin: "C", inputUpToLimit: "ONNECT\n" + strings.Repeat(headerLine, 15) + "a:" + makePadding(64<<10-1-len("CONNECT\na:")-15*len(headerLine)),
			maxHeapBytesPerClient: 64<<10 + allowedExcessBytes, minHeapBytesPerClient: 60 << 10, inputOverLimit: "x", wantError: "limits.frame_before_connect is 65536",
		},
		{limitConfigKey: "body", setLimits: setLargeLimits, inputUpToLimit: sendPrefix + "\n" + makePadding(256<<10), maxHeapBytesPerClient: 256<<10 + allowedExcessBytes, minHeapBytesPerClient: 256 << 10, inputOverLimit: "x", wantError: "limits.body is 262144"},
		{limitConfigKey: "body", setLimits: setLargeLimits, inputUpToLimit: sendPrefix + "content-length:262144\n\n", maxHeapBytesPerClient: allowedExcessBytes},
		{
			limitConfigKey: "destination", setLimits: setLargeLimits, maxHeapBytesPerClient: bytesPerSubscription + 512 + allowedExcessBytes, minHeapBytesPerClient: 512,
			reachLimit: func(mc *memoryClient) {
				mc.Subscribe("1", "/topic/"+mc.name+"/"+makePadding(512-len("/topic/"+mc.name+"/")))
				shrinkReadBuffer(mc.Client)
			},
			inputOverLimit: "SEND\ndestination:/topic/" + makePadding(512) + "\n\n\x00", wantError: "limits.destination is 512",
		},
		{
			limitConfigKey: "id", setLimits: setLargeLimits, maxHeapBytesPerClient: bytesPerSubscription + 1<<10 + allowedExcessBytes, minHeapBytesPerClient: 1 << 10,
			reachLimit: func(mc *memoryClient) {
				mc.Subscribe(makePadding(1<<10), "/topic/"+mc.name)
				shrinkReadBuffer(mc.Client)
			},
			inputOverLimit: "UNSUBSCRIBE\nid:" + makePadding(1<<10+1) + "\n\n\x00", wantError: "limits.id is 1024",
		},
		{
			limitConfigKey: "transaction_bytes", setLimits: setLargeLimits, maxHeapBytesPerClient: 256<<10 + allowedExcessBytes, minHeapBytesPerClient: 240 << 10,
			reachLimit: func(mc *memoryClient) {
				mc.SendCommand("BEGIN", "transaction", "t")
				for range 4 {
					mc.Publish("/topic/a", makePadding(60<<10), "transaction", "t", "receipt", "r")
					mc.ExpectReceipt("r")
				}
				shrinkReadBuffer(mc.Client)
			},
			inputOverLimit: "SEND\ndestination:/topic/a\ntransaction:t\n\n" + makePadding(60<<10) + "\x00", wantError: "limits.transaction_bytes is 262144",
		},
		{
			// maxHeapBytesPerClient includes an allowance for two connections, because the server may still hold large
			// read buffers for the subscriber and the publisher.
			limitConfigKey: "pending_bytes", minHeapBytesPerClient: 180 << 10, maxHeapBytesPerClient: 256<<10 + 2*bytesPerConnection + allowedExcessBytes,
			setLimits: func(l *connector.Limits) {
				setLargeLimits(l)
				l.Body, l.SlowConsumer, l.WriteStall = 60<<10, "drop", time.Minute
			},
			warmUp:     func(mc *memoryClient) { mc.subscribeAndReceive(makePadding(60<<10 - 100)) },
			reachLimit: func(mc *memoryClient) { mc.fillOutboundQueue(makePadding(60<<10-100), 180<<10) },
			// The kernel accepts more data a moment after a socket has first filled up, depending on the frame size.
			topUp: func(mc *memoryClient) { mc.fillOutboundQueue(makePadding(60<<10-100), 180<<10) },
		},
	}
}

// subscribeAndReceive subscribes the client and delivers a few messages to it. This makes the server allocate its
// long-lived delivery buffers before the test measures the heap.
func (mc *memoryClient) subscribeAndReceive(body string) {
	if err := mc.NetConn().(*net.TCPConn).SetReadBuffer(64 << 10); err != nil {
		panic(err)
	}
	mc.publisher = mc.server.Dial(rig.DialOptions{})
	mc.publisher.Login()
	mc.Subscribe("1", "/topic/"+mc.name)
	for range 4 {
		mc.publisher.Publish("/topic/"+mc.name, body)
		mc.ExpectFrame("MESSAGE")
	}
	shrinkReadBuffer(mc.Client)
	shrinkReadBuffer(mc.publisher)
}

// fillOutboundQueue publishes to the client, which does not read, until the server has at least minPendingBytes queued
// for the client.
func (mc *memoryClient) fillOutboundQueue(body string, minPendingBytes int) {
	// Publish another round after the data queued for the client first reaches minPendingBytes. The socket buffer may
	// still absorb some of that data, which would bring the amount below the minimum again.
	for batchesWithFullQueue := 0; batchesWithFullQueue < 2; batchesWithFullQueue++ {
		for range 20 {
			mc.publisher.Publish("/topic/"+mc.name, body)
		}
		mc.publisher.ExpectIdle()
		for _, c := range mc.server.Connections() {
			if c.Remote == mc.NetConn().LocalAddr().String() && c.Pending < minPendingBytes {
				batchesWithFullQueue = 0
			}
		}
	}
	shrinkReadBuffer(mc.publisher)
}

// objectCountLimitCases returns the test cases for limits on a number of objects.
func objectCountLimitCases() []memoryCase {
	const limit = 100
	setLimits := func(l *connector.Limits) {
		l.Subscriptions, l.Transactions, l.TransactionFrames, l.Unacked, l.RPCPending = limit, limit, limit, limit, limit
	}
	return []memoryCase{
		{limitConfigKey: "connections", setLimits: setLimits, maxHeapBytesPerClient: bytesPerConnection, minHeapBytesPerClient: 8 << 10},
		{
			limitConfigKey: "subscriptions", setLimits: setLimits, maxHeapBytesPerClient: limit * bytesPerSubscription, minHeapBytesPerClient: limit * 512,
			reachLimit: func(mc *memoryClient) {
				for i := range limit {
					mc.Subscribe(fmt.Sprint(i), fmt.Sprint("/topic/", mc.name, "/", i))
				}
				shrinkReadBuffer(mc.Client)
			},
			inputOverLimit: "SUBSCRIBE\nid:x\ndestination:/topic/x\n\n\x00", wantError: "limits.subscriptions is 100", maxRetainedBytes: limit * bytesPerExitedGoroutine,
		},
		{
			limitConfigKey: "selector_bytes", setLimits: func(l *connector.Limits) { l.SelectorBytes = 64 << 10 },
			maxHeapBytesPerClient: 64<<10 + bytesPerSubscription, minHeapBytesPerClient: 16 << 10,
			reachLimit: func(mc *memoryClient) {
				mc.Subscribe("1", "/topic/"+mc.name, "selector", comparisons(200))
				shrinkReadBuffer(mc.Client)
			},
			inputOverLimit: "SUBSCRIBE\nid:x\ndestination:/topic/x\nselector:" + comparisons(100) + "\n\n\x00", wantError: "limits.selector_bytes is 65536",
		},
		{
			limitConfigKey: "transactions", setLimits: setLimits, maxHeapBytesPerClient: limit * bytesPerTransaction, minHeapBytesPerClient: limit * 64,
			reachLimit: func(mc *memoryClient) {
				for i := range limit - 1 {
					mc.SendCommand("BEGIN", "transaction", fmt.Sprint(i))
				}
				// shrinkReadBuffer itself begins and aborts a transaction, so the loop above must stay one below the
				// limit.
				shrinkReadBuffer(mc.Client)
			},
			inputOverLimit: "BEGIN\ntransaction:x\n\n\x00BEGIN\ntransaction:y\n\n\x00", wantError: "limits.transactions is 100",
		},
		{
			limitConfigKey: "transaction_frames", setLimits: setLimits, maxHeapBytesPerClient: limit * bytesPerBufferedFrame, minHeapBytesPerClient: limit * 64,
			reachLimit: func(mc *memoryClient) {
				mc.SendCommand("BEGIN", "transaction", "t")
				for i := range limit {
					mc.Publish("/topic/a", fmt.Sprint(i), "transaction", "t", "receipt", "r")
					mc.ExpectReceipt("r")
				}
				shrinkReadBuffer(mc.Client)
			},
			inputOverLimit: "SEND\ndestination:/topic/a\ntransaction:t\n\nx\x00", wantError: "limits.transaction_frames is 100",
		},
		{
			limitConfigKey: "unacked", setLimits: setLimits, maxHeapBytesPerClient: limit * bytesPerUnackedMessage, minHeapBytesPerClient: limit * 64,
			warmUp: func(mc *memoryClient) {
				mc.Subscribe("1", "/queue/"+mc.name, "ack", "client-individual", "prefetch-count", fmt.Sprint(limit))
				mc.Publish("/queue/"+mc.name, "x")
				mc.SendWithReceipt("ACK", "id", mc.ExpectFrame("MESSAGE").Get("ack"))
			},
			reachLimit: func(mc *memoryClient) {
				for range limit + 5 {
					mc.Publish("/queue/"+mc.name, "x")
				}
				for range limit {
					mc.ExpectFrame("MESSAGE")
				}
				shrinkReadBuffer(mc.Client) // This also fails the test if the server delivers a message beyond the limit.
			},
		},
		{
			limitConfigKey: "rpc_pending", setLimits: setLimits, maxHeapBytesPerClient: limit * bytesPerRequest, minHeapBytesPerClient: limit * 128,
			reachLimit: func(mc *memoryClient) {
				mc.Subscribe("1", "/query/"+mc.name)
				mc.Subscribe("2", "/reply/a")
				for range limit {
					mc.Publish("/query/"+mc.name, "x", "reply-to", "/reply/a", "timeout", "30000")
					mc.ExpectFrame("MESSAGE")
				}
				mc.Publish("/query/"+mc.name, "x", "reply-to", "/reply/a")
				if f := mc.ExpectFrame("MESSAGE"); f.Get("x-error") != "overload" {
					panic(f.String())
				}
				shrinkReadBuffer(mc.Client)
			},
		},
	}
}
