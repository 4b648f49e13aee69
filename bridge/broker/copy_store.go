package broker

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/dataformat"
	"github.com/natstomp/natstomp/bridge/internal/natsfields"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/connector/config"
)

// A cluster node confirms a message once it is in the Raft log, and stores it in the stream later. A single node
// ignores those logs. The copy of a cluster node therefore first runs as a cluster of its own, in which it leads every
// Raft group with a quorum of one. That also applies the newest entries, whose commit only the lost nodes knew of.

// replayInterval is how often the Raft groups of a copy are checked. Those that are unfinished when none has advanced
// for maxReplayPause are stuck.
const replayInterval, maxReplayPause = 50 * time.Millisecond, time.Minute

// CopyStore copies the store directory dir to the empty directory target, for use by a single node. It fails if a node
// is running in dir. The damage is that which it has found in the data of a cluster node, with paths in target. Unless
// allowDamage is true, a damaged copy is incomplete.
func CopyStore(ctx context.Context, target, dir string, maxPayload int, allowDamage bool) (damage []nodestore.Damage, _ error) {
	state, _, err := dataformat.ReadDirectory(dir)
	if err != nil {
		return nil, err
	}
	if _, err := os.Stat(filepath.Join(dir, "jetstream")); err != nil {
		return nil, fmt.Errorf("reading the data directory: %w", err)
	}
	lock, err := lockDir(dir)
	if err != nil {
		return nil, err
	}
	isCluster, err := nodestore.Copy(target, dir)
	if err = errors.Join(err, dataformat.SaveDirectory(target, state), lock.release()); err != nil || !isCluster {
		return nil, err
	}
	if damage, err = runAlone(ctx, target, maxPayload, allowDamage); err != nil {
		return nil, err
	}
	return damage, nodestore.MakeSingleNode(target)
}

// runAlone runs the cluster node in dir until it has applied its Raft logs. Only this process can log in to its ports.
func runAlone(ctx context.Context, dir string, maxPayload int, allowDamage bool) (damage []nodestore.Damage, _ error) {
	token := rand.Text()
	// Raft waits for a route, so the node gets one to a server without JetStream.
	neighbor, err := server.NewServer(&server.Options{
		Host: "127.0.0.1", Port: server.RANDOM_PORT, Authorization: token, NoSigs: true,
		Cluster: server.ClusterOpts{Name: ClusterName, Host: "127.0.0.1", Port: server.RANDOM_PORT, Username: ClusterName, Password: token, PoolSize: 1},
	})
	if err != nil {
		return nil, err
	}
	neighbor.Start()
	defer neighbor.Shutdown()
	if !neighbor.ReadyForConnections(startTimeout) {
		return nil, errors.New("reading the data of a cluster node needs free ports on 127.0.0.1")
	}
	b, err := Start(ctx, Config{Embedded: config.EmbeddedNATS{StoreDir: dir, Listen: "off"}, PublishTimeout: time.Minute}, Options{
		Logger: slog.New(slog.DiscardHandler), MaxPayload: maxPayload,
		Cluster: config.Cluster{Listen: "127.0.0.1:0", Routes: []string{neighbor.ClusterAddr().String()}, Token: token, AllowDamagedData: true},
	})
	if err != nil {
		return nil, err
	}
	certain := slices.IndexFunc(b.DamagedFiles, func(d nodestore.Damage) bool { return d.UnlessConsumed == 0 })
	if certain >= 0 && !allowDamage { // A damaged log can be stuck, which takes a minute to notice.
		return b.DamagedFiles[certain:], b.Stop(maxReplayPause, DeliveryWatermarks{})
	}
	unapplied, err := applyRaftLogs(ctx, b.srv)
	for _, d := range b.DamagedFiles {
		if d.UnlessConsumed == 0 || !b.wasEndConsumed(ctx, d) {
			damage = append(damage, d)
		}
	}
	for _, group := range unapplied {
		damage = append(damage, nodestore.UnappliedLog(b.storeDir, group))
	}
	return damage, errors.Join(err, b.Stop(maxReplayPause, DeliveryWatermarks{}))
}

// wasEndConsumed reports whether the consumer of a queue has passed the messages that d may lack. No other stream can
// show that, so only those pass that are emptied all the time and are in no backup.
func (b *Broker) wasEndConsumed(ctx context.Context, d nodestore.Damage) bool {
	if slices.Contains([]string{healthStreamName, "KV_" + LockBucket, "KV_" + LeaseBucket}, d.Stream) {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, ListTimeout)
	defer cancel()
	c, err := b.JS.Consumer(ctx, d.Stream, nodestore.QueueConsumerName)
	return err == nil && c.CachedInfo().Delivered.Stream >= d.UnlessConsumed
}

// applyRaftLogs makes a lone server apply all entries of its Raft logs. It returns the groups that are stuck.
func applyRaftLogs(ctx context.Context, srv *server.Server) (unapplied []string, _ error) {
	var lastSum uint64
	changedAt := time.Now()
	for ticks := time.Tick(replayInterval); ctx.Err() == nil; awaitTick(ctx, ticks) {
		var sum uint64
		unapplied = nil
		for group, node := range natsfields.RaftNodes(srv) {
			_, _, applied := node.Progress()
			sum += applied
			if !applyAlone(node) {
				unapplied = append(unapplied, group)
			}
		}
		// One group can give another work: the metadata starts streams, and an ack deletes a message.
		if sum != lastSum {
			lastSum = sum
			changedAt = time.Now()
		} else if len(unapplied) == 0 || time.Since(changedAt) > maxReplayPause {
			return unapplied, nil
		}
	}
	return nil, ctx.Err()
}

// applyAlone lets a member commit its log without the other members, and reports whether it has nothing left to apply.
func applyAlone(node server.RaftNode) bool {
	if !node.InRescue() {
		if _, _, err := node.RescueQuorum(1); err != nil { // The log is empty, or the member has no vote.
			_, committed, applied := node.Progress()
			return applied >= committed
		}
	}
	isDrained, _ := node.LogDrained(node.Term()) // It fails until the member is the leader.
	return isDrained
}
