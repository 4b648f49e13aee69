//go:build linux

package bench_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/interop/judges"
)

// BenchmarkDurable measures the cost of durability "fsync". It measures how many messages per second natstomp confirms
// to one producer. It compares this rate with a NATS server that syncs every write, and with RabbitMQ if that is
// installed.
//
// When the benchmark runs as root, all servers store their data on a new ext4 file system. Otherwise they use the
// temporary directory.
func BenchmarkDurable(b *testing.B) {
	// This benchmark does not use the shared server. It starts that server anyway, because doing so assigns the CPU
	// cores and prints the assignment.
	getServer(b)
	dir := createExt4Dir(b)
	servers := []durableServer{startNatstomp(b, dir), startSyncAlwaysNATS(b, dir)}
	if _, err := os.Stat(rabbitMQPath); err == nil && !isSmokeRun() {
		servers = append(servers, startRabbitMQ(b, dir))
	}
	for _, load := range []struct{ queueCount, maxInFlight int }{{1, 100}, {1, 1}, {50, 512}} {
		b.Run(fmt.Sprintf("queues=%d/window=%d", load.queueCount, load.maxInFlight), func(b *testing.B) { benchDurable(b, servers, load.queueCount, load.maxInFlight) })
	}
}

// rabbitMQPath is the location of the RabbitMQ server in Debian's package.
const rabbitMQPath = "/usr/lib/rabbitmq/bin/rabbitmq-server"

// durableServer is a server that syncs each message to disk before confirming it.
type durableServer struct {
	name            string
	connectProducer func(p *pipeline, storedCounter *messageCounter, queueCount, maxInFlight int) error
}

func benchDurable(b *testing.B, servers []durableServer, queueCount, maxInFlight int) {
	defer limitGOMAXPROCS()()
	pipelines := make([]*queuePipeline, len(servers))
	results := make([]queueResults, len(servers))
	for i, s := range servers {
		p := &queuePipeline{pipeline: newPipeline(s.name)}
		p.storedCounter = p.addCounter()
		b.Cleanup(p.close)
		if err := s.connectProducer(p.pipeline, p.storedCounter, queueCount, maxInFlight); err != nil {
			b.Fatalf("%s: %v", s.name, err)
		}
		pipelines[i] = p
	}
	measurePipeline := func(i int, d time.Duration) {
		ctx, cancel := context.WithTimeout(context.Background(), d+waitTimeout)
		defer cancel()
		if _, err := pipelines[i].produce(ctx, maxInFlight, d, &results[i]); err != nil {
			b.Fatal(err)
		}
	}
	for i := range pipelines {
		measurePipeline(i, samplePeriod)
		results[i] = queueResults{}
	}
	runRounds(b, func(d time.Duration) {
		for i := range pipelines {
			measurePipeline(i, d)
		}
	})
	for i, p := range pipelines {
		b.ReportMetric(median(results[i].storeRates), p.name+"_receipts/s")
		if i > 0 {
			reportRatio(b, median(results[0].storeRates), median(results[i].storeRates), "ratio_to_"+p.name)
		}
		if maxInFlight == 1 {
			b.ReportMetric(median(results[i].receiptLatencyMicros), p.name+"_p50_us")
			reportRatio(b, median(results[0].receiptLatencyMicros), median(results[i].receiptLatencyMicros), "p50_ratio_to_"+p.name)
		}
	}
}

// createExt4Dir returns a directory on a new ext4 file system with a journal, which is the most common setup. It
// returns an ordinary temporary directory instead if the process is not root, or if the run only checks that the
// benchmarks work.
func createExt4Dir(b *testing.B) string {
	b.Helper()
	if os.Geteuid() != 0 || isSmokeRun() {
		return b.TempDir()
	}
	diskImageFile := filepath.Join(b.TempDir(), "ext4")
	if err := errors.Join(os.WriteFile(diskImageFile, nil, 0o600), os.Truncate(diskImageFile, 8<<30)); err != nil {
		b.Fatal(err)
	}
	rig.NewFileSystem(b, "ext4", diskImageFile)
	dir, unmount := rig.Mount(b, diskImageFile)
	b.Cleanup(unmount)
	return dir
}

// createSubdir creates the data directory of one server and returns its path.
func createSubdir(b *testing.B, dir, name string) string {
	b.Helper()
	dir = filepath.Join(dir, name)
	if err := os.Mkdir(dir, 0o750); err != nil {
		b.Fatal(err)
	}
	return dir
}

// queueNames returns the given number of queue names, all of the same length.
func queueNames(queueCount int) (names []string) {
	for i := range queueCount {
		names = append(names, fmt.Sprintf("durable.%d.%02d", queueCount, i))
	}
	return names
}

// startFsyncServer starts natstomp with durability "fsync" and its data below dir.
func startFsyncServer(b *testing.B, dir string) *testserver.Server {
	b.Helper()
	var srv *testserver.Server
	_, err := testserver.StartOnServerCore(func() (err error) {
		srv, err = testserver.Launch(createSubdir(b, dir, "natstomp"), "--nats-embedded-durability", "fsync", "--profile", *profile)
		return err
	})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := srv.Stop(); err != nil {
			b.Error(err)
		}
	})
	return srv
}

