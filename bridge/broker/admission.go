package broker

import (
	"cmp"
	"crypto/subtle"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// The token and the certificates do not tell a member from a node of another cluster, from a copy of a member, or from
// a second node with a member's name. nats-server would give them all routes, and count their votes. A node therefore
// accepts a route only from a server that it has admitted:
//
//  1. Each node greets the addresses to which it has no route, before its server starts and then regularly. Both sides
//     of a greeting learn the other's introduction. Nodes also send their introductions over their routes.
//  2. A node refuses the other if their cluster IDs differ, or if one name stands for two servers. Otherwise it admits
//     the other, and the nodes to which that has routes. nats-server dials those without being told to.
//  3. A decision soon expires unless it is renewed. A node that was replaced while it was cut off cannot return.
//     If it was suspended, it can still accept a route on outdated news. Its next neighbor then tells it to exit.
//  4. A node without a cluster ID takes the first that it hears of. Until then, it also accepts routes from servers
//     that do not greet. The leader chooses the ID when all members have introduced themselves, so none is locked out.
//
// The route's login cannot carry the ID instead. It is fixed when the server starts, before a new cluster has an ID.

const (
	// greetingInterval is how often a node greets the addresses without a route, and introduces itself on its routes.
	greetingInterval = 500 * time.Millisecond
	// decisionLifetime is shorter than the time in which a broken route is noticed.
	decisionLifetime = 3 * time.Second
	// decisionTimeout is how long a route waits for a greeting, which may be on its way. A refusal takes as long,
	// because a server that has learned the address from another would dial it again up to a hundred times a second.
	decisionTimeout = 2 * greetingInterval
)

// admission decides which servers get routes to this node. Its methods are safe for concurrent use.
type admission struct {
	name, token string
	log         *slog.Logger
	// serverID is this node's own, and reachableNodes is Broker.reachableNodes. Both are set before the first greeting.
	serverID       string
	reachableNodes func() map[string]string
	isStopping     atomic.Bool // set by Broker.AwaitStandstill

	mu           sync.Mutex
	clusterID    string              // guarded by mu; never changes once it is set
	decisionByID map[string]decision // guarded by mu; by server ID
	hasGreeted   map[string]bool     // guarded by mu; the names of the nodes whose introductions were accepted
	// routeIDByName has the server that each name stands for on this node's routes, and heardByID the latest
	// introductions that have arrived on them. Both are guarded by mu.
	routeIDByName map[string]string
	heardByID     map[string]heardIntroduction
	changed       chan struct{} // guarded by mu; closed and replaced after each introduction
}

// decision admits or refuses one server.
type decision struct {
	name      string
	refusal   error // nil if the server is admitted
	decidedAt time.Time
}

type heardIntroduction struct {
	*introduction
	heardAt time.Time
}

var _ server.Authentication = (*admission)(nil)

// Check reports whether the server may accept a connection on the cluster port. The server calls it again for its
// routes when it reloads its options.
func (a *admission) Check(c server.ClientAuthentication) bool {
	login := c.GetOpts()
	if a.token != "" && (login.Username != ClusterName || subtle.ConstantTimeCompare([]byte(login.Password), []byte(a.token)) != 1) {
		return false
	}
	if login.Name == greetingLogin || a.isConnected(login.Name) {
		return true
	}
	timeout := time.After(decisionTimeout)
	for {
		a.mu.Lock()
		a.forgetOldDecisions()
		v, isDecided := a.decisionByID[login.Name]
		changed := a.changed
		a.mu.Unlock()
		if isDecided && v.refusal == nil {
			return true
		}
		select {
		case <-changed:
		case <-timeout:
			return !isDecided && a.introduce().ClusterID == ""
		}
	}
}

// isConnected reports whether id is this server, or one to which it has a route.
func (a *admission) isConnected(id string) bool {
	return id == a.serverID || a.reachableNodes()[id] != ""
}

// introduce returns this node's introduction for its routes. The server that has had a route first keeps its name.
func (a *admission) introduce() introduction {
	nameByID := a.reachableNodes()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.forgetOldDecisions()
	maps.DeleteFunc(a.routeIDByName, func(_, id string) bool { return nameByID[id] == "" })
	own := introduction{ClusterID: a.clusterID, Name: a.name, IsStopping: a.isStopping.Load()}
	for id, name := range nameByID {
		first := cmp.Or(a.routeIDByName[name], id)
		a.routeIDByName[name] = first
		if _, isAlive := a.heardByID[first]; isAlive && first != id {
			own.DuplicateIDs = append(own.DuplicateIDs, id)
		}
	}
	own.ServerIDByName = maps.Clone(a.routeIDByName)
	own.ServerIDByName[a.name] = a.serverID
	return own
}

// introduceCluster returns this node's introduction for a greeting. It also lists the nodes that only its neighbors
// reach, so that a broken link does not free their names.
func (a *admission) introduceCluster() introduction {
	own := a.introduce()
	a.mu.Lock()
	defer a.mu.Unlock()
	for id, neighbor := range a.heardByID {
		if a.routeIDByName[neighbor.Name] == id {
			for name, id := range neighbor.ServerIDByName {
				own.ServerIDByName[name] = cmp.Or(own.ServerIDByName[name], id)
			}
		}
	}
	return own
}

// recordNeighbor remembers an introduction that has arrived on a route.
func (a *admission) recordNeighbor(other *introduction) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.heardByID[other.serverID()] = heardIntroduction{other, time.Now()}
}

