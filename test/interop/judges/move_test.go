package judges_test

import (
	"flag"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/faultproxy"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/interop/judges"
)

// These tests run "natstomp migrate messages". The old broker is a second natstomp, and also ActiveMQ and RabbitMQ if
// the flag -record names them.

var measuresMoveRate = flag.Bool("move-rate", false, "run TestMoveRate, which needs an idle machine")

// oldBroker is the source of a move.
type oldBroker struct {
	stoppableServer
	name string
}

func forEachOldBroker(t *testing.T, test func(t *testing.T, old oldBroker)) {
	for _, name := range []string{judges.Natstomp, judges.ActiveMQ, judges.RabbitMQ} {
		if name != judges.Natstomp && !strings.Contains(*brokersToRecord, name) {
			continue
		}
		t.Run(name, func(t *testing.T) {
			server, err := testserver.NewPool[stoppableServer](t).Get(name, func(dir string) (stoppableServer, error) {
				return startServer(name, dir, false, "--profile", "activemq", "--listeners-tcp-address", judges.FreeAddress())
			})
			if err != nil {
				t.Fatal(err)
			}
			test(t, oldBroker{server, name})
		})
	}
}

// crashAndRestart kills the broker with SIGKILL and starts it again.
func (b oldBroker) crashAndRestart(t *testing.T) {
	var err error
	switch s := b.stoppableServer.(type) {
	case natstompServer:
		s.Kill()
		err = s.Server.Restart()
	case *judges.Broker:
		s.Crash()
		err = s.Restart()
	}
	if err != nil {
		t.Fatal(err)
	}
}

func connectAsGuest(t *testing.T, address string) *rig.Client {
	t.Helper()
	return rig.Connect(t, address, "host", "/", "login", "guest", "passcode", "guest")
}

// move is a running "natstomp migrate messages".
type move struct {
	*exec.Cmd
	output rig.Log
}

func startMove(t *testing.T, from, to string, args ...string) *move {
	t.Helper()
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	args = append([]string{"migrate", "messages", "--from", "tcp://guest:guest@" + from, "--to", "tcp://guest:guest@" + to}, args...)
	m := &move{Cmd: exec.CommandContext(t.Context(), binary, args...)}
	m.Stdout, m.Stderr = &m.output, &m.output
	if err := m.Start(); err != nil {
		t.Fatal(err)
	}
	return m
}

// expectExit waits for the command. It checks the exit code, and that the output matches each pattern.
func (m *move) expectExit(t *testing.T, code int, patterns ...string) {
	t.Helper()
	_ = m.Wait()
	if m.ProcessState.ExitCode() != code || slices.ContainsFunc(patterns, func(p string) bool { return !m.hasPrinted(p) }) {
		t.Fatalf("got %v, want code %d and %q in the output:\n%s", m.ProcessState, code, patterns, m.output.String())
	}
}

func (m *move) hasPrinted(pattern string) bool {
	return regexp.MustCompile("(?m)" + pattern).MatchString(m.output.String())
}

// idleTimeout returns the flag that ends a move soon. On natstomp, the command counts what is left and continues, so a
// short time cannot end the move early.
func (b oldBroker) idleTimeout() string {
	if b.name == judges.Natstomp {
		return "--idle-timeout=300ms"
	}
	return "--idle-timeout=5s"
}

// sendAll sends the frames, at most 200 at a time, and waits for their receipts.
func sendAll(t *testing.T, address string, frames []stompclient.Frame) {
	t.Helper()
	c := connectAsGuest(t, address)
	for chunk := range slices.Chunk(frames, 200) {
		for _, f := range chunk {
			f.Headers = append(f.Headers, stompclient.Header{Name: "receipt", Value: "r"}, stompclient.Header{Name: "persistent", Value: "true"})
			c.SendFrame(f)
		}
		for range chunk {
			c.ExpectReceipt("r")
		}
	}
	_ = c.Close()
}

// numbered returns SEND frames whose bodies are the numbers from first to last.
func numbered(queue string, first, last int) (frames []stompclient.Frame) {
	for n := first; n <= last; n++ {
		frames = append(frames, rig.Send(queue, strconv.Itoa(n)))
	}
	return frames
}

