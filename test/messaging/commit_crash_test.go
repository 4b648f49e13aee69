package messaging_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// roundMessageCount messages with largeBody fill a little more than one of JetStream's files.
const roundMessageCount = 10

var largeBody = strings.Repeat("x", 900<<10)

// process is a natstomp process that a test can kill.
type process struct {
	*testserver.Server
	t  *testing.T
	js jetstream.JetStream
}

func startProcess(t *testing.T, args ...string) *process {
	p := &process{t: t, Server: testserver.Start(t, append(args, "--queues-sessions", "inbox.*")...)}
	_, p.js = natstest.Connect(t, p.NATSURL)
	return p
}

func (p *process) crash() {
	p.t.Helper()
	p.js.Conn().Close()
	p.Kill()
	if err := p.Restart(); err != nil {
		p.t.Fatal(err)
	}
	_, p.js = natstest.Connect(p.t, p.NATSURL)
}

func (p *process) connect() *rig.Client { return rig.Connect(p.t, p.TCPAddr, "client-id", "c") }

func (p *process) call(method, path, body string) {
	p.t.Helper()
	callAdminAPI(p.t, p.AdminAddr, method, path, body, &struct{}{})
}

// count returns the number of messages in a stream that match a subject.
func (p *process) count(streamName, subject string) (count int) {
	p.t.Helper()
	st, err := p.js.Stream(p.t.Context(), streamName)
	if err != nil {
		p.t.Fatal(err)
	}
	info, err := st.Info(p.t.Context(), jetstream.WithSubjectFilter(subject))
	if err != nil {
		p.t.Fatal(err)
	}
	for _, n := range info.State.Subjects {
		count += int(n)
	}
	return count
}

func (p *process) awaitCount(streamName, subject string, count int) {
	p.t.Helper()
	poll.Equal(p.t, "messages on "+subject, func() (got, want any) { return p.count(streamName, subject), count })
}

// awaitSavedAcks waits until a consumer of the stream has saved count acks, which JetStream does in the background.
func (p *process) awaitSavedAcks(streamName string, count byte) {
	p.t.Helper()
	poll.True(p.t, "the acks are saved", func() bool {
		files, _ := filepath.Glob(filepath.Join(natstest.StreamDir(p.StoreDir(), streamName), "obs", "*", "o.dat"))
		return slices.ContainsFunc(files, func(file string) bool {
			state, _ := os.ReadFile(file)
			return len(state) > 2 && state[2] >= count // The ack floor follows a header of two bytes.
		})
	})
}

// storeMarker stores a marker in the queue q, as a COMMIT does.
func (p *process) storeMarker() {
	p.t.Helper()
	if _, err := p.js.Publish(p.t.Context(), "_natstomp.once."+rig.QueueStream("q")+".old", nil); err != nil {
		p.t.Fatal(err)
	}
}

// sendRound sends one round of large messages.
func sendRound(c *rig.Client, destination string) {
	for range roundMessageCount {
		c.PublishWithReceipt(destination, largeBody)
	}
}

// ackRounds sends and acks three rounds of messages. c must have a subscription with ack:client.
func ackRounds(p *process, c *rig.Client, destination string) {
	sender := rig.Connect(p.t, p.TCPAddr)
	for range 3 {
		sendRound(sender, destination)
		var last stompclient.Frame
		for range roundMessageCount {
			last = c.ExpectFrame("MESSAGE")
		}
		c.SendWithReceipt("ACK", "id", last.Get("ack"))
	}
}

// holdOldMessage stores the message "old" in the queue q, and leaves it unacked.
func holdOldMessage(p *process, arguments ...string) {
	c := rig.Connect(p.t, p.TCPAddr)
	c.PublishWithReceipt("/queue/q", "old", arguments...)
	c.Subscribe("s", "/queue/q", "ack", "client", "prefetch-count", "1")
	c.ExpectMessage("old")
}

// removeBehindOldMessage sends three rounds to the queue q, and posts the ID of each message to the admin API.
func removeBehindOldMessage(p *process, c *rig.Client, operation, bodyFormat string) {
	c.PublishWithReceipt("/queue/q", "old")
	for range 3 {
		sendRound(c, "/queue/q")
		var peeked struct{ Messages []struct{ ID string } }
		callAdminAPI(p.t, p.AdminAddr, http.MethodGet, "queues/q/messages?limit=20", "", &peeked)
		for _, m := range peeked.Messages[1:] {
			p.call(http.MethodPost, "queues/q/"+operation, fmt.Sprintf(bodyFormat, m.ID))
		}
	}
}

