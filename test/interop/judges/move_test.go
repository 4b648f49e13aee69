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

	"github.com/natstomp/natstomp/test/interop/judges"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

// waiting is how many messages are moved.
const waiting = 1000

// TestMove moves the messages of a queue to natstomp by the program and the command of docs/move-messages.md: from another
// natstomp, and with -record from ActiveMQ and RabbitMQ too.
func TestMove(t *testing.T) {
	text, err := os.ReadFile("../../../docs/move-messages.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?s)```(?:python move.py|sh)\n(.*?)\n```").FindAllStringSubmatch(string(text), -1)
	if len(blocks) != 2 {
		t.Fatalf("the page has %d blocks, not a program and a command", len(blocks))
	}
	from := map[string]bool{judges.Natstomp: true}
	for name := range strings.SplitSeq(*record, ",") {
		from[name] = name != ""
	}
	targetPool := testserver.NewPool[stoppableServer](t)
	for name, wanted := range from {
		if !wanted {
			continue
		}
		t.Run(name, func(t *testing.T) {
			sourcePool := testserver.NewPool[stoppableServer](t)
			old := serverFor(t, sourcePool, name, &judges.Session{}).Address()
			target := serverFor(t, targetPool, judges.Natstomp, &judges.Session{}).Address()
			queue := "/queue/move-from-" + name
			fill(t, old, queue)

			dir := t.TempDir()
			if err := os.WriteFile(filepath.Join(dir, "move.py"), []byte(blocks[0][1]), 0o600); err != nil {
				t.Fatal(err)
			}
			command := strings.NewReplacer("old.example:61613", old, "new.example:61613", target, "/queue/orders", queue).Replace(blocks[1][1])
			ctx, cancel := context.WithTimeout(t.Context(), 2*poll.Timeout)
			defer cancel()
			cmd := exec.CommandContext(ctx, "sh", "-ec", command)
			cmd.Dir, cmd.Env = dir, append(os.Environ(), "PATH=/usr/bin:"+os.Getenv("PATH")) // Debian's Python has stomp.py.
			out, err := cmd.CombinedOutput()
			if want := fmt.Sprintf("%d messages moved\n", waiting); err != nil || string(out) != want {
				t.Fatalf("%v, it printed %q, want %q", err, out, want)
			}
			wantMoved(t, target, queue)
			wantEmpty(t, old, queue)
		})
	}
}

func dial(t *testing.T, address string) *stompclient.Conn {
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

// body of the nth message: with octets that are no text.
func body(n int) []byte { return fmt.Appendf(nil, "%d\x00\xff\n", n) }

// note is a header value that is escaped on its way.
const note = "a:b\\c\nd"

func fill(t *testing.T, address, queue string) {
	t.Helper()
	c := dial(t, address)
	for n := range waiting {
		f := stompclient.New("SEND", "destination", queue, "persistent", "true", "correlation-id", fmt.Sprint(n), "note", note)
		if n == waiting-1 {
			f.Headers = append(f.Headers, stompclient.Header{Name: "receipt", Value: "all"})
		}
		if err := c.Send(f.WithBody(body(n))); err != nil {
			t.Fatal(err)
		}
	}
	if _, err := c.Expect("RECEIPT", poll.Timeout); err != nil {
		t.Fatal(err)
	}
}

// wantMoved reads what is in the queue, which must be what fill has sent, in its order.
func wantMoved(t *testing.T, address, queue string) {
	t.Helper()
	c := dial(t, address)
	if err := c.Send(stompclient.New("SUBSCRIBE", "id", "1", "destination", queue)); err != nil {
		t.Fatal(err)
	}
	for n := range waiting {
		m, err := c.Expect("MESSAGE", poll.Timeout)
		if err != nil {
			t.Fatal(err)
		}
		if string(m.Body) != string(body(n)) || m.Get("correlation-id") != fmt.Sprint(n) || m.Get("note") != note {
			t.Fatalf("message %d came as %s", n, m)
		}
	}
}

// wantEmpty sends one more message to the queue, which must be the only one.
func wantEmpty(t *testing.T, address, queue string) {
	t.Helper()
	c := dial(t, address)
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
