package interop_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

// refusedThereToo are rows that say same, because the other broker refuses as well.
var refusedThereToo = map[string]bool{"SUBSCRIBE /command/svc": true, "SEND /topic//a": true, "SEND /topic/stomp/a": true}

// migrationRow is a frame in a table of the pages, and what they say of it.
var migrationRow = regexp.MustCompile("(?m)^\\| `(SEND|SUBSCRIBE) ([^`]+)`(?: with `([^:`]+):([^`]*)`)? \\| ([a-z]+) \\| ")

// TestMigrationDocs tries each destination and header that the pages about other brokers list, and runs their commands.
func TestMigrationDocs(t *testing.T) {
	t.Parallel()
	for _, broker := range []string{"rabbitmq", "activemq", "kubemq"} {
		t.Run(broker, func(t *testing.T) {
			text, err := os.ReadFile("../../docs/migrate-" + broker + ".md")
			if err != nil {
				t.Fatal(err)
			}
			var args []string
			if stored := regexp.MustCompile(`stored_topics: \[(.*)\]`).FindStringSubmatch(string(text)); stored != nil {
				args = []string{"--destinations-stored-topics", strings.ReplaceAll(stored[1], " ", "")}
			}
			srv := testserver.Start(t, args...)
			rows := migrationRow.FindAllStringSubmatch(string(text), -1)
			if n := strings.Count(string(text), "\n| `SE") + strings.Count(string(text), "\n| `SU"); n != len(rows) || n < 10 {
				t.Fatalf("%d of %d rows are understood", len(rows), n)
			}
			runCommands(t, srv, string(text)) // Before the rows leave something in its queue.
			for _, row := range rows {
				f := stompclient.New(row[1], "id", "1", "destination", row[2], "receipt", "r")
				if row[3] != "" {
					f.Headers = append(f.Headers, stompclient.Header{Name: row[3], Value: row[4]})
				}
				t.Run(row[1]+" "+row[2]+" "+row[3], func(t *testing.T) {
					if here := row[5]; here != "same" && here != "differs" && here != "refused" {
						t.Fatalf("the page says %q", here)
					}
					wantRow(t, srv, f, row[5] != "refused" && !refusedThereToo[row[1]+" "+row[2]])
				})
			}
		})
	}
}

// wantRow sends a frame and wants it accepted or refused.
func wantRow(t *testing.T, srv *testserver.Server, f stompclient.Frame, accepted bool) {
	t.Helper()
	c, err := stompclient.Dial(srv.TCPAddr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if _, err := c.Connect("1.2"); err != nil {
		t.Fatal(err)
	}
	if destination := f.Get("destination"); strings.HasPrefix(destination, "/command/") || strings.HasPrefix(destination, "/query/") {
		answer(t, c, stompclient.New("SUBSCRIBE", "id", "r", "destination", "/reply/r", "receipt", "s"))
		f.Headers = append(f.Headers, stompclient.Header{Name: "reply-to", Value: "/reply/r"})
	}
	got := answer(t, c, f)
	if (got.Command == "RECEIPT") != accepted {
		t.Errorf("got %s, which the page does not say", got)
	}
}

// runCommands runs the block of shell commands of a page.
func runCommands(t *testing.T, srv *testserver.Server, page string) {
	t.Helper()
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)\n```").FindAllStringSubmatch(page, -1)
	if len(blocks) != 1 {
		t.Fatalf("the page has %d blocks of commands", len(blocks))
	}
	program, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-ec", blocks[0][1])
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(program)+":"+os.Getenv("PATH"), "KUBEMQ_STOMP_URL=tcp://"+srv.TCPAddr)
	out, err := cmd.Output()
	if err != nil || string(out) != "two teas\n" {
		t.Errorf("the commands printed %q: %v", out, err)
	}
}
