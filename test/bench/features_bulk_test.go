package bench_test

import (
	"cmp"
	"encoding/json/v2"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// A bulkOperation handles all messages of the queue "bulk". In its command, FILE stands for a backup of that queue.
type bulkOperation struct {
	name, command string
	method, path  string // the request to the admin API
	body          string
	prepare       func(*bulkBroker) // runs after the queue has been filled; may be nil
	emptiesQueue  bool
	fillsQueue    bool
}

var bulkOperations = []bulkOperation{
	{name: "search", command: "queues peek bulk --contains needle", method: "GET", path: "queues/bulk/messages?contains=needle"},
	{
		name: "move", command: "queues move bulk target", method: "POST", path: "queues/bulk/move", body: `{"to":"target"}`,
		emptiesQueue: true,
	},
	{
		name: "redrive", command: "queues redrive bulk", method: "POST", path: "queues/bulk/redrive",
		prepare: (*bulkBroker).rejectMessages, fillsQueue: true,
	},
	{name: "purge", command: "queues purge bulk --yes", method: "POST", path: "queues/bulk/purge", emptiesQueue: true},
	{name: "backup", command: "backup FILE", method: "POST", path: "backup"},
	{
		name: "restore", command: "restore FILE --replace", method: "POST", path: "restore?replace=true",
		prepare: func(s *bulkBroker) { s.runCommand("backup FILE") },
	},
}

// benchBulkOperation compares the command with the admin API, and the tenfold backlog with the usual one.
func benchBulkOperation(b *testing.B, op bulkOperation, size int) {
	counts, brokers := featureCounts(), map[int]func() *bulkBroker{}
	for _, count := range counts {
		brokers[count] = sync.OnceValue(func() *bulkBroker {
			return &bulkBroker{
				srv: startFeatureServer(b), file: filepath.Join(b.TempDir(), "backup.zip"), op: op,
				body: newWorkload(feature{}, "", size, 0).body, messageCount: backlogLength(size, count),
			}
		})
		viaAPI := func(b *testing.B, count int) contender { return brokers[count]().contender(b, (*bulkBroker).callAPI) }
		if count != counts[0] {
			runCell(b, fmt.Sprintf("count=%d/api", count), featureTurns, func(b *testing.B) (cell, reference contender) {
				return viaAPI(b, count), viaAPI(b, counts[0])
			})
		}
		runCell(b, fmt.Sprintf("count=%d/command", count), featureTurns, func(b *testing.B) (cell, reference contender) {
			return brokers[count]().contender(b, func(s *bulkBroker) { s.runCommand(op.command) }), viaAPI(b, count)
		})
	}
}

// bulkBroker is a server for one operation and backlog.
type bulkBroker struct {
	b            *testing.B // the current cell
	srv          *testserver.Server
	op           bulkOperation
	file         string
	body         []byte
	messageCount int
	isPrepared   bool
}

// contender times one call of run, after it has prepared the backlog. It checks the length of the queue afterwards.
func (s *bulkBroker) contender(b *testing.B, run func(*bulkBroker)) contender {
	return func(time.Duration) (float64, error) {
		s.b = b
		if !s.isPrepared {
			storeMessages(b, s.srv.TCPAddr, "/queue/bulk", s.body, s.messageCount)
			s.waitForLength("bulk", s.messageCount)
			if s.op.prepare != nil {
				s.op.prepare(s)
			}
		}
		start := time.Now()
		run(s)
		elapsed, wantLength := time.Since(start), s.messageCount
		if s.op.emptiesQueue {
			wantLength = 0
		}
		s.waitForLength("bulk", wantLength)
		if s.op.fillsQueue {
			s.request("POST", "queues/bulk/purge", nil, io.Discard)
		}
		s.isPrepared = !s.op.emptiesQueue && !s.op.fillsQueue
		return float64(s.messageCount) / elapsed.Seconds(), nil
	}
}

func (s *bulkBroker) runCommand(command string) {
	args := strings.Fields(strings.ReplaceAll(command, "FILE", s.file))
	if out, err := s.srv.Command(append(args, "--admin-url", "http://"+s.srv.AdminAddr)...); err != nil {
		s.b.Fatalf("%s: %v\n%s", command, err, out)
	}
}

// callAPI runs the operation through the admin API.
func (s *bulkBroker) callAPI() {
	var body io.Reader = strings.NewReader(s.op.body)
	if strings.Contains(s.op.command, "FILE") {
		file, err := os.OpenFile(s.file, os.O_RDWR|os.O_CREATE, 0o600)
		if err != nil {
			s.b.Fatal(err)
		}
		defer file.Close()
		if body = file; s.op.name == "backup" {
			s.request(s.op.method, s.op.path, nil, file)
			return
		}
	}
	var response strings.Builder
	if s.request(s.op.method, s.op.path, body, &response); strings.Contains(response.String(), `"more":true`) {
		s.b.Fatalf("the backlog is too large for one request: %s", &response)
	}
}

func (s *bulkBroker) request(method, path string, body io.Reader, response io.Writer) {
	request, err := http.NewRequestWithContext(s.b.Context(), method, "http://"+s.srv.AdminAddr+"/api/v1/"+path, body)
	if err != nil {
		s.b.Fatal(err)
	}
	r, err := http.DefaultClient.Do(request)
	if err != nil {
		s.b.Fatal(err)
	}
	_, err = io.Copy(response, r.Body)
	if err = cmp.Or(err, r.Body.Close()); err != nil || r.StatusCode != http.StatusOK {
		s.b.Fatalf("%s: %s, %v: %v", path, r.Status, err, response)
	}
}

// waitForLength waits until a queue has count messages. JetStream updates that number with a delay.
func (s *bulkBroker) waitForLength(queue string, count int) {
	poll.Equal(s.b, "the length of "+queue, func() (got, want any) {
		var info struct {
			Messages int `json:"messages"`
		}
		if err := json.Unmarshal([]byte(rig.HTTPGet(s.b, "http://"+s.srv.AdminAddr+"/api/v1/queues/"+queue)), &info); err != nil {
			s.b.Fatal(err)
		}
		return info.Messages, count
	})
}

// rejectMessages turns all messages into dead letters.
func (s *bulkBroker) rejectMessages() {
	c := rig.Connect(s.b, s.srv.TCPAddr)
	c.Subscribe("0", "/queue/bulk", "ack", "client-individual")
	for range s.messageCount {
		c.SendCommand("NACK", "id", c.ExpectFrame("MESSAGE").Get("ack"), "requeue", "false")
	}
	s.waitForLength("dlq.bulk", s.messageCount)
	c.SendWithReceipt("DISCONNECT")
}

// storeMessages sends count messages, and waits until they are stored.
func storeMessages(b *testing.B, tcpAddr, destination string, body []byte, count int) {
	c := rig.Connect(b, tcpAddr)
	frame := appendSend(nil, []byte(destination), "", body)
	for range count {
		if err := c.Write(frame); err != nil {
			b.Fatal(err)
		}
	}
	c.SendWithReceipt("DISCONNECT")
}
