package connector_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const (
	modelMessageCount = 400
	// modelTimeout is longer than all pauses of a run together.
	modelTimeout = 2 * time.Hour
)

// TestOverflowModel sends bursts to subscribers that pause, nack, leave and die. Each must get a gapless prefix of its
// messages, and either all of them or a close. Memory and disk must return to their start.
//
// A third of the runs have a small budget, and a third also have a failing disk. In the others, only a subscriber that
// has stopped reading may be closed.
func TestOverflowModel(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		outcomes := map[string]int{}
		for seed := range tier.Pick[uint64](3, 300) {
			runOverflowModel(t, seed, outcomes)
			if t.Failed() {
				t.Fatalf("seed %d failed", seed)
			}
		}
		t.Log(outcomes)
		if len(outcomes) < 4 {
			t.Errorf("some outcomes did not occur: %v", outcomes)
		}
	})
}

func runOverflowModel(t *testing.T, seed uint64, outcomes map[string]int) {
	random, hasAmpleBudget, hasFailingDisk := rand.New(rand.NewPCG(seed, 0)), seed%3 == 0, seed%3 == 2
	budgetBytes := 3<<20 + random.IntN(5<<20)
	if hasAmpleBudget {
		budgetBytes = 1 << 30
	}
	srv := startOverflowNode(t, func(c *connector.Config) {
		c.Limits.OverflowBytes, c.Limits.Body, c.Destinations.RedeliverTopics = connector.Size(budgetBytes), 32<<10, true
	})
	defer srv.Stop()
	heapAtStart := heapInUse()
	var wg sync.WaitGroup
	subscribers := make([]*modelSubscriber, 10)
	for i := range subscribers {
		s := newModelSubscriber(srv, rand.New(rand.NewPCG(seed, uint64(i+1))), i == 0)
		subscribers[i] = s
		wg.Go(s.run)
	}
	publisher := srv.dial()
	for n := range modelMessageCount {
		publisher.send("/topic/model.a", modelBody(n), "n", strconv.Itoa(n), "third", strconv.Itoa(n%3))
		bubble.Settle()
		if _, size := srv.files(); size > budgetBytes {
			t.Errorf("the files have %d bytes, but the budget is %d", size, budgetBytes)
		}
		if random.IntN(40) == 0 {
			time.Sleep(time.Duration(random.IntN(8_000)) * time.Millisecond)
		}
		if hasFailingDisk && random.IntN(50) == 0 {
			srv.breakOrRepairDisk(random)
		}
	}
	wg.Wait()
	for i, s := range subscribers {
		if s.outcome == "closed" && (hasAmpleBudget || i == 0) {
			t.Errorf("the healthy subscriber %d was closed before message %d", i, s.next)
		}
		outcomes[s.outcome]++
	}
	_ = os.Remove(srv.dir) // Repair the disk.
	time.Sleep(2 * time.Minute)
	srv.expectEmpty()
	runtime.GC() // The first collection does not empty the pools.
	if growth := heapInUse() - heapAtStart; growth > 1<<20 {
		t.Errorf("the heap has grown by %d bytes", growth)
	}
}

// modelBody returns the body of message n. Large bodies are shared between subscribers, and small ones are copied.
func modelBody(n int) []byte {
	return bytes.Repeat([]byte{byte(n)}, []int{0, 100, 9_000, 30_000, 30_000}[n*n%7%5])
}

// breakOrRepairDisk damages a file, makes all reads and writes fail, or undoes the latter.
func (srv *overflowNode) breakOrRepairDisk(random *rand.Rand) {
	var err error
	paths, _ := srv.files()
	switch info, _ := os.Stat(srv.dir); {
	case info != nil && !info.IsDir():
		err = os.Remove(srv.dir)
	case len(paths) == 0 || random.IntN(3) == 0:
		err = errors.Join(os.RemoveAll(srv.dir), os.WriteFile(srv.dir, nil, 0o600))
	case random.IntN(2) == 0:
		err = os.Truncate(paths[random.IntN(len(paths))], int64(random.IntN(500_000)))
	default:
		path := paths[random.IntN(len(paths))]
		data, _ := os.ReadFile(path) // WriteFile reports a problem too.
		data[random.IntN(len(data))] ^= 1
		err = os.WriteFile(path, data, 0o600)
	}
	if err != nil {
		srv.t.Error(err)
	}
}

// modelSubscriber reads in its own goroutine, and checks each message.
type modelSubscriber struct {
	*client
	random  *rand.Rand
	pauses  bool
	step    int // the difference between the numbers of its messages
	next    int // the number of the message that it expects
	quitAt  int // the number from which it leaves or dies
	outcome string
}

func newModelSubscriber(srv *overflowNode, random *rand.Rand, isFast bool) *modelSubscriber {
	s := &modelSubscriber{client: srv.dialUnbuffered(), random: random, pauses: !isFast, step: 1, quitAt: modelMessageCount}
	var headers []string
	if random.IntN(2) == 0 {
		headers = []string{"ack", "client-individual", "prefetch-count", strconv.Itoa(1 + random.IntN(10))}
	}
	if random.IntN(4) == 0 {
		s.step, headers = 3, append(headers, "selector", "third = '0'")
	}
	if !isFast && random.IntN(3) == 0 {
		s.quitAt = random.IntN(modelMessageCount / 2)
	}
	s.Subscribe("1", []string{"/topic/model.a", "/topic/model.*"}[random.IntN(2)], headers...)
	return s
}

func (s *modelSubscriber) run() {
	for s.next < s.quitAt {
		if s.pauses && s.random.IntN(40) == 0 {
			time.Sleep(time.Duration(s.random.IntN(12_000)) * time.Millisecond)
		}
		if !s.receive() {
			s.outcome = "closed"
			return
		}
	}
	if s.next >= modelMessageCount {
		s.outcome = "got all"
		_ = s.Close() // The rest would be redeliveries.
		return
	}
	s.outcome = "left"
	switch s.random.IntN(4) {
	case 0:
		_ = s.Send(rig.Frame("DISCONNECT")) // The server may have closed the connection already.
	case 1:
		_ = s.Close()
	case 2:
		_ = s.Send(rig.Frame("UNSUBSCRIBE", "id", "1"))
		for _, err := s.Read(time.Second); err == nil; _, err = s.Read(time.Second) {
		}
	default:
		s.outcome = "died"
	}
}

// receive handles one frame, and returns false if the server has closed the connection.
func (s *modelSubscriber) receive() bool {
	f, err := s.Read(modelTimeout)
	if errors.Is(err, os.ErrDeadlineExceeded) || f.Command == "ERROR" && f.Get("message") != "slow consumer" {
		s.t.Errorf("got %s, %v, want message %d or a close", f, err, s.next)
	}
	if err != nil || f.Command == "ERROR" {
		return false
	}
	n, _ := strconv.Atoi(f.Get("n"))
	isRedelivery := f.Get("redelivered") == "true"
	if !bytes.Equal(f.Body, modelBody(n)) || isRedelivery != (n < s.next) || !isRedelivery && f.Get("n") != fmt.Sprint(s.next) {
		s.t.Errorf("got %s, want message %d", f, s.next)
	}
	if !isRedelivery {
		s.next += s.step
	}
	if id := f.Get("ack"); id != "" {
		command := "ACK"
		if s.random.IntN(10) == 0 {
			command = "NACK"
		}
		_ = s.Send(rig.Frame(command, "id", id)) // The next read reports a close.
	}
	return true
}