// judge admits or refuses the node that has sent other, and logs a new refusal.
func (a *admission) judge(other *introduction) {
	own := a.introduceCluster()
	a.mu.Lock()
	own.ClusterID = a.clusterID // Another greeting may have set it meanwhile.
	wasRefused := a.decisionByID[other.serverID()].refusal != nil
	delete(a.decisionByID, other.serverID())
	var refusal error
	switch duplicate := own.findDuplicateName(other); {
	case own.isOtherCluster(other):
		refusal = fmt.Errorf("the node %s belongs to another cluster (founded at %s, and this one at %s); correct cluster.routes "+
			"on both sides, or empty the data directory of the node that should change clusters", other.Name, other.ClusterID, own.ClusterID)
	case duplicate != "":
		refusal = fmt.Errorf("a route to the node %s would connect two nodes named %s", other.Name, duplicate)
	default:
		a.admit(other)
	}
	if refusal != nil {
		a.decisionByID[other.serverID()] = decision{name: other.Name, refusal: refusal, decidedAt: time.Now()}
	}
	close(a.changed)
	a.changed = make(chan struct{})
	a.mu.Unlock()
	if refusal != nil && !wasRefused {
		a.log.Warn("refused a node", "err", refusal)
	}
}

// admit admits a node and those to which it has routes. The caller holds a.mu.
func (a *admission) admit(other *introduction) {
	a.clusterID = cmp.Or(a.clusterID, other.ClusterID)
	a.hasGreeted[other.Name] = true
	if other.ClusterID != a.clusterID {
		return // A new node must first commit to this cluster, because it may be greeting another one too.
	}
	for name, id := range other.ServerIDByName {
		if a.decisionByID[id].refusal == nil {
			maps.DeleteFunc(a.decisionByID, func(_ string, v decision) bool { return v.name == name && v.refusal == nil })
			a.decisionByID[id] = decision{name: name, decidedAt: time.Now()}
		}
	}
}

// forgetOldDecisions removes the expired decisions and introductions. The caller holds a.mu.
func (a *admission) forgetOldDecisions() {
	maps.DeleteFunc(a.decisionByID, func(_ string, v decision) bool { return time.Since(v.decidedAt) > decisionLifetime })
	maps.DeleteFunc(a.heardByID, func(_ string, h heardIntroduction) bool { return time.Since(h.heardAt) > decisionLifetime })
}

// currentRefusal returns why a node is being refused, or nil.
func (a *admission) currentRefusal() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.forgetOldDecisions()
	for _, id := range slices.Sorted(maps.Keys(a.decisionByID)) {
		if refusal := a.decisionByID[id].refusal; refusal != nil {
			return refusal
		}
	}
	return nil
}

// haveAllGreeted reports whether all peers in g have introduced themselves.
func (a *admission) haveAllGreeted(g server.RaftzGroup) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, peer := range g.Peers {
		if !a.hasGreeted[peer.Name] {
			return false
		}
	}
	return true
}

// areAllStopping reports whether all the servers in nameByID have said that they are stopping.
func (a *admission) areAllStopping(nameByID map[string]string) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	for id := range nameByID {
		if neighbor, isKnown := a.heardByID[id]; !isKnown || !neighbor.IsStopping {
			return false
		}
	}
	return true
}

// proposeClusterID sets the ID of the cluster, unless it has one.
func (a *admission) proposeClusterID(id string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.clusterID = cmp.Or(a.clusterID, id)
}