// drain consumes all messages of a queue.
func drain(t *testing.T, address, queue string) (messages []stompclient.Frame) {
	t.Helper()
	sendAll(t, address, []stompclient.Frame{rig.Send(queue, "end of queue", "priority", "0")})
	c := connectAsGuest(t, address)
	defer c.Close()
	c.SendFrame(rig.Subscribe("1", queue))
	for m := c.ExpectFrame("MESSAGE"); string(m.Body) != "end of queue"; m = c.ExpectFrame("MESSAGE") {
		messages = append(messages, m)
	}
	return messages
}

func expectBodies(t *testing.T, got, want []stompclient.Frame) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("got %d messages, want %d", len(got), len(want))
	}
	for i := range want {
		if string(got[i].Body) != string(want[i].Body) {
			t.Fatalf("message %d is %s, want the body %q", i, got[i], want[i].Body)
		}
	}
}

// TestMoveMessages moves two queues. One has more rejected messages than the command's first prefetch.
func TestMoveMessages(t *testing.T) {
	forEachOldBroker(t, func(t *testing.T, old oldBroker) {
		target := testserver.Start(t, "--profile", "activemq", "--limits-body", "1KiB").TCPAddr
		const note = "a:b\\c\nd"
		var orders, mixed, accepted, rejected []stompclient.Frame
		for n := range 1000 {
			orders = append(orders, rig.Send("/queue/orders", fmt.Sprintf("%d\x00\xff\n", n), "correlation-id", strconv.Itoa(n), "note", note))
		}
		for n := range 600 {
			f := rig.Send("/queue/mixed", fmt.Sprint(n, strings.Repeat("x", n%2*2000)))
			if mixed = append(mixed, f); n%2 == 0 {
				accepted = append(accepted, f)
			} else {
				rejected = append(rejected, f)
			}
		}
		sendAll(t, old.Address(), slices.Concat(orders, mixed))
		c := connectAsGuest(t, old.Address())
		for _, body := range []string{"text", ""} {
			c.SendRaw("SEND\ndestination:/queue/text\nreceipt:r\n\n" + body + "\x00")
			c.ExpectReceipt("r")
		}

		startMove(t, old.Address(), target, "orders", "--dry-run").expectExit(t, 0, `^orders +(1000|\?) +ok`)
		startMove(t, old.Address(), target, "odrers", old.idleTimeout()).expectExit(t, 1, `^odrers .*(check the name|NOT_FOUND)`)
		startMove(t, old.Address(), target, "orders", "mixed", "text=renamed", old.idleTimeout()).expectExit(t, 1,
			`^orders +1000 +0 +ok`, `^mixed +300 +300 +the rejected`, `mixed: rejected message 2 .*limits.body`, `^Moved 1302 messages`)

		moved := drain(t, target, "/queue/orders")
		expectBodies(t, moved, orders)
		for n, m := range moved {
			if m.Get("correlation-id") != strconv.Itoa(n) || m.Get("note") != note || m.Get("persistent") != "true" {
				t.Fatalf("message %d arrived as %s", n, m)
			}
		}
		expectBodies(t, drain(t, target, "/queue/mixed"), accepted)
		expectBodies(t, drain(t, old.Address(), "/queue/mixed"), rejected)
		expectBodies(t, drain(t, old.Address(), "/queue/orders"), nil)
		if old.name != judges.RabbitMQ { // Without its management API, the command cannot count the messages.
			sendAll(t, old.Address(), numbered("/queue/held", 1, 3))
			c.SendFrame(rig.Subscribe("1", "/queue/held", "ack", "client", "activemq.prefetchSize", "1"))
			c.ExpectFrame("MESSAGE")
			startMove(t, old.Address(), target, "held", old.idleTimeout()).expectExit(t, 1, `^held +2 +0 +1 more left`)
		}
		// RabbitMQ has no text messages.
		if text := drain(t, target, "/queue/renamed"); len(text) != 2 || old.name != judges.RabbitMQ && text[0].Get("content-length") != "" {
			t.Errorf("the text messages arrived as %s", text)
		}
	})
}

