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

	"github.com/natstomp/natstomp/test/interop/judges"
	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

// BenchmarkDurable measures what durability fsync costs: receipts of one producer beside the PubAcks of a NATS server that syncs always, and
// beside RabbitMQ where that is installed. All are on one new ext4, which needs root; else on the disk of the temporary directory.
func BenchmarkDurable(b *testing.B) {
	server(b) // It says which cores are used.
	dir := durableDir(b)
	peers := []durablePeer{startNatstomp(b, dir), startSyncAlways(b, dir)}
	if _, err := os.Stat(rabbitmq); err == nil && !smoke() {
		peers = append(peers, startRabbitMQ(b, dir))
	}
	for _, w := range []struct{ queues, window int }{{1, 100}, {1, 1}, {50, 512}} {
		b.Run(fmt.Sprintf("queues=%d/window=%d", w.queues, w.window), func(b *testing.B) { benchDurable(b, peers, w.queues, w.window) })
	}
}

// rabbitmq is where Debian has it.
const rabbitmq = "/usr/lib/rabbitmq/bin/rabbitmq-server"

// durablePeer is a server that has what it confirms on disk.
type durablePeer struct {
	name string
	open func(p *peer, stored *sink, queues, window int) error
}

func benchDurable(b *testing.B, servers []durablePeer, queues, window int) {
	defer useCores()()
	peers := make([]*queuePeer, len(servers))
	results := make([]queueResults, len(servers))
	for i, s := range servers {
		p := &queuePeer{peer: newPeer(s.name)}
		p.stored = p.sink()
		b.Cleanup(p.close)
		if err := s.open(p.peer, p.stored, queues, window); err != nil {
			b.Fatalf("%s: %v", s.name, err)
		}
		peers[i] = p
	}
	turn := func(i int, d time.Duration) {
		ctx, cancel := context.WithTimeout(context.Background(), d+grace)
		defer cancel()
		if _, err := peers[i].store(ctx, window, d, &results[i]); err != nil {
			b.Fatal(err)
		}
	}
	for i := range peers {
		turn(i, slice)
		results[i] = queueResults{}
	}
	rounds(b, func(d time.Duration) {
		for i := range peers {
			turn(i, d)
		}
	})
	for i, p := range peers {
		b.ReportMetric(median(results[i].stored), p.name+"_receipts/s")
		if i > 0 {
			reportRatio(b, median(results[0].stored), median(results[i].stored), "ratio_to_"+p.name)
		}
		if window == 1 {
			b.ReportMetric(median(results[i].waits), p.name+"_p50_us")
			reportRatio(b, median(results[0].waits), median(results[i].waits), "p50_ratio_to_"+p.name)
		}
	}
}

// durableDir is a directory on an ext4 of its own, with a journal, as most disks have it.
func durableDir(b *testing.B) string {
	b.Helper()
	if os.Geteuid() != 0 || smoke() {
		return b.TempDir()
	}
	image := filepath.Join(b.TempDir(), "ext4")
	if err := errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, 8<<30)); err != nil {
		b.Fatal(err)
	}
	rig.NewFileSystem(b, "ext4", image)
	dir, end := rig.Mount(b, image)
	b.Cleanup(end)
	return dir
}

// subdirectory makes a directory for one server.
func subdirectory(b *testing.B, dir, name string) string {
	b.Helper()
	dir = filepath.Join(dir, name)
	if err := os.Mkdir(dir, 0o750); err != nil {
		b.Fatal(err)
	}
	return dir
}

// queueNames are names of equal length.
func queueNames(queues int) (names []string) {
	for i := range queues {
		names = append(names, fmt.Sprintf("durable.%d.%02d", queues, i))
	}
	return names
}

