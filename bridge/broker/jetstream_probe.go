package broker

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

const (
	// minServerVersion is the oldest supported nats-server. In older ones, purging one subject of a consumer with two
	// filters makes the consumer skip its other messages.
	minServerVersion = "2.14.7"
	// replicaPlacementTimeout is how long `nats.replicas: auto` waits for a cluster that may still be forming.
	replicaPlacementTimeout = 5 * time.Second
)

// ErrServerTooOld means that natstomp does not support the version of the external NATS server.
var ErrServerTooOld = errors.New("the NATS server is too old")

// JetStream error codes which mean that the requested number of replicas cannot be placed.
const (
	errCodeNoPeers               = 10005
	errCodeReplicasNotSupported  = 10074
	errCodeInsufficientResources = 10023
)

// Replicas returns the replica count of the streams that natstomp creates. It is 0 until ProbeJetStream has succeeded,
// and always 0 for the embedded server of a single node.
func (b *Broker) Replicas() int { return int(b.replicaCount.Load()) }

// ProbeJetStream checks that JetStream is available in the cluster or on the external NATS server, and chooses the
// replica count. natstomp cannot work until it has succeeded, so the caller must retry after an error. For the embedded
// server of a single node it is a no-op.
func (b *Broker) ProbeJetStream(ctx context.Context) error {
	if !b.IsShared() || b.Replicas() > 0 {
		return nil
	}
	if err := b.checkConnected(); err != nil {
		return err
	}
	probe := b.probeExternal
	if b.IsCluster() {
		probe = b.probeCluster
	}
	replicas, err := probe(ctx)
	if err != nil {
		b.lastProbeErr.Store(&err)
		return err
	}
	b.replicaCount.Store(int32(replicas))
	return nil
}

// probeExternal checks the server's version, its login and the access to JetStream, and returns the replica count for
// new streams.
func (b *Broker) probeExternal(ctx context.Context) (replicas int, err error) {
	if v := b.ServerVersion(); isServerTooOld(v) {
		return 0, fmt.Errorf("%w: it has version %s, and natstomp needs %s or later", ErrServerTooOld, v, minServerVersion)
	}
	if b.requiresLogin {
		if err := b.checkRefusesStrangers(ctx); err != nil {
			return 0, err
		}
	}
	if _, err := b.JS.AccountInfo(ctx); err != nil {
		return 0, fmt.Errorf("%w: checking JetStream access for the NATS account: %s", ErrNotReady, err.Error())
	}
	return b.chooseReplicaCount(ctx)
}

// chooseReplicaCount returns the value of nats.replicas. For "auto" it returns 3 if three replicas can be placed, and
// otherwise 1.
func (b *Broker) chooseReplicaCount(ctx context.Context) (int, error) {
	if b.cfg.Replicas != "auto" {
		return strconv.Atoi(b.cfg.Replicas)
	}
	if b.DataConn.ConnectedClusterName() == "" {
		return 1, nil // A server without a cluster can hold only one replica.
	}
	tick := time.NewTicker(500 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(replicaPlacementTimeout); ; {
		err := b.probeReplicaCount(ctx, 3)
		if err == nil {
			return 3, nil
		}
		if !isReplicaPlacementError(err) {
			return 0, fmt.Errorf("%w: nats.replicas: %s", ErrNotReady, err.Error())
		}
		if time.Now().After(deadline) {
			b.log.Warn("NATS cannot place 3 replicas, so new streams will have 1; set nats.replicas to 3 to wait for the cluster instead", "err", err)
			return 1, nil
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

// probeReplicaCount creates and deletes a stream with the given replica count.
func (b *Broker) probeReplicaCount(ctx context.Context, replicas int) error {
	name := "natstomp_probe_" + rand.Text()
	_, err := b.JS.CreateStream(ctx, jetstream.StreamConfig{
		Name:     name,
		Subjects: []string{"_natstomp.probe." + name},
		Storage:  jetstream.MemoryStorage,
		MaxBytes: 1 << 10,
		Replicas: replicas,
	})
	if err != nil {
		return err
	}
	return b.JS.DeleteStream(ctx, name)
}

func isReplicaPlacementError(err error) bool {
	var apiErr *jetstream.APIError
	return errors.As(err, &apiErr) &&
		(apiErr.ErrorCode == errCodeNoPeers || apiErr.ErrorCode == errCodeReplicasNotSupported || apiErr.ErrorCode == errCodeInsufficientResources)
}

// isServerTooOld reports whether a version such as 2.14.1 or 2.14.1-RC.1 is below minServerVersion. It returns false if
// the version cannot be parsed.
func isServerTooOld(version string) bool {
	var actualVersionParts, minVersionParts [3]int
	n, _ := fmt.Sscanf(version, "%d.%d.%d", &actualVersionParts[0], &actualVersionParts[1], &actualVersionParts[2])
	// Parsing cannot fail, because minServerVersion is a well-formed constant.
	_, _ = fmt.Sscanf(minServerVersion, "%d.%d.%d", &minVersionParts[0], &minVersionParts[1], &minVersionParts[2])
	return n > 1 && slices.Compare(actualVersionParts[:], minVersionParts[:]) < 0
}
