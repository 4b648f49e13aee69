package backup

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/cluster"
	"github.com/natstomp/natstomp/bridge/stream"
)

const (
	// PauseRequestName names the request with which a restore pauses and resumes all nodes.
	PauseRequestName = "restore"
	// The restoring node repeats its request after each renewalInterval. A node resumes by itself after pauseTimeout
	// without a request, because the restoring node may have crashed.
	renewalInterval, pauseTimeout = time.Second, 15 * time.Second
	// pauseChangeTimeout limits the wait for all nodes to close their connections, or to reload the streams.
	pauseChangeTimeout = 5 * time.Minute
	// sweepSuspension is how long a node moves no expired messages after a request of a restore or a migration.
	sweepSuspension = 5 * time.Second
)

// pauseRequest asks a node to pause for a restore, or to resume.
type pauseRequest struct {
	RestoreID string
	Resume    bool
	// CheckReplicas asks for pauseResponse.IsBehind.
	CheckReplicas bool
}

// pauseResponse is the state of a node after a pauseRequest.
type pauseResponse struct {
	RestoreID    string // the restore for which the node is paused, or empty
	HasNoClients bool
	IsSweeping   bool // the node is still moving expired messages
	IsBehind     bool // the node has yet to catch up with some stream or consumer
	ReloadError  string
}

// pause is the time during which a node refuses clients for a restore.
type pause struct {
	restoreID    string
	timer        *time.Timer // calls end after pauseTimeout
	end          context.CancelFunc
	hasNoClients bool // guarded by Node.mu
}

// CheckNotRestoring returns ErrRestoring while a restore is running on any node. It does not block.
func (n *Node) CheckNotRestoring() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.pause != nil {
		return ErrRestoring
	}
	return nil
}

