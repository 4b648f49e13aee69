//go:build linux

package security_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"sort"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// attack is one thing that eve tries.
type attack struct {
	name string
	// run runs the attack while ann is working. It must have effects that outlast the call, or start background tasks.
	run func(e *attacker)
	// extraPolicy gives eve the extra permissions that the attack needs. Without them, it would be denied at once.
	extraPolicy string
	extraArgs   []string
}

const readAllTopicsPolicy = "p, eve, events, >, read, allow\n"

var (
	largeHeadersArgs = []string{"--limits-header-bytes", "128KiB", "--limits-header-line", "128KiB"}
	memoryLimitArgs  = []string{"--memory-limit", "256MiB"}
)

var attacks = []attack{
	{name: "no attack", run: func(*attacker) {}},

	{name: "commits to an expiring and a full queue", run: commitToExpiringAndFullQueue},
	{name: "commits with headers at the limit", run: commitWithLargestHeaders(10, 0), extraArgs: largeHeadersArgs},
	{name: "large commits with headers at the limit", run: commitWithLargestHeaders(77, 4), extraArgs: largeHeadersArgs},
	{name: "concurrent commits that overfill a queue", run: overfillQueue},
	{name: "composite send with a full queue", run: sendCompositeToFullQueue},
	{name: "poison message in a queue with the longest name", run: rejectInLongestQueue},

	{name: "selectors on shared topics", run: subscribeWithSlowSelectors(publicTopic, "/topic/public/offers")},
	{name: "selectors on a stored topic", run: subscribeWithSlowSelectors(publicStoredTopic)},
	{name: "selectors and long headers on own topics", run: floodSlowSelectors("/topic/eve/a", "/topic/eve/b", "/topic/eve/c")},
	{name: "selectors and long headers on own stored topic", run: floodSlowSelectors("/topic-store/eve/a")},
	{name: "selectors and long headers on a user destination", run: floodSlowSelectors("/user/queue/inbox")},
	{name: "many subscriptions to user destinations", run: floodUserSubscriptions},
	{name: "selectors that fill the memory", run: subscribeWithLargeSelectors, extraArgs: memoryLimitArgs},
	{name: "selectors that hold large messages", run: replayLargeMessages, extraArgs: memoryLimitArgs},
	{name: "subscriptions that fill the memory", run: subscribeToManyTopics, extraArgs: memoryLimitArgs},

	{name: "dead letters of a denied queue", run: useDeadLettersOfAnn, extraPolicy: "p, eve, queues, >, *, allow\np, eve, queues, ann.>, *, deny\n"},
	{name: "durable subscription to a work queue of the operator", run: drainWorkQueue},
	{name: "subscriber groups named like responders", run: joinResponderGroups, extraPolicy: readAllTopicsPolicy},
	{name: "subscription to all topics", run: subscribeToAllTopics, extraPolicy: readAllTopicsPolicy},

	{name: "all durable subscriptions", run: createAllDurables},
	{name: "all queues", run: createAllQueues},
	{name: "all dead-letter queues", run: createAllDeadLetterQueues},

	{name: "SockJS sessions without a login", run: openSockJSSessions},
	{name: "idle sockets without a login", run: openIdleSockets},
}

// largeBody is slightly below limits.body.
var largeBody = make([]byte, 4_000_000)

// repeatFrame returns count copies of f.
func repeatFrame(f stompclient.Frame, count int) []stompclient.Frame {
	return slices.Repeat([]stompclient.Frame{f}, count)
}

func commitToExpiringAndFullQueue(e *attacker) {
	e.commitConcurrently(8, rig.Send("/queue/eve/expiring", "a"), rig.Send("/queue/eve/small", largeBody))
}

// commitWithLargestHeaders returns an attack that commits a transaction. One SEND has the largest headers that the
// server accepts in a transaction. Another largeSendCount SENDs carry large messages for a different queue.
func commitWithLargestHeaders(commitCount, largeSendCount int) func(*attacker) {
	return func(e *attacker) {
		sendWithHeader := func(size, id int) stompclient.Frame {
			return rig.Send("/queue/eve/a", "a", "transaction", "t", "x-dedup-id", fmt.Sprintf("%03d", id), "padding", strings.Repeat("x", size))
		}
		maxSize := sort.Search(70_000, func(size int) bool {
			return !e.tryTransaction(e.login(), encodeTransaction(), sendWithHeader(size+1, 0), rig.Frame("ABORT", "transaction", "t"))
		})
		encoded := encodeTransaction(append(repeatFrame(rig.Send("/queue/eve/b", largeBody), largeSendCount), rig.Send("/queue/eve/b", "b"))...)
		for i := range commitCount {
			c := e.login()
			e.tryTransaction(c, encoded, sendWithHeader(maxSize-i%10*5, i), rig.Frame("COMMIT", "transaction", "t"))
			_ = c.Close() // The connection may already be closed.
		}
	}
}

func overfillQueue(e *attacker) {
	e.commitConcurrently(20, append(repeatFrame(rig.Send("/queue/eve/medium", largeBody), 4), rig.Send("/queue/eve/a", "a"))...)
}

