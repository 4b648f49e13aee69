package interop_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// migrationRowPattern matches a table row in a migration guide. It captures the command, the destination, an optional
// header name and value, and the documented outcome.
var migrationRowPattern = regexp.MustCompile("(?m)^\\| `(SEND|SUBSCRIBE) ([^`]+)`(?: with `([^:`]+):([^`]*)`)? \\| ([a-z]+) \\| ")

// TestMigrationDocs checks that each destination and header in the migration guides is accepted or rejected as
// documented, and that the guides' shell commands work. The guides for ActiveMQ and RabbitMQ must name their profile
// before the first section, and are tested with that profile.
func TestMigrationDocs(t *testing.T) {
	t.Parallel()
	for _, broker := range []string{"rabbitmq", "activemq", "kubemq"} {
		t.Run(broker, func(t *testing.T) {
			text, err := os.ReadFile("../../docs/migrate/" + broker + ".md")
			if err != nil {
				t.Fatal(err)
			}
			var args []string
			if broker != "kubemq" {
				if introduction, _, _ := strings.Cut(string(text), "\n## "); !strings.Contains(introduction, "\nprofile: "+broker+"\n") {
					t.Errorf("the page does not open with the profile %s", broker)
				}
				args = []string{"--profile", broker}
			}
			if storedTopics := regexp.MustCompile(`stored_topics: \[(.*)\]`).FindStringSubmatch(string(text)); storedTopics != nil {
				args = append(args, "--destinations-stored-topics", strings.ReplaceAll(storedTopics[1], " ", ""))
			}
			srv := testserver.Start(t, args...)
			rows := migrationRowPattern.FindAllStringSubmatch(string(text), -1)
			if n := strings.Count(string(text), "\n| `SE") + strings.Count(string(text), "\n| `SU"); n != len(rows) || n < 10 {
				t.Fatalf("parsed %d of %d rows", len(rows), n)
			}
			// Package migration runs the commands of the other guides. These need an empty queue, so run them before
			// the loop below sends messages.
			if broker == "kubemq" {
				runGuideCommands(t, srv, string(text))
			}
			for _, row := range rows {
				f := stompclient.New(row[1], "id", "1", "destination", row[2], "receipt", "r")
				if row[3] != "" {
					f.Headers = append(f.Headers, stompclient.Header{Name: row[3], Value: row[4]})
				}
				t.Run(row[1]+" "+row[2]+" "+row[3], func(t *testing.T) {
					if outcome := row[5]; outcome != "same" && outcome != "different" && outcome != "rejected" {
						t.Fatalf("the page says %q", outcome)
					}
					checkFrameOutcome(t, srv, f, row[5] != "rejected")
				})
			}
		})
	}
}

// checkFrameOutcome sends a frame on a new connection and checks whether the server accepts it.
func checkFrameOutcome(t *testing.T, srv *testserver.Server, f stompclient.Frame, wantAccepted bool) {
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
		roundTrip(t, c, stompclient.New("SUBSCRIBE", "id", "r", "destination", "/reply/r", "receipt", "s"))
		f.Headers = append(f.Headers, stompclient.Header{Name: "reply-to", Value: "/reply/r"})
	}
	got := roundTrip(t, c, f)
	if (got.Command == "RECEIPT") != wantAccepted {
		t.Errorf("got %s, which contradicts the guide", got)
	}
}

// runGuideCommands runs the only shell code block of a migration guide and checks its output.
func runGuideCommands(t *testing.T, srv *testserver.Server, page string) {
	t.Helper()
	blocks := regexp.MustCompile("(?s)```sh\n(.*?)\n *```").FindAllStringSubmatch(page, -1)
	if len(blocks) != 1 {
		t.Fatalf("the page has %d blocks of commands", len(blocks))
	}
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), poll.Timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, "sh", "-ec", blocks[0][1])
	cmd.Env = append(os.Environ(), "PATH="+filepath.Dir(binary)+":"+os.Getenv("PATH"), "KUBEMQ_STOMP_URL=tcp://"+srv.TCPAddr)
	out, err := cmd.Output()
	if err != nil || string(out) != "two teas\n" {
		t.Errorf("the commands printed %q: %v", out, err)
	}
}
