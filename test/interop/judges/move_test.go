package judges_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/interop/judges"
)

// movedMessageCount is the number of messages in the source queue.
const movedMessageCount = 1000

// TestMoveMessages checks that the script and the command in docs/migrate/move-messages.md move a queue's messages to
// natstomp. It moves messages from a second natstomp server. If the test flag -record is set, it also moves messages
// from ActiveMQ and RabbitMQ.
func TestMoveMessages(t *testing.T) {
	text, err := os.ReadFile("../../../docs/migrate/move-messages.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?s)```(?:python move.py|sh)\n(.*?)\n```").FindAllStringSubmatch(string(text), -1)
	if len(blocks) != 2 {
		t.Fatalf("the page has %d code blocks, want a script and a command", len(blocks))
	}
	sourceBrokers := map[string]bool{judges.Natstomp: true}
	for name := range strings.SplitSeq(*brokersToRecord, ",") {
		sourceBrokers[name] = name != ""
	}
	targetPool := testserver.NewPool[stoppableServer](t)
	for name, enabled := range sourceBrokers {
		if !enabled {
			continue
		}
		t.Run(name, func(t *testing.T) {
			sourcePool := testserver.NewPool[stoppableServer](t)
			sourceAddr := serverFor(t, sourcePool, name, &judges.ScriptedSession{}).Address()
			targetAddr := serverFor(t, targetPool, judges.Natstomp, &judges.ScriptedSession{}).Address()
			queue := "/queue/move-from-" + name
			fillQueue(t, sourceAddr, queue)

			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, "move.py"), []byte(blocks[0][1]), 0o600); err != nil {
				t.Fatal(err)
			}
			command := strings.NewReplacer("old.example:61613", sourceAddr, "new.example:61613", targetAddr, "/queue/orders", queue).Replace(blocks[1][1])
			ctx, cancel := context.WithTimeout(t.Context(), 2*poll.Timeout)
			defer cancel()
			cmd := exec.CommandContext(ctx, "sh", "-ec", command)
			cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH=/usr/bin:"+os.Getenv("PATH")) // Debian's Python has stomp.py.
			out, err := cmd.CombinedOutput()
			if want := fmt.Sprintf("%d messages moved\n", movedMessageCount); err != nil || string(out) != want {
				t.Fatalf("%v, it printed %q, want %q", err, out, want)
			}
			expectMovedMessages(t, targetAddr, queue)
			expectEmptyQueue(t, sourceAddr, queue)
		})
	}
}

func connectAsGuest(t *testing.T, address string) *stompclient.Conn {
	t.Helper()
	c, err := stompclient.Dial(address)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	if _, err := c.Connect("1.2", "host", "/", "login", "guest", "passcode", "guest"); err != nil {
		t.Fatal(err)
	}
	return c
}

// messageBody returns the body of the nth message. It contains bytes that are not valid text.
func messageBody(n int) []byte { return fmt.Appendf(nil, "%d\x00\xff\n", n) }

// noteHeaderValue is a header value that needs escaping.
const noteHeaderValue = "a:b\\c\nd"

func fillQueue(t *testing.T, address, queue string) {
	t.Helper()
	c := connectAsGuest(t, address)
	for n := range movedMessageCount {
		f := stompclient.New("SEND", "destination", queue, "persistent", "true", "correlation-id", fmt.Sprint(n), "note", noteHeaderValue)
		if n == movedMessageCount-1 {
			f.Headers = append(f.Headers, stompclient.Header{Name: "receipt", Value: "all"})
		}
		if err := c.Send(f.WithBody(messageBody(n))); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.Expect("RECEIPT", poll.Timeout); err != nil {
		t.Fatal(err)
	}
}

// expectMovedMessages checks that the queue holds the messages from fillQueue, in order.
func expectMovedMessages(t *testing.T, address, queue string) {
	t.Helper()
	c := connectAsGuest(t, address)
	if err := c.Send(stompclient.New("SUBSCRIBE", "id", "1", "destination", queue)); err != nil {
		t.Fatal(err)
	}
	for n := range movedMessageCount {
		m, err := c.Expect("MESSAGE", poll.Timeout)
		if err != nil {
			t.Fatal(err)
		}
		if string(m.Body) != string(messageBody(n)) || m.Get("correlation-id") != fmt.Sprint(n) || m.Get("note") != noteHeaderValue {
			t.Fatalf("message %d arrived as %s", n, m)
		}
	}
}

// expectEmptyQueue checks that the queue is empty, by sending a message and expecting it as the first delivery.
func expectEmptyQueue(t *testing.T, address, queue string) {
	t.Helper()
	c := connectAsGuest(t, address)
	for _, f := range []stompclient.Frame{
		stompclient.New("SEND", "destination", queue).WithBody([]byte("last")),
		stompclient.New("SUBSCRIBE", "id", "1", "destination", queue),
	} {
		if err := c.Send(f); err != nil {
			t.Fatal(err)
		}
	}
	if m, err := c.Expect("MESSAGE", poll.Timeout); err != nil || string(m.Body) != "last" {
		t.Errorf("the old queue has %s, %v", m, err)
	}
}
