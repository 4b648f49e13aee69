package cluster

import "time"

// SetResponseTimeout changes how long a request waits for the responses of known nodes.
func (g *Group) SetResponseTimeout(timeout time.Duration) { g.responseTimeout = timeout }

// SetHeartbeatInterval changes the time between periodic heartbeats. Call it before Start.
func (g *Group) SetHeartbeatInterval(interval time.Duration) { g.heartbeatInterval = interval }

// IsKnown reports whether requests wait for the named node.
func (g *Group) IsKnown(name string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	_, isKnown := g.missedHeartbeatsByNode[name]
	return isKnown
}
