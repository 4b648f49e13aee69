package security_test

import (
	"bufio"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// randomSessionSteps is the number of steps after which a session ends, unless the server closes it earlier.
const randomSessionSteps = 12

// randomClientStats shows how far the random input gets.
type randomClientStats struct {
	operations, refusals, messages, stompReplies, gatewayReplies atomic.Int64
}

func (s *randomClientStats) String() string {
	return fmt.Sprintf("%d operations, %d refusals, %d messages, %d STOMP replies and %d gateway replies",
		s.operations.Load(), s.refusals.Load(), s.messages.Load(), s.stompReplies.Load(), s.gatewayReplies.Load())
}

// runRandomSession logs eve in. She subscribes to a destination, sends to it, and responds to the messages that she
// receives. Errors are ignored, because the server may refuse or disconnect her at any time.
func runRandomSession(input randomInput, node *testserver.Server, stats *randomClientStats) {
	if input.isOneIn(2) {
		if conn, err := stompclient.Dial(node.TCPAddr); err == nil {
			defer conn.Close()
			(&randomSTOMPClient{randomInput: input, conn: conn, stats: stats}).run()
		}
	} else if conn, err := net.Dial("tcp", node.GatewayAddr); err == nil {
		defer conn.Close()
		(&randomGatewayClient{randomInput: input, conn: conn, reader: bufio.NewReader(conn), stats: stats}).run()
	}
}

type randomSTOMPClient struct {
	randomInput
	conn     *stompclient.Conn
	stats    *randomClientStats
	received []stompclient.Frame
	err      error // ends the session
}

func (c *randomSTOMPClient) run() {
	_, c.err = c.conn.Connect(c.pick("1.0", "1.1", "1.2", "1.2"), "login", "eve", "passcode", bystanderPassword,
		"client-id", c.pick("eve", "device", c.text()))
	target, source := c.destinations()
	subscribe := rig.Subscribe(c.alter("s"), source, append(c.subscribeHeaders(), "ack", c.pick("auto", "auto", "client-individual"))...)
	c.send(rig.Subscribe("r", "/reply/r"))
	c.send(subscribe)
	replyTo := c.pick("/reply/r", "/temp-queue/"+c.channel())
	for step := 0; step < randomSessionSteps && c.err == nil; step++ {
		f := rig.Send(target, c.body(), append(c.headers(), c.pick("reply-to", "reply-to", "reply-to", "other"), replyTo)...)
		if len(c.received) > 0 {
			m := c.received[0]
			c.received = c.received[1:]
			if address := m.Get("reply-to"); address != "" && c.isOneIn(4) {
				f = rig.Send(c.pick(target, address), c.body(), "reply-to", c.alter(address))
			} else if address != "" {
				f = rig.Send(c.alter(address), c.body(), c.headers()...)
				c.stats.stompReplies.Add(1)
			}
			if id := m.Get("ack"); id != "" {
				c.send(stompclient.New(c.pick("ACK", "NACK"), append(c.headers(), "id", c.alter(id), "requeue", "false")...))
			}
		}
		if c.isOneIn(10) {
			c.commit(f)
		} else {
			c.send(f)
		}
	}
	subscribe.Command = "UNSUBSCRIBE" // This also deletes a durable subscription.
	c.send(subscribe)
}

// commit sends f and a message for another destination in one transaction.
func (c *randomSTOMPClient) commit(f stompclient.Frame) {
	name := c.alter("t")
	target, _ := c.destinations()
	f.Headers = append(f.Headers, stompclient.Header{Name: "transaction", Value: name})
	c.send(stompclient.New("BEGIN", "transaction", name), f, rig.Send(target, c.body(), "transaction", name),
		stompclient.New("COMMIT", "transaction", name, "x-dedup-id", c.pick("", c.text())))
}

// send sends frames, and reads until the server has handled them. A damaged frame may lose its receipt header, so an
// empty transaction asks for the receipt.
func (c *randomSTOMPClient) send(frames ...stompclient.Frame) {
	if c.err != nil {
		return
	}
	c.stats.operations.Add(int64(len(frames)))
	var data []byte
	for _, f := range append(frames, stompclient.New("BEGIN", "transaction", "end"), stompclient.New("ABORT", "transaction", "end", "receipt", "end")) {
		data = append(data, f.Encode(c.conn.Version())...)
	}
	c.err = c.conn.Write(data)
	for f := (stompclient.Frame{}); c.err == nil && f.Get("receipt-id") != "end"; {
		switch f, c.err = c.conn.Read(poll.Timeout); f.Command {
		case "ERROR":
			c.stats.refusals.Add(1)
		case "MESSAGE":
			c.stats.messages.Add(1)
			c.received = append(c.received, f)
		}
	}
}

// randomGatewayClient writes the NATS protocol itself, because nats.go would refuse much of the input.
type randomGatewayClient struct {
	randomInput
	conn          net.Conn
	reader        *bufio.Reader
	stats         *randomClientStats
	replySubjects []string // of the received messages, including their ack subjects
	err           error    // ends the session
}

func (c *randomGatewayClient) run() {
	c.send(fmt.Sprintf(`CONNECT {"user":"eve","pass":%q,"name":%q,"verbose":false,"headers":true,"no_responders":true}`,
		bystanderPassword, c.pick("eve", "device", c.text())))
	subject, options := c.subject(), url.Values{}
	for pairs := c.subscribeHeaders(); len(pairs) > 0; pairs = pairs[2:] {
		options.Set(pairs[0], pairs[1])
	}
	c.send("SUB _INBOX.> r")
	c.send(fmt.Sprintf("SUB %s %s %s", subject, c.pick("", "", "", options.Encode(), c.text()), c.alter("s")))
	for step := 0; step < randomSessionSteps && c.err == nil; step++ {
		reply := c.pick("", "_INBOX.a", "_INBOX.a", "_INBOX."+strings.Repeat("a", c.sizeAround([]int{249})), c.subject())
		if len(c.replySubjects) == 0 {
			c.publish(subject, reply)
			continue
		}
		address := c.alter(c.replySubjects[0])
		if c.replySubjects = c.replySubjects[1:]; c.isOneIn(4) {
			c.publish(subject, address)
		} else {
			c.publish(address, c.pick("", "", reply))
			c.stats.gatewayReplies.Add(1)
		}
	}
	c.send("UNSUB s " + c.pick("", c.number()))
}

func (c *randomGatewayClient) publish(subject, reply string) {
	body, pairs := c.body(), c.headers()
	if len(pairs) == 0 {
		c.send(fmt.Sprintf("PUB %s %s %d\r\n%s", subject, reply, len(body), body))
		return
	}
	header := []byte("NATS/1.0" + c.pick("", "", "", " 503", " 409 "+c.text()) + "\r\n")
	for ; len(pairs) > 0; pairs = pairs[2:] {
		header = fmt.Appendf(header, "%s: %s\r\n", pairs[0], pairs[1])
	}
	header = append(header, "\r\n"...)
	c.send(fmt.Sprintf("HPUB %s %s %d %d\r\n%s%s", subject, reply, len(header), len(header)+len(body), header, body))
}

// send sends an operation, and reads until the server has handled it.
func (c *randomGatewayClient) send(operation string) {
	if c.err != nil {
		return
	}
	c.stats.operations.Add(1)
	c.conn.SetDeadline(time.Now().Add(poll.Timeout))
	_, c.err = c.conn.Write([]byte(operation + "\r\nPING\r\n"))
	for line := ""; c.err == nil && line != "PONG\r\n"; {
		if line, c.err = c.reader.ReadString('\n'); c.err != nil {
			return
		}
		switch fields := strings.Split(strings.TrimSpace(line), " "); fields[0] {
		case "-ERR":
			c.stats.refusals.Add(1)
		case "MSG", "HMSG":
			c.stats.messages.Add(1)
			if fields[0] == "MSG" && len(fields) == 5 || len(fields) == 6 {
				c.replySubjects = append(c.replySubjects, fields[3])
			}
			size, _ := strconv.Atoi(fields[len(fields)-1])
			_, c.err = c.reader.Discard(size + len("\r\n"))
		}
	}
}
