// Package peertoken lets the nodes of an embedded cluster accept each other's generated admin tokens, so that the link
// that one node prints also works through a load balancer.
//
// Each node keeps announcing the SHA-256 digest of its token. The token itself never leaves the node, and is too long
// to be guessed from the digest. The announcements use the system account, to which clients have no access.
package peertoken

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"maps"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// subject carries the announcements. Their body is the digest followed by the node's name.
	subject          = "natstomp.admin-token"
	announceInterval = time.Second
	// retention is how long a token stays valid after its last announcement. An operator thus stays logged in while a
	// node is down, but the token of a removed node expires.
	retention = time.Hour
)

// Set holds the digests of the tokens of all nodes. The zero value is empty. Its methods are safe for concurrent use.
type Set struct {
	mu     sync.Mutex
	byNode map[string]announcement
}

type announcement struct {
	digest     []byte
	receivedAt time.Time
}

// Run announces this node's token and collects the announcements of the other nodes, until ctx is done. systemConn
// must be connected to the system account. Run returns an error only if it cannot subscribe.
func (s *Set) Run(ctx context.Context, systemConn *nats.Conn, nodeName, token string) error {
	sub, err := systemConn.Subscribe(subject, func(m *nats.Msg) { s.add(m.Data, time.Now()) })
	if err != nil {
		return err
	}
	defer func() { _ = sub.Unsubscribe() }() // Unsubscribe fails only if the connection is closed.
	digest := sha256.Sum256([]byte(token))
	body := append(digest[:], nodeName...)
	ticker := time.NewTicker(announceInterval)
	defer ticker.Stop()
	for {
		_ = systemConn.Publish(subject, body) // The next announcement replaces a failed one.
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
	}
}

// add records an announcement, which replaces the node's previous token, and removes expired tokens. The node receives
// its own announcements too, so expired tokens are removed even if no other node is running.
func (s *Set) add(body []byte, now time.Time) {
	if len(body) <= sha256.Size {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.byNode == nil {
		s.byNode = map[string]announcement{}
	}
	s.byNode[string(body[sha256.Size:])] = announcement{digest: body[:sha256.Size], receivedAt: now}
	maps.DeleteFunc(s.byNode, func(_ string, a announcement) bool { return now.Sub(a.receivedAt) > retention })
}

// Contains reports whether a node has announced the token.
func (s *Set) Contains(token string) bool {
	digest := sha256.Sum256([]byte(token))
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range s.byNode {
		if subtle.ConstantTimeCompare(a.digest, digest[:]) == 1 {
			return true
		}
	}
	return false
}
