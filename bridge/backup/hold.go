package backup

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
)

// This file makes all nodes hold their stream.Gate while a backup reads the last changes; see moment.go.

const (
	// HoldRequestName names the request with which a backup holds and releases the changes on all nodes.
	HoldRequestName = "backup"
	// maxHoldTime is the time after which a node ends a hold by itself, because the backup may have crashed. It is well
	// below the ack wait, and below the time that clients usually wait for a RECEIPT.
	maxHoldTime = 5 * time.Second
	// holdPollInterval is how often a backup asks whether the running transactions have ended.
	holdPollInterval = 2 * time.Millisecond
)

var errHoldTimeout = fmt.Errorf("clients would have had to pause for more than %v; "+
	"repeat the backup when the load is lower and all running nodes are healthy", maxHoldTime)

// holdRequest begins, checks or ends a hold. Ending an unknown hold has no effect.
type holdRequest struct {
	ID      string
	Release bool
}

// holdResponse is the state of a node when a holdRequest arrives.
type holdResponse struct {
	// IsClosed is true if the node takes part in the hold and its transactions have ended. Unless the request ends the
	// hold, the other fields are then set.
	IsClosed bool
	Applied  transaction.RecordSet
	Acked    map[string][]stream.AckedMessage
}

// HandleHoldRequest is the cluster.Handler for HoldRequestName.
func (n *Node) HandleHoldRequest(data []byte) []byte {
	var request holdRequest
	if json.Unmarshal(data, &request) != nil {
		return nil
	}
	var response holdResponse
	if request.Release {
		response.IsClosed = n.endHold(request.ID)
	} else if n.beginHold(request.ID) {
		response = holdResponse{IsClosed: true, Applied: n.cfg.Redo.AppliedRecords(), Acked: n.streams.RecentAcks()}
	}
	data, _ = json.Marshal(response) // All fields can be encoded.
	return data
}

// beginHold begins a hold, unless it is already running.
func (n *Node) beginHold(id string) (isClosed bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.holds[id] == nil {
		release := n.streams.Gate.Hold()
		timer := time.AfterFunc(maxHoldTime, func() { n.endHold(id) })
		n.holds[id] = func() {
			timer.Stop()
			release()
		}
	}
	return n.streams.Gate.IsClosed()
}

func (n *Node) endHold(id string) (wasClosed bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	release := n.holds[id]
	if release == nil {
		return false
	}
	delete(n.holds, id)
	defer release()
	return n.streams.Gate.IsClosed()
}

// whileHeld calls read while no node changes the stored messages, and passes it the responses of the nodes. It returns
// an error if a node may have made a change even so.
func (n *Node) whileHeld(ctx context.Context, read func(context.Context, []holdResponse) error) error {
	// The nodes start their timers later, so none ends its hold before this timeout.
	ctx, cancel := context.WithTimeoutCause(ctx, maxHoldTime, errHoldTimeout)
	defer cancel()
	id := rand.Text()
	responses, err := n.holdAll(ctx, id)
	if err == nil {
		err = read(ctx, responses)
	}
	if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	responses, releaseErr := n.requestHold(n.streams.Lifetime(), holdRequest{ID: id, Release: true})
	switch {
	case err != nil:
		return err
	case releaseErr == nil && slices.ContainsFunc(responses, isOpen):
		return errors.New("a node has started or reconnected meanwhile; repeat the backup")
	}
	return releaseErr
}

func isOpen(r holdResponse) bool { return !r.IsClosed }

func (n *Node) holdAll(ctx context.Context, id string) ([]holdResponse, error) {
	for {
		responses, err := n.requestHold(ctx, holdRequest{ID: id})
		if err != nil || !slices.ContainsFunc(responses, isOpen) {
			return responses, err
		}
		if err := sleep(ctx, holdPollInterval); err != nil {
			return nil, err
		}
	}
}

// checkCanHold returns an error if a node would not take part in a hold. It pauses no client.
func (n *Node) checkCanHold(ctx context.Context) error {
	_, err := n.requestHold(ctx, holdRequest{Release: true})
	silent, ok := errors.AsType[silentNodes](err)
	if !ok {
		return err
	}
	// All versions respond to this request. No restore has an empty ID.
	responses, _, _ := n.requestAll(ctx, pauseRequest{Resume: true})
	for _, node := range silent {
		if _, isRunning := responses[node]; isRunning {
			return refusef("node %s runs an older version of natstomp, so the backup could miss messages that move; "+
				"finish the upgrade, or stop that node", node)
		}
	}
	return refusal(err.Error())
}

// silentNodes is the error for nodes that have not responded to a holdRequest.
type silentNodes []string

func (s silentNodes) Error() string {
	return "a backup needs all running nodes, but these did not respond: " + strings.Join(s, ", ") +
		"; repeat the backup when they are back, or have been down for a minute"
}

// requestHold sends a request to all nodes. A node that has lost its connection to NATS can change nothing, and is not
// awaited.
func (n *Node) requestHold(ctx context.Context, request holdRequest) ([]holdResponse, error) {
	data, _ := json.Marshal(request) // All fields can be encoded.
	list, unresponsiveNodes, err := n.cfg.Nodes.RequestAll(ctx, HoldRequestName, data)
	if len(unresponsiveNodes) > 0 {
		return nil, silentNodes(unresponsiveNodes)
	}
	responses := make([]holdResponse, len(list))
	for i, r := range list {
		err = errors.Join(err, json.Unmarshal(r.Data, &responses[i]))
	}
	return responses, err
}