func sendCompositeToFullQueue(e *attacker) {
	subscriber := e.login()
	e.try(subscriber, rig.Send("/queue/eve/small", largeBody), rig.Subscribe("1", "/topic/eve/a"))
	for range 20 {
		if e.try(e.login(), rig.Send("/queue/eve/small,/topic/eve/a", largeBody)) {
			e.t.Fatal("a SEND to a full queue got a RECEIPT")
		}
	}
	e.try(e.login(), rig.Send("/topic/eve/a", "end"))
	if _, err := expectMessage(subscriber, "end"); err != nil {
		e.t.Errorf("after the refused SENDs: %v", err)
	}
}

// rejectInLongestQueue rejects a message each time it arrives. The queue's name has the maximum number of tokens.
func rejectInLongestQueue(e *attacker) {
	queue, c := "/queue/eve"+strings.Repeat("/a", 31), e.login()
	if !e.try(c, rig.Send(queue, "poison"), rig.Subscribe("1", queue, "ack", "client-individual")) {
		return
	}
	e.background.Go(func() {
		for receive(c, "poison", "NACK", "requeue", "false") == nil {
			continue
		}
	})
}

// numbersPerConn is the distance between the first numbers that floodSubscriptions uses on two connections.
const numbersPerConn = 10_000

// floodSubscriptions opens connCount connections. On each, it subscribes until the server refuses or
// limits.subscriptions is reached. If the first connection is refused, the others stop just before that point, so that
// they stay open. frameOf gets a different number for each subscription.
func floodSubscriptions(e *attacker, connCount int, frameOf func(n int) stompclient.Frame) {
	maxPerConn := config.DefaultLimits().Subscriptions
	for connIndex := range connCount {
		c, count := e.login(), 0
		for count < maxPerConn && e.try(c, frameOf(numbersPerConn*connIndex+count)) {
			count++
		}
		if connIndex == 0 {
			maxPerConn = count
		}
		e.discardInput(c)
	}
}

// attackSelector returns a selector that never matches and is as slow as the limits allow. Depending on n, it is slow
// for all messages, for a long header "text", or for a header "tiny" with a number that is hard to parse.
func attackSelector(n int) string {
	terms := []string{
		strings.Repeat(" OR 1e308%3e-308<0", 249),
		strings.Repeat(" OR text LIKE '%"+strings.Repeat("_", 63)+"b'", 100),
		strings.Repeat(" OR tiny<tiny", 499),
	}
	return fmt.Sprintf("n = %d%s", n, terms[n%numbersPerConn%len(terms)])
}

// subscribeWithSlowSelectors returns an attack that fills 20 connections with slow selectors.
func subscribeWithSlowSelectors(destinations ...string) func(*attacker) {
	return func(e *attacker) {
		floodSubscriptions(e, 21, func(n int) stompclient.Frame {
			return rig.Subscribe(strconv.Itoa(n), destinations[n/numbersPerConn%len(destinations)], "selector", attackSelector(n))
		})
	}
}

// floodSlowSelectors is like subscribeWithSlowSelectors, but also sends the messages that make the selectors slowest.
// It sends them at a limited rate, so that the subscribers are not closed as slow consumers right away.
func floodSlowSelectors(destinations ...string) func(*attacker) {
	return func(e *attacker) {
		subscribeWithSlowSelectors(destinations...)(e)
		for _, destination := range destinations {
			e.flood(rig.Send(destination, "", "text", strings.Repeat("a", 32_000), "tiny", "4."+strings.Repeat("9", 500)+"e-324"), 1, 20*time.Millisecond)
		}
	}
}

// floodUserSubscriptions sends messages to /user that must be compared with 20,000 subscriptions and match none.
func floodUserSubscriptions(e *attacker) {
	floodSubscriptions(e, 20, func(n int) stompclient.Frame { return rig.Subscribe(strconv.Itoa(n), "/user/queue/"+strconv.Itoa(n)) })
	e.flood(rig.Send("/user/queue/other", ""), 500, 10*time.Millisecond)
}

func subscribeWithLargeSelectors(e *attacker) {
	likes := strings.Repeat(" OR a LIKE 'abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789'", 100)
	floodSubscriptions(e, 200, func(n int) stompclient.Frame {
		return rig.Subscribe(strconv.Itoa(n), "/topic/eve/a", "selector", fmt.Sprintf("n = %d%s", n, likes))
	})
}

func subscribeToManyTopics(e *attacker) {
	floodSubscriptions(e, 200, func(n int) stompclient.Frame {
		return rig.Subscribe(fmt.Sprintf("%01000d", n), "/topic/eve/"+strconv.Itoa(n))
	})
}

// replayLargeMessages makes subscriptions with slow selectors fetch large messages, which then wait in memory.
func replayLargeMessages(e *attacker) {
	e.try(e.login(), repeatFrame(rig.Send("/topic-store/eve/a", largeBody, "text", strings.Repeat("a", 32_000)), 4)...)
	floodSubscriptions(e, 21, func(n int) stompclient.Frame {
		return rig.Subscribe(strconv.Itoa(n), "/topic-store/eve/a", "selector", attackSelector(n), "x-start", "first")
	})
}

