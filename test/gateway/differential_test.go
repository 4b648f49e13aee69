package gateway_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestDifferential sends the same random operations to the gateway and to nats-server. After each step, it waits until
// both are idle, and compares what each subscription has received. It avoids the differences that
// docs/reference/nats-gateway.md lists.
func TestDifferential(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		gateway := start(t, nil).ListenerAddr("nats")
		reference := natstest.Address(natstest.Start(t, &server.Options{Host: "127.0.0.1", Port: -1}))
		seedCount, seen := uint64(15), map[string]int{}
		if tier.IsLong() {
			seedCount = 300
		}
		for seed := range seedCount {
			got, want := runScript(t, gateway, seed), runScript(t, reference, seed)
			for i := range want {
				if !reflect.DeepEqual(got[i], want[i]) {
					t.Fatalf("seed %d, step %d:\ngateway     %.150q\nnats-server %.150q\nafter %.150q", seed, i, got[i], want[i], want[:i])
				}
				for _, feature := range []string{"group ", "Status:[503]", "[x y]", `"reply"`, "+OK"} {
					seen[feature] += strings.Count(fmt.Sprint(want[i].output), feature)
				}
			}
		}
		for feature, count := range seen {
			if count == 0 {
				t.Errorf("no client has received %s", feature)
			}
		}
	})
}

// step is the input of one client, and the resulting output by receiver.
type step struct {
	input  string
	output map[string][]string
}

// script generates operations. The first two clients may join queue groups. The third has no_echo and makes no
// requests, and the fourth does not support headers.
type script struct {
	*rand.Rand
	clients     []*rawClient
	lastID      int
	idsByClient [4][]string
	groupByID   map[string]string
}

func runScript(t *testing.T, address string, seed uint64) (steps []step) {
	s := script{Rand: rand.New(rand.NewPCG(seed, 0)), groupByID: map[string]string{}}
	for i := range s.idsByClient {
		c := dialRaw(t, address)
		c.send(fmt.Sprintf(`CONNECT {"protocol":1,"verbose":%t,"echo":%t,"headers":%t,"no_responders":%t}`+"\r\nSUB _INBOX.%d.* inbox\r\n",
			i >= 2 && s.IntN(2) == 0, i != 2, i != 3, i == 0, i))
		s.clients = append(s.clients, c)
	}
	for range 80 {
		i := s.IntN(len(s.clients))
		input, output := s.nextInput(i), map[string][]string{}
		s.clients[i].send(input)
		for range 2 { // The second round collects the replies.
			bubble.Settle()
			replies := make([]string, len(s.clients))
			for i := range s.clients {
				replies[i] = s.collect(i, output)
			}
			for i, c := range s.clients {
				c.send(replies[i])
			}
		}
		for receiver := range output {
			if strings.HasPrefix(receiver, "group ") {
				slices.Sort(output[receiver])
			}
		}
		steps = append(steps, step{fmt.Sprint(i, ": ", input), output})
	}
	for _, c := range s.clients {
		check(t, c.Close())
	}
	bubble.Settle()
	return steps
}

func (s *script) pick(values ...string) string { return values[s.IntN(len(values))] }

// subject returns a subject of up to three tokens. No result matches an inbox.
func (s *script) subject(hasWildcards bool) string {
	tokens := []string{s.pick("a", "a", "Ä:1"), s.pick("b", "b", "c%20d"), s.pick("b", `_\$`)}[:1+s.IntN(3)]
	for i := range tokens {
		if hasWildcards && s.IntN(4) == 0 && (i > 0 || len(tokens) < 3) {
			tokens[i] = "*"
		}
	}
	if hasWildcards && len(tokens) > 1 && tokens[0] != "*" && s.IntN(3) == 0 {
		tokens[len(tokens)-1] = ">"
	}
	return strings.Join(tokens, ".")
}

func (s *script) nextInput(client int) (input string) {
	switch n := s.IntN(10); {
	case n < 3:
		s.lastID++
		id, group := strconv.Itoa(s.lastID), ""
		if client < 2 {
			group = s.pick("", "g", "env=prod")
		}
		s.idsByClient[client], s.groupByID[id] = append(s.idsByClient[client], id), group
		return s.pick("SUB ", "sub\t") + s.subject(true) + " " + group + " " + id + "\r\n" + s.publish(client, "")
	case n < 5:
		id, limit := s.pick(append(s.idsByClient[client], "unknown")...), ""
		if s.groupByID[id] == "" { // The share of each member is random.
			limit = s.pick("", " 1", " 3", " 10")
		}
		if limit == "" {
			input = s.publish(client, "")
		}
		return input + "UNSUB " + id + limit + "\r\n" + s.publish(client, "")
	case n < 7 && client != 2:
		return s.publish(client, fmt.Sprintf("_INBOX.%d.%d", client, s.Int()))
	}
	for range 1 + s.IntN(5) {
		input += s.publish(client, "")
	}
	return input
}

func (s *script) publish(client int, reply string) string {
	body := s.pick("", strconv.Itoa(s.Int()), strconv.Itoa(s.Int()), "\x00\r\nPING\r\n\xff", strings.Repeat("x", s.IntN(20_000)))
	if client == 3 || s.IntN(2) == 0 {
		return fmt.Sprintf("PUB %s %s %d\r\n%s\r\n", s.subject(false), reply, len(body), body)
	}
	header := s.pick("NATS/1.0", "NATS/1.0", "NATS/1.0 404 Not Found") + "\r\n" + s.pick("A: x\r\nA: y\r\n", "a: b:c\\n\r\nA:\r\n") +
		s.pick("", "Nats-Msg-Id: 7\r\n", "timestamp: é\r\n", "Content-Length: 1\r\n") + "\r\n"
	return fmt.Sprintf("HPUB %s %s %d %d\r\n%s%s\r\n", s.subject(false), reply, len(header), len(header)+len(body), header, body)
}

// collect adds the pending output of a client to output, and returns its replies to the requests among that.
func (s *script) collect(client int, output map[string][]string) (replies string) {
	c := s.clients[client]
	c.send("PING\r\n")
	for {
		line, receiver := c.readLine(), strconv.Itoa(client)
		fields := strings.Fields(line)
		switch fields[0] {
		case "PONG":
			return replies
		case "PING", "INFO":
			continue
		case "MSG", "HMSG":
			header, body, reply := c.readMessage(fields)
			if receiver += " " + fields[2]; s.groupByID[fields[2]] != "" {
				receiver = "group " + s.groupByID[fields[2]]
			}
			if reply != "" {
				replies += "PUB " + reply + " 5\r\nreply\r\n"
			}
			line = fmt.Sprintf("%s %t %v %q", fields[1], reply != "", header, body)
		}
		output[receiver] = append(output[receiver], line)
	}
}

// readMessage reads the rest of the MSG or HMSG whose first line has the given fields.
func (c *rawClient) readMessage(fields []string) (header nats.Header, body []byte, reply string) {
	popSize := func() int {
		size, err := strconv.Atoi(fields[len(fields)-1])
		check(c.t, err)
		fields = fields[:len(fields)-1]
		return size
	}
	body = make([]byte, popSize())
	_, err := io.ReadFull(c.reader, body)
	check(c.t, err)
	c.expect("")
	if fields[0] == "HMSG" {
		size := popSize()
		header, err = nats.DecodeHeadersMsg(body[:size])
		check(c.t, err)
		body = body[size:]
		header.Del("Nats-Subject") // Only nats-server adds this to "no responders".
	}
	return header, body, strings.Join(fields[3:], "")
}