func startNatstomp(b *testing.B, dir string) durableServer {
	b.Helper()
	srv := startFsyncServer(b, dir)
	return durableServer{"natstomp", func(p *pipeline, storedCounter *messageCounter, queueCount, maxInFlight int) error {
		return connectSTOMPProducer(p, storedCounter, srv.TCPAddr, "", queueCount, maxInFlight)
	}}
}

func startRabbitMQ(b *testing.B, dir string) durableServer {
	b.Helper()
	var broker *judges.Broker
	_, err := testserver.StartOnServerCore(func() (err error) {
		broker, err = judges.StartRabbitMQ(createSubdir(b, dir, "rabbitmq"))
		return err
	})
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := broker.Stop(); err != nil {
			b.Error(err)
		}
	})
	return durableServer{"rabbitmq", func(p *pipeline, stored *messageCounter, queues, window int) error {
		// RabbitMQ stores a message on disk only if it has the header persistent:true. natstomp needs no such header.
		return connectSTOMPProducer(p, stored, broker.Address(), "persistent:true\n", queues, window)
	}}
}

// connectSTOMPProducer connects a producer that sends to the queues round-robin and counts its receipts in
// storedCounter. headers holds extra header lines for each SEND frame.
func connectSTOMPProducer(p *pipeline, storedCounter *messageCounter, address, headers string, queueCount, maxInFlight int) error {
	c, err := stompclient.Dial(address)
	if err != nil {
		return err
	}
	p.onClose(func() { _ = c.Close() })
	if _, err := c.Connect("1.2", "heart-beat", "0,0", "login", "guest", "passcode", "guest"); err != nil {
		return err
	}
	if err := c.NetConn().SetDeadline(time.Time{}); err != nil {
		return err
	}
	p.startReader(func() error { return countReceipts(c.NetConn(), storedCounter) })
	var frames []byte
	names, nextQueue := queueNames(queueCount), 0
	// The SEND frames are encoded in advance, cycling through the queues. Each write takes up to maxInFlight
	// consecutive frames and may start at the frame of any queue. The extra queueCount frames leave room for that
	// offset.
	frameCount := maxInFlight + queueCount
	for i := range frameCount {
		frames = append(frames, encodeSendFrames(1, "/queue/"+names[i%queueCount], "receipt:1\n"+headers)...)
	}
	frameSize := len(frames) / frameCount
	p.send = func(n int) error {
		offset := nextQueue * frameSize
		nextQueue = (nextQueue + n) % queueCount
		_, err := c.NetConn().Write(frames[offset : offset+n*frameSize])
		return err
	}
	return nil
}

// startSyncAlwaysNATS starts a NATS server that syncs every write to disk.
func startSyncAlwaysNATS(b *testing.B, dir string) durableServer {
	b.Helper()
	binary, err := testserver.Build("nats-server", "github.com/nats-io/nats-server/v2")
	if err != nil {
		b.Fatal(err)
	}
	address := testnet.FreeAddresses(b, 1)[0]
	config := rig.WriteFile(b, "nats.conf", fmt.Sprintf("listen: %q\njetstream { store_dir: %q, sync_interval: always, max_file_store: 1TB }\n",
		address, createSubdir(b, dir, "nats")))
	cmd := exec.Command(binary, "-c", config)
	if _, err := testserver.StartOnServerCore(cmd.Start); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		_ = cmd.Process.Signal(os.Interrupt)
		// The error of Wait is ignored, because it only says that the process was interrupted.
		_ = cmd.Wait()
	})
	poll.Until(b, func() error {
		nc, err := net.Dial("tcp", address)
		if err == nil {
			_ = nc.Close()
		}
		return err
	})
	return durableServer{"sync_always", func(p *pipeline, stored *messageCounter, queues, window int) error {
		return connectJetStreamProducer(p, stored, "nats://"+address, queues, window)
	}}
}

// connectJetStreamProducer creates streams that are configured like natstomp's queues. It then connects a producer that
// publishes to these streams round-robin and counts its PubAcks in storedCounter.
func connectJetStreamProducer(p *pipeline, storedCounter *messageCounter, url string, queueCount, maxInFlight int) error {
	nc, err := connectNATS(p, url)
	if err != nil {
		return err
	}
	js, err := jetstream.New(nc, jetstream.WithPublishAsyncMaxPending(maxInFlight+1),
		jetstream.WithPublishAsyncAckHandler(func(jetstream.JetStream, *nats.Msg, *jetstream.PubAck) { storedCounter.add(1) }),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, _ *nats.Msg, err error) { p.fail(err) }))
	if err != nil {
		return err
	}
	names, nextQueue := queueNames(queueCount), 0
	for i, name := range names {
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{
			Name: fmt.Sprintf("Q_%d_%d_%d", queueCount, maxInFlight, i), Subjects: []string{name + "." + strconv.Itoa(maxInFlight)}, Retention: jetstream.WorkQueuePolicy,
			MaxBytes: 1 << 30, Discard: jetstream.DiscardNew, AllowAtomicPublish: true, AllowMsgTTL: true,
		})
		cancel()
		if err != nil {
			return err
		}
		names[i] = name + "." + strconv.Itoa(maxInFlight)
	}
	p.send = func(n int) error {
		for range n {
			if _, err := js.PublishAsync(names[nextQueue], payload); err != nil {
				return err
			}
			nextQueue = (nextQueue + 1) % queueCount
		}
		return nil
	}
	return nil
}