// TestMoveBack moves messages from natstomp to a queue that exists with arguments, and to one that does not exist.
func TestMoveBack(t *testing.T) {
	forEachOldBroker(t, func(t *testing.T, old oldBroker) {
		source := testserver.Start(t).TCPAddr
		sendAll(t, old.Address(), []stompclient.Frame{rig.Send("/queue/limited", "0", "x-max-length", "1000")})
		sendAll(t, source, slices.Concat(numbered("/queue/limited", 1, 300), numbered("/queue/new", 1, 300)))
		startMove(t, source, old.Address(), "limited", "new", "--idle-timeout=300ms").expectExit(t, 0, "^Moved 600 messages")
		limited := "/queue/limited"
		if old.name == judges.RabbitMQ {
			limited = "/amq" + limited
		}
		expectBodies(t, drain(t, old.Address(), limited), numbered("", 0, 300))
		expectBodies(t, drain(t, old.Address(), "/queue/new"), numbered("", 1, 300))

		if old.name == judges.RabbitMQ { // It refuses the name of another user, with an ERROR that names no receipt.
			frames := numbered("/queue/signed", 1, 100)
			frames[49] = rig.Send("/queue/signed", "50", "user-id", "someone else")
			sendAll(t, source, frames)
			startMove(t, source, old.Address(), "signed", "--idle-timeout=300ms").expectExit(t, 1, `^signed +99 +1 +the rejected`, "message 50 .*user_id")
			expectBodies(t, drain(t, source, "/queue/signed"), frames[49:50])
		}
	})
}

// TestMoveSurvivesKills kills the command, the new broker and the old broker, each while a backlog is moving.
func TestMoveSurvivesKills(t *testing.T) {
	forEachOldBroker(t, func(t *testing.T, old oldBroker) {
		const queue, perKill = "/queue/orders", 3000
		target := testserver.Start(t, "--listeners-tcp-address", judges.FreeAddress())
		proxy := faultproxy.Start(t, target.TCPAddr)
		follow := func() *move {
			return startMove(t, old.Address(), proxy.Addr(), "--follow", "orders", "/topic/prices.>")
		}
		// waitFor reads the new queue with a browser until it has seen count different messages.
		seen, lastSeq := map[string]bool{}, 0
		waitFor := func(count int) {
			poll.Until(t, func() error {
				c := connectAsGuest(t, target.TCPAddr)
				defer c.Close()
				c.SendFrame(rig.Subscribe("1", queue, "browser", "true", "x-start", fmt.Sprint("seq:", lastSeq+1)))
				for len(seen) < count {
					message := c.ExpectFrame("MESSAGE")
					if message.Get("browser") == "end" {
						return fmt.Errorf("got %d different messages, want %d", len(seen), count)
					}
					seen[string(message.Body)] = true
					lastSeq, _ = strconv.Atoi(message.Get("x-seq"))
				}
				return nil
			})
		}
		sendAll(t, old.Address(), numbered(queue, 0, 0))
		m := follow()
		for round, kill := range []func(){
			func() { _, _ = m.Process.Kill(), m.Wait() },
			func() { oldBroker{natstompServer{target}, ""}.crashAndRestart(t) },
			func() { old.crashAndRestart(t) },
		} {
			waitFor(round*perKill + 1)
			proxy.Pause()
			sendAll(t, old.Address(), numbered(queue, round*perKill+1, (round+1)*perKill))
			proxy.Restore()
			waitFor(round*perKill + 2)
			// The proxy holds back the messages in flight, and then discards them.
			proxy.Pause()
			kill()
			proxy.Disconnect()
			proxy.Restore()
			if round == 0 {
				m = follow()
			}
		}
		waitFor(3*perKill + 1)
		t.Logf("%d duplicates", lastSeq-len(seen))

		subscriber, publisher := connectAsGuest(t, target.TCPAddr), connectAsGuest(t, old.Address())
		subscriber.Subscribe("1", "/topic/prices.é")
		poll.Until(t, func() error { // The topic's connection may still be waiting to reconnect.
			publisher.PublishWithReceipt("/topic/prices.é", "42")
			_, err := subscriber.Expect("MESSAGE", 100*time.Millisecond)
			return err
		})
		_ = m.Process.Signal(syscall.SIGTERM)
		m.expectExit(t, 0, `^orders +\d+ +0 +ok`, `^/topic/prices.> +\d+ +0 +ok`)
	})
}

