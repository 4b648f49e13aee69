package broker_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// crashingStore is a Broker on the fake clock. Its stream S has blocks of 32,000 bytes.
type crashingStore struct {
	*broker.Broker
	t      *testing.T
	cfg    broker.Config
	stream jetstream.Stream
	stop   func()
}

func startCrashingStore(t *testing.T, serverConfig string) *crashingStore {
	s := &crashingStore{t: t, cfg: testConfig(t)}
	s.cfg.Embedded.ConfigFile = rig.WriteFile(t, "nats.conf", serverConfig)
	s.start()
	return s
}

func (s *crashingStore) start() {
	var err error
	b := startBroker(s.t, s.cfg)
	s.Broker, s.stop = b, sync.OnceFunc(func() { stopBroker(s.t, b, nil) })
	s.t.Cleanup(s.stop)
	s.stream, err = s.JS.CreateStream(s.t.Context(), jetstream.StreamConfig{
		Name: "S", Subjects: []string{"s.*"}, MaxBytes: 100_000, Discard: jetstream.DiscardNew,
	})
	must(s.t, err)
}

// kill stops the Broker, and keeps the files that it had before.
func (s *crashingStore) kill() {
	synctest.Wait()
	dir := natstest.StoreDir(s.t)
	must(s.t, os.CopyFS(dir, os.DirFS(s.cfg.Embedded.StoreDir)), os.RemoveAll(filepath.Join(dir, "natstomp-marks.json")))
	s.stop()
	s.cfg.Embedded.StoreDir = dir
}

func (s *crashingStore) publish(subject string, size int) {
	_, err := s.JS.Publish(s.t.Context(), subject, make([]byte, size))
	must(s.t, err)
}

func (s *crashingStore) sequences() (sequences []uint64) {
	for next := uint64(1); ; {
		m, err := s.stream.GetMsg(s.t.Context(), next, jetstream.WithGetMsgSubject("s.*"))
		if err != nil {
			return sequences
		}
		sequences = append(sequences, m.Sequence)
		next = m.Sequence + 1
	}
}

// TestRemovalsSurviveCrashes deletes and purges messages at random, between compactions, restarts and crashes.
func TestRemovalsSurviveCrashes(t *testing.T) {
	t.Parallel()
	for seed, serverConfig := range []string{"jetstream: {}", "jetstream: {key: secret}"} {
		t.Run(serverConfig, bubble.Wrap(func(t *testing.T) {
			s, r := startCrashingStore(t, serverConfig), rand.New(rand.NewPCG(uint64(seed), 0))
			for step := range 150 {
				want, subject := s.sequences(), fmt.Sprint("s.", r.IntN(2))
				switch n := r.IntN(20); {
				case n < 12 && len(want) < 8 || len(want) < 2:
					s.publish(subject, 12_000)
				case n < 16:
					must(t, s.stream.DeleteMsg(t.Context(), want[1+r.IntN(len(want)-1)]))
					s.SaveRemovals("S")
				case n == 16:
					must(t, s.stream.Purge(t.Context(), jetstream.WithPurgeSubject(subject)))
					s.SaveRemovals("S")
				case n == 17:
					time.Sleep(3 * time.Minute) // The server compacts the blocks and saves its index.
				default:
					if r.IntN(3) == 0 {
						s.stop()
					} else {
						s.kill()
					}
					s.start()
					if got := s.sequences(); !slices.Equal(got, want) {
						t.Fatalf("step %d: got the messages %d, want %d", step, got, want)
					}
				}
			}
		}))
	}
}

// TestRemovalsSpareReusedSequences loses the end of a stream, as a power cut can. The saved removals must not apply to
// the new messages with those sequences.
func TestRemovalsSpareReusedSequences(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := startCrashingStore(t, "jetstream: {}")
		s.publish("s.a", 10)
		block, err := os.ReadFile(filepath.Join(streamDir(s.cfg, "S"), "msgs", "1.blk"))
		s.publish("s.a", 10)
		s.publish("s.a", 10)
		must(t, err, s.stream.DeleteMsg(t.Context(), 2))
		s.SaveRemovals("S")
		removals, err := os.ReadFile(filepath.Join(streamDir(s.cfg, "S"), "natstomp-removals"))
		s.kill()
		must(t, err, os.WriteFile(filepath.Join(streamDir(s.cfg, "S"), "msgs", "1.blk"), block, 0o600))
		time.Sleep(time.Second)
		s.start()
		s.publish("s.a", 10)
		for _, isListOutdated := range []bool{false, true} { // A native client can publish before the list is replaced.
			s.kill()
			if isListOutdated {
				must(t, os.WriteFile(filepath.Join(streamDir(s.cfg, "S"), "natstomp-removals"), removals, 0o600))
			}
			s.start()
			if got := s.sequences(); !slices.Equal(got, []uint64{1, 2}) {
				t.Errorf("got the messages %d, want 1 and 2", got)
			}
		}
	})
}

// TestSavedAcksSurviveCrash acks a message just after the consumer has written its position.
func TestSavedAcksSurviveCrash(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		s := startCrashingStore(t, "jetstream: {}")
		s.publish("s.a", 10)
		c, err := s.JS.CreateConsumer(t.Context(), "S", jetstream.ConsumerConfig{Durable: "d_a"})
		must(t, err)
		m, err := c.Next()
		must(t, err)
		synctest.Wait()
		must(t, m.DoubleAck(t.Context()), s.SaveAcks(t.Context(), "S", "d_a"))
		s.kill()
		s.start()
		c, err = s.JS.Consumer(t.Context(), "S", "d_a")
		must(t, err)
		if got := c.CachedInfo().AckFloor.Stream; got != 1 {
			t.Errorf("got the ack floor %d, want 1", got)
		}
	})
}

// TestLastMessageSurvivesCompaction crashes after the server has dropped a block that held only tombstones.
func TestLastMessageSurvivesCompaction(t *testing.T) {
	t.Parallel()
	for _, serverConfig := range []string{"jetstream: {}", "jetstream: {key: secret}", "jetstream: {key: secret, cipher: aes}"} {
		t.Run(serverConfig, bubble.Wrap(func(t *testing.T) {
			const count = 2200 // A block holds 1,066 tombstones.
			s := startCrashingStore(t, serverConfig)
			for range count {
				s.publish("s.a", 0)
			}
			for seq := range uint64(count - 1) {
				must(t, s.stream.DeleteMsg(t.Context(), seq+1))
			}
			time.Sleep(70 * time.Second)
			s.publish("s.a", 0)
			s.kill()
			s.start()
			if got := s.sequences(); !slices.Equal(got, []uint64{count, count + 1}) {
				t.Errorf("got the messages %d, want %d and the next", got, count)
			}
		}))
	}
}