// HandlePauseRequest is the cluster.Handler for PauseRequestName.
func (n *Node) HandlePauseRequest(data []byte) []byte {
	var request pauseRequest
	if json.Unmarshal(data, &request) != nil || request.RestoreID == "" && !request.Resume {
		return nil
	}
	var response pauseResponse
	if request.CheckReplicas && n.cfg.Broker.IsCluster() {
		response.IsBehind = !cluster.InspectStore(n.cfg.Broker).IsCurrent
	}
	if !request.Resume {
		response.IsSweeping = n.cfg.Bridge.Queues.SuspendSweeps(sweepSuspension)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.pause == nil && !request.Resume {
		ctx, end := context.WithCancel(n.streams.Lifetime())
		p := &pause{restoreID: request.RestoreID, timer: time.AfterFunc(pauseTimeout, end), end: end}
		n.pause, n.reloadError = p, nil
		n.streams.StartGoroutine(func() { n.runPause(ctx, p) })
	}
	if p := n.pause; p != nil {
		response.RestoreID, response.HasNoClients = p.restoreID, p.hasNoClients
		if p.restoreID == request.RestoreID && request.Resume {
			p.end()
		} else if p.restoreID == request.RestoreID {
			p.timer.Reset(pauseTimeout)
		}
	} else if n.reloadError != nil {
		response.ReloadError = n.reloadError.Error()
	}
	data, _ = json.Marshal(response) // Strings and booleans can always be encoded.
	return data
}

// runPause disconnects the clients, waits until ctx ends, and reloads the streams.
func (n *Node) runPause(ctx context.Context, p *pause) {
	n.cfg.Logger.Info("refusing clients while a backup is restored")
	// The consumers of a restored stream appear later than its messages, which would look unneeded until then.
	resumeTrimming := n.cfg.Bridge.StoredTopics.PauseTrimming()
	defer resumeTrimming()
	endRestore := n.cfg.Broker.BeginRestore()
	defer endRestore()
	_, err := n.cfg.CloseClients(ctx)
	n.mu.Lock()
	p.hasNoClients = err == nil
	n.mu.Unlock()
	<-ctx.Done()
	if err = n.reloadStreams(n.lifetime); err != nil && n.lifetime.Err() == nil {
		n.cfg.Logger.Error("failed to load the streams after a restore; restart this node", "err", err)
	}
	n.mu.Lock()
	p.timer.Stop()
	n.pause, n.reloadError = nil, err
	n.mu.Unlock()
	n.cfg.Logger.Info("accepting clients again")
}

// reloadStreams replaces what this node remembers about the streams that a restore has replaced or deleted, and syncs
// the store.
func (n *Node) reloadStreams(ctx context.Context) error {
	n.cfg.Bridge.ForgetDefaultHostName()
	err := stream.TryInParallel(ctx, maxParallelRequests, n.streams.KnownStreams(), func(_ context.Context, st *stream.Stream) error {
		if st.EnsureExists == nil {
			return nil
		}
		_, err := n.streams.FindStream(st.Name)
		if errors.Is(err, jetstream.ErrStreamNotFound) {
			st.ExpectDeletion()
		}
		return n.streams.Retry(st.EnsureExists)
	})
	return errors.Join(err, n.cfg.Bridge.DiscoverStreams(ctx), n.cfg.Broker.Sync())
}

// whilePaused calls restore while no node has clients. It returns after all nodes have resumed.
func (n *Node) whilePaused(ctx context.Context, restore func(context.Context) error) error {
	id := rand.Text()
	err := n.pauseAll(ctx, id)
	if err == nil {
		stopRenewals := n.renew(pauseRequest{RestoreID: id})
		err = restore(ctx)
		stopRenewals()
	}
	resumeErr := n.resumeAll(ctx, id)
	if err == nil && resumeErr != nil {
		return fmt.Errorf("the backup is restored, but %w", resumeErr)
	}
	return err
}

// renew repeats a request to all nodes until stop is called.
func (n *Node) renew(request pauseRequest) (stop func()) {
	ctx, cancel := context.WithCancel(n.streams.Lifetime())
	var renewals sync.WaitGroup
	renewals.Go(func() {
		for range stream.Ticks(ctx, renewalInterval) {
			// A node that keeps missing the requests has lost contact with NATS, and can neither accept clients nor
			// move messages.
			_, _, _ = n.requestAll(ctx, request)
		}
	})
	return func() {
		cancel()
		renewals.Wait()
	}
}

// checkAllNodesRunning returns an error if a node of an embedded cluster is down. JetStream may choose that node to
// receive a stream, and the restore would then fail after it has deleted the streams that it replaces.
func (n *Node) checkAllNodesRunning(ctx context.Context) error {
	if !n.cfg.Broker.IsCluster() {
		return nil
	}
	responses, _, err := n.requestAll(ctx, pauseRequest{Resume: true}) // No restore has an empty ID.
	if size := n.cfg.Broker.Members().Size; err == nil && len(responses) < size {
		return refusef(`a restore needs all %d nodes of the cluster, but only %d responded; see "natstomp cluster status"`, size, len(responses))
	}
	return err
}

// waitForNodesToCatchUp waits until each node of an embedded cluster reports that its replicas are current. The leader
// of a restored stream is not a reliable source, because it can miss a replica's first request for the messages. The
// leader then reports the empty replica as current until the replica asks again 5 s later.
//
// The wait ends with a warning after timeout, because a node may be behind in a stream that was not restored.
func (n *Node) waitForNodesToCatchUp(ctx context.Context, timeout time.Duration) error {
	for deadline := time.Now().Add(timeout); n.cfg.Broker.IsCluster(); {
		responses, behindNodes, err := n.requestAll(ctx, pauseRequest{Resume: true, CheckReplicas: true}) // No restore has an empty ID.
		for node, response := range responses {
			if response.IsBehind {
				behindNodes = append(behindNodes, node)
			}
		}
		if err == nil && len(behindNodes) == 0 {
			break
		}
		if time.Now().After(deadline) {
			n.cfg.Logger.Warn("the restore ends before all nodes have caught up", "nodes", behindNodes, "err", err)
			break
		}
		if err := sleep(ctx, 10*pollInterval); err != nil {
			return err
		}
	}
	return nil
}

func (n *Node) pauseAll(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, pauseChangeTimeout)
	defer cancel()
	for silentRounds := 0; ; {
		responses, unresponsiveNodes, err := n.requestAll(ctx, pauseRequest{RestoreID: id})
		if err != nil {
			return err
		}
		isPaused := len(unresponsiveNodes) == 0
		if !isPaused {
			if silentRounds++; silentRounds == maxAttempts {
				return fmt.Errorf("a restore needs all running nodes, but these did not respond: %s", strings.Join(unresponsiveNodes, ", "))
			}
		}
		for node, response := range responses {
			if response.RestoreID != id {
				return refusef("node %s takes part in another restore", node)
			}
			isPaused = isPaused && response.HasNoClients && !response.IsSweeping
		}
		if isPaused {
			return nil
		}
		if err := sleep(ctx, pollInterval); err != nil {
			return fmt.Errorf("waiting for the nodes to disconnect their clients: %w", err)
		}
	}
}

// resumeAll asks the nodes to resume, even if ctx has ended. It waits for those that respond.
func (n *Node) resumeAll(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, pauseChangeTimeout)
	defer cancel()
	for {
		responses, _, err := n.requestAll(ctx, pauseRequest{RestoreID: id, Resume: true})
		isPaused := false
		for node, response := range responses {
			isPaused = isPaused || response.RestoreID == id
			if response.ReloadError != "" {
				err = fmt.Errorf("node %s failed to load the streams and must be restarted: %s", node, response.ReloadError)
			}
		}
		if !isPaused {
			return err
		}
		if err := sleep(ctx, pollInterval); err != nil {
			return fmt.Errorf("not all nodes accept clients yet: %w", err)
		}
	}
}

// requestAll sends a request to all nodes, and returns the responses by node name.
func (n *Node) requestAll(ctx context.Context, request pauseRequest) (_ map[string]pauseResponse, unresponsiveNodes []string, err error) {
	data, err := json.Marshal(request)
	if err != nil {
		return nil, nil, err
	}
	list, unresponsiveNodes, err := n.cfg.Nodes.RequestAll(ctx, PauseRequestName, data)
	responses := make(map[string]pauseResponse, len(list))
	for _, r := range list {
		var response pauseResponse
		if json.Unmarshal(r.Data, &response) == nil {
			responses[r.Node] = response
		}
	}
	return responses, unresponsiveNodes, err
}
