package interop_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

const headersDocPath = "../../docs/reference/headers.md"

// A headerTableRow is one row of a table in docs/reference/headers.md. It holds a header's name and value, and
// the documented effect of the header:
//   - "supported": the server interprets the header.
//   - "forwarded": the server forwards the header to receivers unchanged.
//   - "ignored": the server accepts the header and ignores it.
//   - "rejected": the server responds with an ERROR.
type headerTableRow struct{ name, value, effect string }

// parseHeaderRows returns the table rows in the section with the given heading.
func parseHeaderRows(t *testing.T, page, heading string) []headerTableRow {
	t.Helper()
	_, textAfterHeading, ok := strings.Cut(page, "\n### "+heading+"\n")
	if !ok {
		t.Fatalf("the page has no section %q", heading)
	}
	section, _, _ := strings.Cut(textAfterHeading, "\n#")
	var rows []headerTableRow
	for _, m := range regexp.MustCompile("(?m)^\\| `([^:`]+):([^`]+)` \\| ([a-z]+) \\| ").FindAllStringSubmatch(section, -1) {
		rows = append(rows, headerTableRow{m[1], m[2], m[3]})
	}
	if n := strings.Count(section, "\n| `"); n != len(rows) || n < 3 {
		t.Fatalf("%s: parsed %d of %d rows", heading, len(rows), n)
	}
	return rows
}

// TestHeadersDoc sends each header listed in docs/reference/headers.md and checks that the server behaves as
// documented.
func TestHeadersDoc(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile(headersDocPath)
	if err != nil {
		t.Fatal(err)
	}
	srv := testserver.Start(t)
	checkSection := func(heading string, run func(t *testing.T, c *stompclient.Conn, row headerTableRow, destination string) stompclient.Frame) {
		for i, row := range parseHeaderRows(t, string(text), heading) {
			t.Run(heading+"/"+row.name+":"+row.value, func(t *testing.T) {
				c, err := stompclient.Dial(srv.TCPAddr)
				if err != nil {
					t.Fatal(err)
				}
				defer c.Close()
				if _, err := c.Connect("1.2"); err != nil {
					t.Fatal(err)
				}
				_, messagingPattern, _ := strings.Cut(heading, "/")
				got := run(t, c, row, fmt.Sprintf("/%s/headers-doc/%d-%d", messagingPattern, len(heading), i))
				switch {
				case row.effect == "rejected" && (got.Command != "ERROR" || !strings.Contains(got.Get("message"), row.name)):
					t.Errorf("got %s, want an ERROR that names %s", got, row.name)
				case row.effect != "rejected" && got.Command != "RECEIPT":
					t.Errorf("got %s, want a RECEIPT", got)
				case row.effect != "rejected" && row.effect != "supported" && row.effect != "forwarded" && row.effect != "ignored":
					t.Errorf("the page says %q", row.effect)
				}
			})
		}
	}
	checkSection("SEND to /topic", sendWithHeader)
	checkSection("SEND to /topic-store", sendWithHeader)
	checkSection("SEND to /queue", sendWithHeader)
	checkSection("SEND to /query", sendWithHeader)
	checkSection("SUBSCRIBE to /topic", subscribeWithHeader)
	checkSection("SUBSCRIBE to /topic-store", subscribeWithHeader)
	checkSection("SUBSCRIBE to /queue", subscribeWithHeader)
	checkSection("NACK on /queue", nackWithHeader)
}

// roundTrip sends a frame and returns the RECEIPT or ERROR response, skipping any MESSAGE frames.
func roundTrip(t *testing.T, c *stompclient.Conn, f stompclient.Frame) stompclient.Frame {
	t.Helper()
	if err := c.Send(f); err != nil {
		t.Fatal(err)
	}
	for {
		got, err := c.Read(poll.Timeout)
		if err != nil {
			t.Fatal(err)
		}
		if got.Command != "MESSAGE" {
			return got
		}
	}
}

// sendWithHeader sends a message with the row's header and returns the response. If the header is documented as
// forwarded, it also checks that a subscriber receives the header.
func sendWithHeader(t *testing.T, c *stompclient.Conn, row headerTableRow, destination string) stompclient.Frame {
	t.Helper()
	f := stompclient.New("SEND", "destination", destination, "receipt", "r", row.name, row.value)
	if strings.HasPrefix(destination, "/query/") {
		roundTrip(t, c, stompclient.New("SUBSCRIBE", "id", "r", "destination", "/reply/r", "receipt", "s"))
		if row.name != "reply-to" {
			f.Headers = append(f.Headers, stompclient.Header{Name: "reply-to", Value: "/reply/r"})
		}
	} else if row.effect == "forwarded" {
		roundTrip(t, c, stompclient.New("SUBSCRIBE", "id", "1", "destination", destination, "receipt", "s"))
	}
	if err := c.Send(f); err != nil {
		t.Fatal(err)
	}
	var receipt, message stompclient.Frame
	for receipt.Command == "" || row.effect == "forwarded" && message.Command == "" {
		got, err := c.Read(poll.Timeout)
		switch {
		case err != nil:
			t.Fatal(err)
		case got.Command == "MESSAGE":
			message = got
		default:
			receipt = got
		}
	}
	if row.effect == "forwarded" && message.Get(row.name) != row.value {
		t.Errorf("the header is missing or changed in %s", message)
	}
	return receipt
}

// subscribeWithHeader subscribes with the row's header and returns the response.
func subscribeWithHeader(t *testing.T, c *stompclient.Conn, row headerTableRow, destination string) stompclient.Frame {
	t.Helper()
	return roundTrip(t, c, stompclient.New("SUBSCRIBE", "id", "1", "destination", destination, "receipt", "r", row.name, row.value))
}

// nackWithHeader receives a message from a queue, nacks it with the row's header and returns the response.
func nackWithHeader(t *testing.T, c *stompclient.Conn, row headerTableRow, _ string) stompclient.Frame {
	t.Helper()
	queue := "/queue/headers-doc/nack-" + row.value
	roundTrip(t, c, stompclient.New("SUBSCRIBE", "id", "1", "destination", queue, "ack", "client", "receipt", "s"))
	if err := c.Send(stompclient.New("SEND", "destination", queue)); err != nil {
		t.Fatal(err)
	}
	m, err := c.Read(poll.Timeout)
	if err != nil {
		t.Fatal(err)
	}
	return roundTrip(t, c, stompclient.New("NACK", "id", m.Get("ack"), "receipt", "r", row.name, row.value))
}
