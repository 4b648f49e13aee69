package messaging_test

import (
	"fmt"
	"strings"
	"time"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// The steps in this file use /topic-store. Its topics share one size limit, and some have durable subscriptions.

var (
	logTopics  = []string{"orders.eu", "orders.us", "bulk"}
	logFilters = []string{"orders.eu", "orders.>"}
)

// logEntry is a receipted message that a durable subscription on /topic-store has not acked.
type logEntry struct {
	id     string
	sentAt time.Time
	// mayBeGone is true once a written store.max_age has applied to the message.
	mayBeGone bool
}

// logLedger holds the backlog of each durable subscription on /topic-store, by its host and filter.
type logLedger struct {
	backlogs  map[address][]logEntry
	sentCount int
}

// noteLogAge must be called before the settings change, and before the backlogs are checked.
func (s *scenario) noteLogAge() {
	for _, backlog := range s.logs.backlogs {
		for i := range backlog {
			age := s.settings.storeAge
			backlog[i].mayBeGone = backlog[i].mayBeGone || age > 0 && time.Since(backlog[i].sentAt) >= age
		}
	}
}

// sendToLog sends a burst that can exceed the store. A refusal needs a cause: the subscriptions must hold much of it.
func (s *scenario) sendToLog() {
	topic := address{pick(s.rand, s.hosts...), pick(s.rand, logTopics...)}
	p := s.connect(topic.host)
	defer s.drop(p)
	size := max(s.settings.storeBytes/20, 100)
	for range pick(s.rand, 1, 5, 30) {
		s.logs.sentCount++
		entry := logEntry{id: fmt.Sprint("log", s.logs.sentCount), sentAt: time.Now()}
		if !s.request(p, rig.Send("/topic-store/"+topic.name, entry.id+strings.Repeat(" ", size)), entry.id) {
			s.record("refused by a stored topic", entry.id)
			if s.countLogEntries() == 0 {
				s.failf(entry.id, "was refused although no subscription holds a message")
			}
			return
		}
		for key, backlog := range s.logs.backlogs {
			if key.host == topic.host && matchesName(key.name, topic.name) {
				s.logs.backlogs[key] = append(backlog, entry)
			}
		}
	}
}

func (s *scenario) countLogEntries() (count int) {
	for _, backlog := range s.logs.backlogs {
		count += len(backlog)
	}
	return count
}

func (s *scenario) joinLog() {
	s.consumeLog(address{pick(s.rand, s.hosts...), pick(s.rand, logFilters...)})
}

// consumeLog creates a subscription or consumes its backlog. Each message must arrive, unless it may be too old.
func (s *scenario) consumeLog(key address) {
	s.record("consume from /topic-store", key)
	s.noteLogAge()
	c := rig.Connect(s.t, s.server.Status().Listeners[0].Address, "host", key.host)
	c.SendFrame(rig.Subscribe("s", "/topic-store/"+key.name, "durable-subscription-name", "log "+key.name, "ack", "client-individual"))
	received := make(map[string]bool)
	for _, entry := range s.logs.backlogs[key] {
		for !entry.mayBeGone && !received[entry.id] {
			f, err := c.Read(time.Minute)
			if err != nil || f.Command != "MESSAGE" {
				s.failf(entry.id, "was lost from the subscription %s of /topic-store: got %s (%v)", key, f, err)
			}
			received[strings.TrimSpace(string(f.Body))] = true
			c.SendCommand("ACK", "id", f.Get("ack"))
			s.record("consumed from a stored topic", entry.id)
		}
	}
	bubble.Settle()
	s.must(c.Close())
	var rest []logEntry
	for _, entry := range s.logs.backlogs[key] {
		if !received[entry.id] {
			rest = append(rest, entry)
		}
	}
	s.logs.backlogs[key] = rest
}