func useDeadLettersOfAnn(e *attacker) {
	for _, f := range []stompclient.Frame{rig.Subscribe("1", "/queue/dlq/ann/poison"), rig.Send("/queue/dlq/ann/poison", "forged")} {
		if e.try(e.login(), f) {
			e.t.Errorf("%s got a RECEIPT", f)
		}
	}
}

// drainWorkQueue subscribes to a topic whose subject belongs to a work-queue stream that the operator has created.
func drainWorkQueue(e *attacker) {
	const jobCount = 20
	_, js := connectNATS(e.t, e.srv)
	ctx := e.t.Context()
	stream, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "JOBS", Subjects: []string{"public.jobs"}, Retention: jetstream.WorkQueuePolicy})
	if err != nil {
		e.t.Fatal(err)
	}
	for _, start := range []string{"first", "new"} {
		c := e.login()
		e.try(c, rig.Subscribe(start, "/topic/public/jobs", "durable", "true", "x-start", start))
		e.discardInput(c)
	}
	c := e.login()
	e.try(c, rig.Subscribe("plain", "/topic/public/jobs", "durable", "true"))
	e.discardInput(c)
	for range jobCount {
		if _, err := js.Publish(ctx, "public.jobs", nil); err != nil {
			e.t.Fatal(err)
		}
	}
	if info, err := stream.Info(ctx); err != nil || info.State.Msgs != jobCount || info.State.Consumers > 0 {
		e.t.Errorf("got %+v and %v, want %d messages and no consumer in the operator's stream", info, err, jobCount)
	}
}

func joinResponderGroups(e *attacker) {
	c := e.login()
	for i := range 100 {
		e.try(c, rig.Subscribe(strconv.Itoa(i), "/topic/>", "x-group", []string{"stomp", "q"}[i%2]))
	}
	e.discardInput(c)
}

func subscribeToAllTopics(e *attacker) {
	c := e.login()
	e.try(c, rig.Subscribe("1", "/topic/>"))
	e.discardInput(c)
}

// repeatPastLimit calls create more often than limits.queues and limits.durables allow. It logs in again whenever
// create returns false.
func repeatPastLimit(e *attacker, create func(c *stompclient.Conn, name string) bool) {
	c := e.login()
	for i := range 120 {
		if !create(c, "eve/"+strconv.Itoa(i)) {
			c = e.login()
		}
	}
}

func createAllDurables(e *attacker) {
	repeatPastLimit(e, func(c *stompclient.Conn, name string) bool {
		return e.try(c, rig.Subscribe(name, "/topic/"+name, "durable", "true"))
	})
}

func createAllQueues(e *attacker) {
	repeatPastLimit(e, func(c *stompclient.Conn, name string) bool { return e.try(c, rig.Send("/queue/"+name, "a")) })
}

func createAllDeadLetterQueues(e *attacker) {
	repeatPastLimit(e, func(c *stompclient.Conn, name string) bool { return e.try(c, rig.Send("/queue/dlq/"+name, "a")) })
}

// webSocketAddr returns the host and port of the WebSocket listener.
func webSocketAddr(e *attacker) string {
	u, err := url.Parse(e.srv.WebSocketURL)
	if err != nil {
		e.t.Fatal(err)
	}
	return u.Host
}

// openSockJSSessions opens more sessions than limits.connections allows, over one TCP connection if possible.
func openSockJSSessions(e *attacker) {
	transport := &http.Transport{DialContext: func(_ context.Context, _, addr string) (net.Conn, error) { return e.dial(addr) }}
	client, countByStatus := http.Client{Transport: transport, Timeout: poll.Timeout}, make(map[int]int)
	for i := range 1_500 {
		request, err := http.NewRequestWithContext(e.t.Context(), http.MethodPost, fmt.Sprintf("http://%s/sockjs/000/s%d/xhr", webSocketAddr(e), i), http.NoBody)
		if err != nil {
			e.t.Fatal(err)
		}
		if response, err := client.Do(request); err == nil {
			countByStatus[response.StatusCode]++
			_, _ = io.Copy(io.Discard, response.Body) // Reading the body lets the client reuse the connection.
			_ = response.Body.Close()
		}
	}
	e.t.Logf("responses by status: %v", countByStatus)
}

// openIdleSockets opens more sockets than limits.connections allows, to the STOMP port and to the WebSocket port.
func openIdleSockets(e *attacker) {
	const socketCount = 4_500 // One address may have at most 4,096 sockets that have not logged in.
	for _, addr := range []string{e.srv.TCPAddr, webSocketAddr(e)} {
		for range socketCount {
			_, _ = e.dial(addr) // The server may refuse the socket.
		}
	}
	// A listener that serves a new client has accepted all earlier sockets.
	rig.Connect(e.t, e.srv.TCPAddr, "login", "eve", "passcode", password)
	rig.HTTPGet(e.t, "http://"+webSocketAddr(e)+"/sockjs")
	if got := e.srv.OpenFileCount(e.t); got >= socketCount {
		e.t.Errorf("the server has %d open files, want fewer than %d", got, socketCount)
	}
}
