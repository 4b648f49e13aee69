package broker

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats.go/jetstream"
)

const (
	// minServerVersion is the oldest supported nats-server. In older ones, purging one subject of a consumer with two
	// filters makes the consumer skip its other messages.
	minServerVersion = "2.14.7"
	// replicaPlacementTimeout is how long `nats.replicas: auto` waits for a cluster that may still be forming.
	replicaPlacementTimeout = 5 * time.Second
	// replicaPlacementInterval is the time between two probes during that wait.
	replicaPlacementInterval = 500 * time.Millisecond
)

// ErrServerTooOld means that natstomp does not support the version of the external NATS server.
var ErrServerTooOld = errors.New("the NATS server is too old")

// JetStream error codes which mean that the requested number of replicas cannot be placed.
const (
	errCodeNoPeers              = 10005
	errCodeNoLeader             = 10008
	errCodeReplicasNotSupported = 10074
	errCodeNoTier               = 10120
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

// chooseReplicaCount returns the value of nats.replicas. For "auto" it returns how many replicas NATS can hold.
//
// A server that is down, a full disk and an exhausted quota do not lower the count. NATS then refuses new streams until
// the problem is solved, and the existing streams keep working.
func (b *Broker) chooseReplicaCount(ctx context.Context) (int, error) {
	if b.cfg.Replicas != "auto" {
		return strconv.Atoi(b.cfg.Replicas)
	}
	deadline := time.Now().Add(replicaPlacementTimeout)
	for {
		replicas, limit, err := b.findReplicaCount(ctx)
		refusal, isRefused := errors.AsType[*jetstream.APIError](err)
		switch {
		case isRefused && refusal.ErrorCode != errCodeNoLeader:
			b.log.Warn("NATS refuses new streams at the moment", "replicas", replicas, "err", err)
			return replicas, nil
		case err != nil:
			return 0, fmt.Errorf("%w: nats.replicas: %s", ErrNotReady, err.Error())
		case limit == nil:
			return replicas, nil
		case time.Now().After(deadline):
			b.log.Warn("NATS cannot hold 3 replicas; streams get more as soon as it can", "replicas", replicas, "err", limit)
			return replicas, nil
		}
		select {
		case <-time.After(replicaPlacementInterval):
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

// UpdateReplicas adjusts the result of Replicas if nats.replicas is "auto", and external NATS has grown or has stopped
// refusing new streams. Call it periodically, from one goroutine, after ProbeJetStream has succeeded.
func (b *Broker) UpdateReplicas(ctx context.Context) error {
	if !b.IsExternal() || b.cfg.Replicas != "auto" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, replicaPlacementTimeout)
	defer cancel()
	replicas, _, err := b.findReplicaCount(ctx)
	if err == nil {
		b.replicaCount.Store(int32(replicas))
	}
	return err
}

// findReplicaCount returns how many replicas external NATS can hold, up to defaultClusterReplicas. It never returns
// fewer than NATS has placed before. If a cluster cannot hold more, limit is the reason. With an error, replicas is the
// count whose probe has failed.
func (b *Broker) findReplicaCount(ctx context.Context) (replicas int, limit, err error) {
	minReplicas := max(b.external.placedReplicas, 1)
	if b.isStandalone() {
		return minReplicas, nil, nil
	}
	for replicas = defaultClusterReplicas; replicas > minReplicas; replicas-- {
		err := b.probeReplicaCount(ctx, replicas)
		refusal, isRefused := errors.AsType[*jetstream.APIError](err)
		switch {
		case err == nil:
			b.external.placedReplicas = replicas
			return replicas, limit, nil
		case isRefused && refusal.ErrorCode == errCodeReplicasNotSupported:
			return minReplicas, nil, nil
		case !isRefused || !isReplicaLimit(refusal):
			return replicas, nil, err
		}
		limit = err
	}
	return replicas, limit, nil
}

// isStandalone reports whether JetStream runs on the connected server alone. A leaf node has no cluster either, but can
// pass the requests on to one.
func (b *Broker) isStandalone() bool {
	hasJetStream, _ := b.DataConn.ConnectedServerJetStream()
	return hasJetStream && b.DataConn.ConnectedClusterName() == "" && b.APIPrefix() == jetstream.DefaultAPIPrefix
}

// probeReplicaCount creates and deletes a stream with the given replica count. The stream is on disk like natstomp's
// others, because many servers have no memory store.
func (b *Broker) probeReplicaCount(ctx context.Context, replicas int) error {
	name := "natstomp_probe_" + rand.Text()
	_, err := b.JS.CreateStream(ctx, jetstream.StreamConfig{
		Name:     name,
		Subjects: []string{"_natstomp.probe." + name},
		Storage:  jetstream.FileStorage,
		MaxBytes: 1 << 10,
		Replicas: replicas,
	})
	if err != nil {
		return err
	}
	return b.JS.DeleteStream(ctx, name)
}

// isReplicaLimit reports whether the size of the cluster, the tags of its servers or the tiers of the account rule out
// a replica count. nats-server gives the reasons for errCodeNoPeers only as text. Its "miscellaneous issue" is a member
// that has been down since the leader started, or one that has reached max_ha_assets.
func isReplicaLimit(err *jetstream.APIError) bool {
	isMentioned := func(reason string) bool { return strings.Contains(err.Description, reason) }
	isTemporary := slices.ContainsFunc([]string{"peer offline", "insufficient storage", "miscellaneous issue"}, isMentioned)
	return err.ErrorCode == errCodeNoTier || err.ErrorCode == errCodeNoPeers && !isTemporary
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