// TestCrashAfterRemovingMessages removes messages in each way that natstomp has, and then kills the process. One old
// message stays in the stream each time, because nats-server then keeps files whose messages are all removed. No
// message may be lost, and no transaction may be applied again.
func TestCrashAfterRemovingMessages(t *testing.T) {
	t.Parallel()
	queueStream, oldAndNew := rig.QueueStream("q"), append([]string{"old"}, numbered("new", roundMessageCount)...)
	for name, tt := range map[string]struct {
		remove      func(*process, *rig.Client)
		destination string
		want        []string // the messages after the restart
		mayReturn   bool     // the documentation allows removed messages to return, flagged as redelivered
		isOrdinary  bool     // the case also runs outside the long tier
	}{
		"redo records and markers": {destination: "/queue/q", isOrdinary: true, remove: func(p *process, c *rig.Client) {
			c.SendRaw(strings.Replace(encodeTransaction(sends("/queue/other", "old")), "COMMIT\n", "COMMIT\nx-dedup-id:old\n", 1))
			c.ExpectReceipt("commit")
			for range 2 {
				for range roundMessageCount {
					c.SendRaw(encodeTransaction(sends("/queue/q", "small"), sends("/queue/other", largeBody)))
					c.ExpectReceipt("commit")
				}
				rig.WaitForRedo(p.t, p.js)
			}
			c.Subscribe("s", "/queue/q")
			p.awaitCount(queueStream, "stomp.queue.q", 0)
			// If a record is deleted late, its markers stay for another minute.
			poll.UntilCleanedUp(p.t, time.Minute, func() error {
				if count := p.count(queueStream, ">"); count > 0 {
					return fmt.Errorf("%d markers remain", count)
				}
				return nil
			})
		}},
		"acks": {destination: "/queue/q", mayReturn: true, want: []string{"old"}, remove: func(p *process, c *rig.Client) {
			holdOldMessage(p)
			c.Subscribe("s", "/queue/q", "ack", "client")
			ackRounds(p, c, "/queue/q")
			p.awaitCount(queueStream, ">", 1)
		}},
		"acks in a full queue": {destination: "/queue/q", isOrdinary: true, mayReturn: true, want: oldAndNew, remove: func(p *process, c *rig.Client) {
			holdOldMessage(p, "x-max-length", fmt.Sprint(roundMessageCount+1), "x-overflow", "reject-publish")
			c.Subscribe("s", "/queue/q", "ack", "client")
			ackRounds(p, c, "/queue/q")
			c.SendWithReceipt("UNSUBSCRIBE", "id", "s")
			p.awaitCount(queueStream, ">", 1)
			for _, body := range numbered("new", roundMessageCount) {
				c.PublishWithReceipt("/queue/q", body)
			}
		}},
		"purge": {destination: "/queue/q", remove: func(p *process, c *rig.Client) {
			c.PublishWithReceipt("/queue/q", "first")
			p.storeMarker()
			for range 3 {
				sendRound(c, "/queue/q")
				p.call(http.MethodPost, "queues/q/purge", "")
			}
		}},
		"delete-messages": {destination: "/queue/q", want: []string{"old"}, remove: func(p *process, c *rig.Client) {
			removeBehindOldMessage(p, c, "messages/delete", `{"ids":[%q]}`)
		}},
		"move": {destination: "/queue/q", want: []string{"old"}, remove: func(p *process, c *rig.Client) {
			removeBehindOldMessage(p, c, "move", `{"to":"other","ids":[%q]}`)
			rig.WaitForRedo(p.t, p.js) // Otherwise the recovery would remove the messages again.
		}},
		"subscription purge": {destination: "/topic/a", remove: func(p *process, c *rig.Client) {
			c.Subscribe("s", "/topic/a", subscribeHeaders("/topic/a")...)
			c.SendWithReceipt("DISCONNECT")
			rig.Connect(p.t, p.TCPAddr).PublishWithReceipt("/topic/a", "purged")
			var list struct{ Subscriptions []struct{ ID string } }
			callAdminAPI(p.t, p.AdminAddr, http.MethodGet, "subscriptions", "", &list)
			p.call(http.MethodPost, "subscriptions/"+list.Subscriptions[0].ID+"/purge", "")
		}},
		"x-max-length": {destination: "/queue/q", mayReturn: true, remove: func(p *process, c *rig.Client) { dropAndConsume(p, c, "x-max-length", "1") }},
		"x-max-length-bytes": {destination: "/queue/q", mayReturn: true, remove: func(p *process, c *rig.Client) {
			dropAndConsume(p, c, "x-max-length-bytes", fmt.Sprint(len(largeBody)))
		}},
		"session queue acks": {destination: "/queue/inbox/a", mayReturn: true, remove: func(p *process, c *rig.Client) {
			c.PublishWithReceipt("/queue/inbox/other", "old")
			c.Subscribe("s", "/queue/inbox/a", "ack", "client")
			ackRounds(p, c, "/queue/inbox/a")
		}},
		// The sweep of abandoned session queues sends the same request.
		"session queue purge": {destination: "/queue/inbox/a", remove: func(p *process, c *rig.Client) {
			c.PublishWithReceipt("/queue/inbox/other", "old")
			for range 3 {
				sendRound(c, "/queue/inbox/a")
				p.call(http.MethodPost, "queues/inbox.a/purge", "")
			}
		}},
		"durable subscription": {destination: "/topic/a", remove: func(p *process, c *rig.Client) {
			c.Subscribe("offline", "/topic/other", subscribeHeaders("/topic/other")...)
			rig.Connect(p.t, p.TCPAddr).PublishWithReceipt("/topic/other", "old")
			c.ExpectMessage("old")
			c.Subscribe("s", "/topic/a", subscribeHeaders("/topic/a")...)
			ackRounds(p, c, "/topic/a")
			p.awaitCount("DURABLE_TOPICS", "a", 0)
			p.awaitSavedAcks("DURABLE_TOPICS", 3*roundMessageCount)
		}},
		"deleted queue": {destination: "/queue/q", isOrdinary: true, remove: func(p *process, c *rig.Client) {
			c.SendRaw(encodeTransaction(sends("/queue/q", "1", "2")))
			c.ExpectReceipt("commit")
			p.call(http.MethodDelete, "queues/q", "")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			if !tt.isOrdinary {
				tier.Long(t)
			}
			t.Parallel()
			p := startProcess(t)
			tt.remove(p, p.connect())
			p.crash()

			c := p.connect()
			c.Subscribe("s", tt.destination, subscribeHeaders(tt.destination)...)
			var got []string
			receive := func() {
				m := c.ExpectFrame("MESSAGE")
				c.SendCommand("ACK", "id", m.Get("ack"))
				if string(m.Body) != largeBody || !tt.mayReturn || m.Get("redelivered") != "true" {
					got = append(got, fmt.Sprintf("%.10s", m.Body))
				}
			}
			if len(tt.want) > 1 { // Make room in the full queue.
				for !slices.Contains(got, tt.want[len(tt.want)-1]) {
					receive()
				}
				p.awaitCount(queueStream, ">", 0)
			}
			rig.Connect(t, p.TCPAddr).PublishWithReceipt(tt.destination, "end")
			for !slices.Contains(got, "end") {
				receive()
			}
			if want := append(tt.want, "end"); !slices.Equal(got, want) {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

// TestCrashKeepsStoredTopicLimit checks that the messages that store.max_messages has dropped stay dropped.
func TestCrashKeepsStoredTopicLimit(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	p := startProcess(t, "--store-max-messages", "1")
	c := p.connect()
	c.PublishWithReceipt("/topic-store/other", "old")
	for range 3 {
		sendRound(c, "/topic-store/a")
	}
	c.PublishWithReceipt("/topic-store/a", "newest")
	p.crash()
	for destination, want := range map[string]string{"/topic-store/other": "old", "/topic-store/a": "newest"} {
		c := p.connect()
		c.Subscribe("s", destination, "x-start", "first")
		c.ExpectMessage(want)
		c.SendWithReceipt("DISCONNECT")
	}
}

func subscribeHeaders(destination string) []string {
	if name, isTopic := strings.CutPrefix(destination, "/topic/"); isTopic {
		return []string{"ack", "client", "activemq.subscriptionName", name}
	}
	return []string{"ack", "client"}
}

// dropAndConsume sends three rounds to a queue with the given length limit, and consumes the one message that remains.
func dropAndConsume(p *process, c *rig.Client, limit ...string) {
	c.PublishWithReceipt("/queue/q", "first", limit...)
	p.storeMarker()
	for range 3 {
		sendRound(c, "/queue/q")
		p.awaitCount(rig.QueueStream("q"), "stomp.>", 1)
	}
	c.Subscribe("s", "/queue/q")
	c.ExpectFrame("MESSAGE")
	p.awaitCount(rig.QueueStream("q"), "stomp.>", 0)
}