// TestMoveRate logs how fast 100,000 messages of 1 KiB move, and how fast a plain consumer receives them.
func TestMoveRate(t *testing.T) {
	if !*measuresMoveRate {
		t.Skip("needs the flag -move-rate")
	}
	forEachOldBroker(t, func(t *testing.T, old oldBroker) {
		const count, perTransaction = 100_000, 500
		fill := func(queue string) {
			c := connectAsGuest(t, old.Address())
			for range count / perTransaction {
				c.SendCommand("BEGIN", "transaction", "t")
				for range perTransaction {
					c.Publish(queue, strings.Repeat("x", 1024), "persistent", "true", "transaction", "t")
				}
				c.SendWithReceipt("COMMIT", "transaction", "t")
			}
		}
		fill("/queue/consumed")
		c, start := connectAsGuest(t, old.Address()), time.Now()
		c.SendFrame(rig.Subscribe("1", "/queue/consumed", "ack", "client-individual", "prefetch-count", "1000"))
		for range count {
			c.SendCommand("ACK", "id", c.ExpectFrame("MESSAGE").Get("ack"))
		}
		c.SendWithReceipt("DISCONNECT")
		consumed := time.Since(start)

		fill("/queue/moved")
		binary, err := testserver.Binary()
		if err != nil {
			t.Fatal(err)
		}
		target := testserver.StartBinary(t, binary, t.TempDir(), "--nats-embedded-durability", "fsync").TCPAddr
		start = time.Now()
		startMove(t, old.Address(), target, "moved").expectExit(t, 0, "^Moved 100000 messages")
		moved := time.Since(start)
		t.Logf("a consumer: %.1f s, %.0f/s; the whole command, with counting and 5 s of idle time: %.1f s, %.0f/s",
			consumed.Seconds(), count/consumed.Seconds(), moved.Seconds(), count/moved.Seconds())
	})
}

// TestMoveRetryQueue checks that the command learns of a dead-letter target from RabbitMQ's management API, and
// assumes one without it.
func TestMoveRetryQueue(t *testing.T) {
	if !strings.Contains(*brokersToRecord, judges.RabbitMQ) {
		t.Skip("needs the flag -record rabbitmq")
	}
	management := judges.FreeAddress()
	ip, port, _ := strings.Cut(management, ":")
	old, err := judges.StartRabbitMQ(t.TempDir(), "management.tcp.ip = "+ip, "management.tcp.port = "+port)
	if err != nil {
		t.Fatal(err)
	}
	defer old.Kill()
	environ, commandDir := old.Environ()
	setPolicy := exec.Command(filepath.Join(commandDir, "rabbitmqctl"), "set_policy", "p", "^policy$", `{"dead-letter-exchange":"dlx"}`)
	setPolicy.Env = environ
	if out, err := setPolicy.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	sendAll(t, old.Address(), []stompclient.Frame{
		rig.Send("/queue/retry", "0", "x-dead-letter-exchange", "dlx"),
		rig.Send("/amq/queue/retry", "1", "expiration", "600000"),
		rig.Send("/queue/plain", "0", "expiration", "600000"),
		rig.Send("/queue/policy", "0", "expiration", "600000"),
	})
	target := testserver.Start(t).TCPAddr
	startMove(t, old.Address(), target, "plain").expectExit(t, 1, `^plain +0 +0 .*--management-url`)
	poll.True(t, "the API has statistics of the new queue, which include its policy", func() bool {
		m := startMove(t, old.Address(), target, "policy", "--dry-run", "--management-url", "http://"+management)
		return m.Wait() == nil && m.hasPrinted(`^policy +1 `)
	})
	startMove(t, old.Address(), target, "retry", "policy", "plain", "--management-url", "http://"+management).
		expectExit(t, 1, `^retry +1 +0 .*dead_letter_queue`, `^policy +0 +0 .*dead_letter_queue`, `^plain +1 +0 `)
	expectBodies(t, drain(t, old.Address(), "/amq/queue/retry"), numbered("", 1, 1))
}
