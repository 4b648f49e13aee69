package cluster

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/broker"
)

// This file lets the nodes of a cluster cache a shared value, such as the list of stored topics. A node that
// has changed the value can wait until no other node uses an older copy, even if it cannot reach all of them.
//
// A node may use its copy only while it holds a lease. It asks all nodes to renew the lease twice a second, and sends a
// digest of its copy. The nodes that have the same digest grant the request, and a majority makes a lease. With each
// grant, a node also says whether it has granted a lease that is still running to a node with another digest. Any two
// majorities have a node in common, so once a majority has no such grant, every outdated lease has ended.
//
// Only members count, and a node grants a lease only to nodes that see the same members. Majorities from before and
// after one change of the members still have a node in common, but after two changes they may not. A node that has seen
// a change therefore assumes, for the duration of a lease, that there are grants of which it does not know.

const (
	// agreementLeaseDuration is also the longest time for which a failed node delays WaitForAgreement.
	agreementLeaseDuration = 3 * time.Second
	agreementRenewInterval = 500 * time.Millisecond
)

// AgreementConfig configures an Agreement. All fields are required.
type AgreementConfig struct {
	// Conn carries the requests on Subject, and the grants on a subject below it.
	Conn    *nats.Conn
	Subject string
	// Members returns the current members. It must not block.
	Members func() broker.Members
	// OnMismatch is called when another node has a different digest. It must not block. The caller should read the
	// value again, and call SetDigest.
	OnMismatch func()
}

// Agreement is one node's side of the protocol. Its methods are safe for concurrent use.
type Agreement struct {
	cfg       AgreementConfig
	startedAt time.Time     // All times are durations since startedAt, so they are monotonic.
	leaseEnd  atomic.Int64  // a time.Duration
	renew     chan struct{} // makes Run send a request now

	mu      sync.Mutex
	digest  string                    // guarded by mu; empty until SetDigest is called
	peers   map[string]*agreementPeer // guarded by mu; by ID, including this node
	granted chan struct{}             // guarded by mu; closed and replaced when a grant arrives
	// members is the latest result of cfg.Members, whose IDs last changed at changedAt. Both are guarded by mu.
	members   broker.Members
	changedAt time.Duration
}

// agreementPeer is what a node knows about another node.
type agreementPeer struct {
	digest           string        // from its latest request
	sentGrantEnd     time.Duration // when this node's latest grant to it ends
	receivedGrantEnd time.Duration // when its latest grant to this node ends
	agreedAt         time.Duration // when its latest grant with IsAgreed was requested
}

// agreementMessage is a request, or the grant that responds to it.
type agreementMessage struct {
	From        string
	MemberIDs   []string
	Digest      string
	RequestedAt time.Duration
	// IsAgreed is true in a grant if all running grants of its sender are to nodes that now have Digest.
	IsAgreed bool
}

// NewAgreement returns an Agreement. It takes part once Run and SetDigest have been called.
func NewAgreement(cfg AgreementConfig) *Agreement {
	return &Agreement{cfg: cfg, startedAt: time.Now(), renew: make(chan struct{}, 1), peers: make(map[string]*agreementPeer), granted: make(chan struct{})}
}

// SetDigest records that this node has begun to use the copy with the given digest. The digest must not be empty.
// It must differ from all earlier ones after each change, even if the change restores an earlier value.
func (n *Agreement) SetDigest(digest string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if digest != n.digest {
		n.digest = digest
		signal(n.renew)
	}
}

// HasLease reports whether this node may use its copy. It does not block or allocate.
func (n *Agreement) HasLease() bool { return n.now() < time.Duration(n.leaseEnd.Load()) }

// WaitForLease waits until HasLease is true, and returns ctx.Err() if ctx is done first.
func (n *Agreement) WaitForLease(ctx context.Context) error { return n.waitUntil(ctx, n.HasLease) }

// WaitForAgreement waits until no node holds a lease for a copy that is older than this node's. It returns ctx.Err() if
// ctx is done first.
func (n *Agreement) WaitForAgreement(ctx context.Context) error {
	start := n.now()
	signal(n.renew)
	return n.waitUntil(ctx, func() bool {
		agreedCount := 0
		for _, id := range n.members.IDs {
			if n.peer(id).agreedAt >= start {
				agreedCount++
			}
		}
		return agreedCount >= n.majority()
	})
}