func startNatstomp(b *testing.B, dir string) durablePeer {
	b.Helper()
	var srv *testserver.Server
	_, err := onServerCore(func() (err error) {
		srv, err = testserver.Launch(subdirectory(b, dir, "natstomp"), "--nats-embedded-durability", "fsync")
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
	return durablePeer{"natstomp", func(p *peer, stored *sink, queues, window int) error {
		return sendReceipted(p, stored, srv.TCPAddr, "", queues, window)
	}}
}

func startRabbitMQ(b *testing.B, dir string) durablePeer {
	b.Helper()
	var broker *judges.Broker
	_, err := onServerCore(func() (err error) {
		broker, err = judges.StartRabbitMQ(subdirectory(b, dir, "rabbitmq"))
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
	return durablePeer{"rabbitmq", func(p *peer, stored *sink, queues, window int) error {
		return sendReceipted(p, stored, broker.Address(), "persistent:true\n", queues, window) // Only RabbitMQ has to be told.
	}}
}

// sendReceipted has a producer that sends to the queues in turn, with these lines of headers, and counts receipts.
func sendReceipted(p *peer, stored *sink, address, headers string, queues, window int) error {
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
	p.read(func() error { return countReceipts(c.NetConn(), stored) })
	var octets []byte
	names, next := queueNames(queues), 0
	most := window + queues // So that a window fits in from any of the queues on.
	for i := range most {
		octets = append(octets, sendFrames(1, "/queue/"+names[i%queues], "receipt:1\n"+headers)...)
	}
	size := len(octets) / most
	p.send = func(n int) error {
		from := next * size
		next = (next + n) % queues
		_, err := c.NetConn().Write(octets[from : from+n*size])
		return err
	}
	return nil
}

// startSyncAlways starts a NATS server that syncs each write.
func startSyncAlways(b *testing.B, dir string) durablePeer {
	b.Helper()
	program, err := testserver.Build("nats-server", "github.com/nats-io/nats-server/v2")
	if err != nil {
		b.Fatal(err)
	}
	address := net.JoinHostPort("127.0.0.1", strconv.Itoa(rig.FreePorts(b, 1)[0]))
	config := rig.WriteFile(b, "nats.conf", fmt.Sprintf("listen: %q\njetstream { store_dir: %q, sync_interval: always, max_file_store: 1TB }\n",
		address, subdirectory(b, dir, "nats")))
	cmd := exec.Command(program, "-c", config)
	if _, err := onServerCore(cmd.Start); err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		_ = cmd.Process.Signal(os.Interrupt)
		_ = cmd.Wait() // It says how it was ended.
	})
	poll.Until(b, func() error {
		nc, err := net.Dial("tcp", address)
		if err == nil {
			_ = nc.Close()
		}
		return err
	})
	return durablePeer{"sync_always", func(p *peer, stored *sink, queues, window int) error {
		return publishConfirmed(p, stored, "nats://"+address, queues, window)
	}}
}

// publishConfirmed has a producer that publishes to streams like natstomp's queues in turn and counts PubAcks.
func publishConfirmed(p *peer, stored *sink, url string, queues, window int) error {
	nc, err := connect(p, url)
	if err != nil {
		return err
	}
	js, err := jetstream.New(nc, jetstream.WithPublishAsyncMaxPending(window+1),
		jetstream.WithPublishAsyncAckHandler(func(jetstream.JetStream, *nats.Msg, *jetstream.PubAck) { stored.add(1) }),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, _ *nats.Msg, err error) { p.fail(err) }))
	if err != nil {
		return err
	}
	names, next := queueNames(queues), 0
	for i, name := range names {
		ctx, cancel := context.WithTimeout(context.Background(), grace)
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{
			Name: fmt.Sprintf("Q_%d_%d_%d", queues, window, i), Subjects: []string{name + "." + strconv.Itoa(window)}, Retention: jetstream.WorkQueuePolicy,
			MaxBytes: 1 << 30, Discard: jetstream.DiscardNew, AllowAtomicPublish: true, AllowMsgTTL: true,
		})
		cancel()
		if err != nil {
			return err
		}
		names[i] = name + "." + strconv.Itoa(window)
	}
	p.send = func(n int) error {
		for range n {
			if _, err := js.PublishAsync(names[next], body); err != nil {
				return err
			}
			next = (next + 1) % queues
		}
		return nil
	}
	return nil
}
