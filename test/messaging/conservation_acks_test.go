package messaging_test

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// ackedQueueName is the queue of checkAcksAreFinal. No other step sends to it or pauses it.
const ackedQueueName = "jobs.acked"

// checkAcksAreFinal checks that no client or operator finds a message after an ACK without a receipt, although the
// server may hold that ack back. The queue has random arguments and no other traffic, so it must always look empty. The
// last ack is left to the shutdown, and the judge fails if an acked message stays or moves.
func (s *scenario) checkAcksAreFinal() {
	s.dropConsumers()
	queue := address{pick(s.rand, s.hosts...), ackedQueueName}
	s.arguments[queue.name] = randomOptions(s.rand, queue.name, s.names)
	p := s.subscribeToQueues(queue.host, []string{queue.name}, sometimes(s.rand, 25, "red"), s.declare(queue)...)
	s.observe()
	path := queue.path()
	views := []struct {
		name  string
		count func() int
	}{
		{"the list of queues", func() int { return s.countListed(queue) }},
		{"the queue's details", func() int { return s.countInAPI("GET", path, "") }},
		{"a peek", func() int { return s.countInAPI("GET", path+"/messages", "") }},
		{"a search", func() int { return s.countInAPI("GET", "messages?contains=acked", "") }},
		{"a move", func() int { return s.countInAPI("POST", path+"/move", `{"to":"other.0"}`) }},
		{"a purge", func() int { return s.countInAPI("POST", path+"/purge", "") }},
		{"a browser", func() int { return s.countBrowsed(queue) }},
		{"a backup", func() int { return s.countInBackup(queue) }},
		{"a delivery", func() int { time.Sleep(maxAckDelay); return len(p.messages) }}, // A short TTL also ends.
	}
	for _, i := range s.rand.Perm(len(views)) {
		if id, ok := s.passMessage(p, queue); ok && views[i].count() > 0 {
			s.failf(id, "was acked, but appears in %s", views[i].name)
		}
		s.observe()
	}
	s.passMessage(p, queue)
	s.passMessage(p, queue) // A length limit must not count the previous message.
	s.drop(p)               // Otherwise the shutdown would wait for this client, and outlast the hold.
}

// passMessage makes p send a message to its own queue, and ack it without a receipt.
func (s *scenario) passMessage(p *peer, queue address) (id string, ok bool) {
	if !slices.Contains(s.consumers, p) {
		return "", false // The server has refused an earlier frame.
	}
	m := &trackedMessage{id: fmt.Sprint("acked", len(s.messages)), destination: queue, expiration: -1}
	s.messages[m.id] = m
	if !s.request(p, rig.Send("/queue/"+queue.name, m.id, "color", "red", "persistent", "true"), m.id) {
		if s.settings.totalBytes == 0 {
			s.failf(m.id, "was refused by an empty queue")
		}
		return "", false
	}
	select {
	case f := <-p.messages:
		s.must(p.Send(rig.Frame("ACK", "id", f.Get("ack"))))
	case <-time.After(poll.Timeout):
		s.failf(m.id, "was not delivered")
	}
	m.ackedAt = time.Now()
	if bubble.Settle(); len(s.readStreams()[queue].stays) > 0 {
		s.record("ack held", m.id)
	}
	return m.id, true
}

func (s *scenario) adminAddr() string { return s.server.Status().Listeners[1].Address }

// countInAPI returns the number of messages that a response of the admin API lists or counts.
func (s *scenario) countInAPI(method, path, body string) int {
	var result struct {
		Messages any
		Stayed   int
	}
	callAdminAPI(s.t, s.adminAddr(), method, path, body, &result)
	if list, ok := result.Messages.([]any); ok {
		return len(list)
	}
	return int(result.Messages.(float64)) + result.Stayed
}

// countListed also counts the messages that the list reports as lost.
func (s *scenario) countListed(queue address) int {
	var list adminapi.QueueList
	callAdminAPI(s.t, s.adminAddr(), "GET", "queues", "", &list)
	q := list.Queues[slices.IndexFunc(list.Queues, func(q adminapi.Queue) bool { return q.Name == queue.String() })]
	return int(q.MessageCount + q.Losses.Expired + q.Losses.Dropped)
}

func (s *scenario) countBrowsed(queue address) (count int) {
	c := rig.Connect(s.t, s.server.Status().Listeners[0].Address, "host", queue.host)
	defer c.Close()
	for c.Subscribe("b", "/queue/"+queue.name, "browser", "true"); c.ExpectFrame("MESSAGE").Get("browser") != "end"; {
		count++
	}
	return count
}

// countInBackup returns how many more messages a backup has than the other queues and the topics had before.
func (s *scenario) countInBackup(queue address) int {
	response, err := http.Post("http://"+s.adminAddr()+"/api/v1/backup", "application/json", nil)
	s.must(err)
	defer response.Body.Close()
	data, err := io.ReadAll(response.Body)
	s.must(err)
	archive, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
	s.must(err)
	file, err := archive.Open("manifest.json")
	s.must(err)
	var manifest struct{ Summary adminapi.BackupSummary }
	s.must(json.NewDecoder(file).Decode(&manifest))
	count := int(manifest.Summary.Messages) - len(s.topics.stays)
	if store, err := s.js.Stream(s.t.Context(), "STORE"); err == nil {
		count -= int(store.CachedInfo().State.Msgs)
	}
	for other, q := range s.queues {
		if other != queue {
			count -= len(q.stays)
		}
	}
	return count
}