// waitUntil calls isDone with n.mu held, now and after each grant.
func (n *Agreement) waitUntil(ctx context.Context, isDone func() bool) error {
	for {
		n.mu.Lock()
		done, granted := isDone(), n.granted
		n.mu.Unlock()
		if done {
			return nil
		}
		select {
		case <-granted:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// Run renews this node's lease and responds to the other nodes, until ctx is done or the connection is closed.
func (n *Agreement) Run(ctx context.Context) {
	replySubject := n.cfg.Subject + "." + rand.Text()
	for _, subject := range []string{n.cfg.Subject, replySubject} {
		sub, err := n.cfg.Conn.Subscribe(subject, n.handleMessage)
		if err != nil {
			return
		}
		defer func() { _ = sub.Unsubscribe() }() // Unsubscribe fails only if the connection is closed.
	}
	ticker := time.NewTicker(agreementRenewInterval)
	defer ticker.Stop()
	for ctx.Err() == nil {
		n.mu.Lock()
		n.updateMembers()
		request := agreementMessage{From: n.members.SelfID, MemberIDs: n.members.IDs, Digest: n.digest, RequestedAt: n.now()}
		n.mu.Unlock()
		if request.Digest != "" {
			n.send(n.cfg.Subject, replySubject, request)
		}
		select {
		case <-ticker.C:
		case <-n.renew:
		case <-ctx.Done():
		}
	}
}

func (n *Agreement) handleMessage(m *nats.Msg) {
	var decoded agreementMessage
	if json.Unmarshal(m.Data, &decoded) != nil {
		return
	}
	if m.Subject == n.cfg.Subject {
		n.handleRequest(decoded, m.Reply)
	} else {
		n.handleGrant(decoded)
	}
}

// updateMembers reads the members. Grants from before a change count for no further lease. The caller holds n.mu.
func (n *Agreement) updateMembers() {
	members := n.cfg.Members()
	if !slices.Equal(members.IDs, n.members.IDs) {
		n.changedAt = n.now()
		for _, p := range n.peers {
			p.receivedGrantEnd, p.agreedAt = 0, 0
		}
	}
	n.members = members
}

func (n *Agreement) handleRequest(request agreementMessage, replySubject string) {
	n.mu.Lock()
	n.updateMembers()
	p, digest := n.peer(request.From), n.digest
	isGranted := request.Digest == digest && slices.Equal(request.MemberIDs, n.members.IDs)
	if isGranted {
		if p.digest != digest {
			signal(n.renew) // The other node has caught up, which may complete an agreement.
		}
		p.sentGrantEnd = n.now() + agreementLeaseDuration
	}
	p.digest = request.Digest
	request.From, request.IsAgreed = n.members.SelfID, !n.mayHaveOutdatedGrant()
	n.mu.Unlock()
	if isGranted {
		n.send(replySubject, "", request)
	} else if digest != "" && digest != request.Digest {
		n.cfg.OnMismatch()
	}
}

// mayHaveOutdatedGrant reports whether a node with another digest may hold a grant of this node. The caller holds n.mu.
func (n *Agreement) mayHaveOutdatedGrant() bool {
	now := n.now()
	for _, p := range n.peers {
		if p.digest != n.digest && now < p.sentGrantEnd {
			return true
		}
	}
	// The grants of the previous process, and those among the previous members, are unknown.
	return now < n.changedAt+agreementLeaseDuration &&
		slices.ContainsFunc(n.members.IDs, func(id string) bool { return n.peer(id).digest != n.digest })
}

func (n *Agreement) handleGrant(grant agreementMessage) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !slices.Equal(grant.MemberIDs, n.members.IDs) {
		return
	}
	p := n.peer(grant.From)
	if p.receivedGrantEnd = grant.RequestedAt + agreementLeaseDuration; grant.IsAgreed {
		p.agreedAt = grant.RequestedAt
	}
	var ends []time.Duration
	for _, id := range n.members.IDs {
		ends = append(ends, n.peer(id).receivedGrantEnd)
	}
	if slices.Sort(ends); len(ends) >= n.majority() {
		n.leaseEnd.Store(max(n.leaseEnd.Load(), int64(ends[len(ends)-n.majority()])))
	}
	close(n.granted)
	n.granted = make(chan struct{})
}

// peer returns the entry for a node, and creates it if necessary. The caller holds n.mu.
func (n *Agreement) peer(id string) *agreementPeer {
	if n.peers[id] == nil {
		n.peers[id] = &agreementPeer{}
	}
	return n.peers[id]
}

func (n *Agreement) send(subject, replySubject string, m agreementMessage) {
	data, _ := json.Marshal(m) // A message can always be encoded.
	// The next renewal replaces a message that cannot be sent.
	_ = n.cfg.Conn.PublishMsg(&nats.Msg{Subject: subject, Reply: replySubject, Data: data})
}

func (n *Agreement) now() time.Duration { return time.Since(n.startedAt) }

// majority returns the number of grants that make a lease. The caller holds n.mu.
func (n *Agreement) majority() int { return n.members.Size/2 + 1 }
