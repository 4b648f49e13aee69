package connections

import (
	"maps"
	"slices"

	"github.com/natstomp/natstomp/bridge/topic"
	"github.com/natstomp/natstomp/connector/internal/session"
)

// sessionIndex finds the connections of logged-in clients by id and by user name. Registry.mu guards it.
type sessionIndex struct {
	byID   map[string]*session.Conn
	byUser map[string]map[*session.Conn]struct{}
}

func newSessionIndex() sessionIndex {
	return sessionIndex{make(map[string]*session.Conn), make(map[string]map[*session.Conn]struct{})}
}

// logout records a call of KickUser, so that the call also applies to clients that were still logging in. The records
// form a linked list, oldest first. An old record is garbage collected once no such client can reach it.
type logout struct {
	user, errorText string
	next            *logout // guarded by Registry.mu
}

// KickUser closes the user's connections on this node as Kick does, and returns how many were open. It also affects
// accepted connections that have not logged in yet, because their credentials may already have been checked. Such a
// connection is closed when it logs in as user.
func (r *Registry) KickUser(user, errorText string) (count int) {
	r.mu.Lock()
	r.lastLogout.next = &logout{user: user, errorText: errorText}
	r.lastLogout = r.lastLogout.next
	conns := slices.Collect(maps.Keys(r.index.byUser[user]))
	r.mu.Unlock()
	for _, c := range conns {
		if !c.IsClosing() {
			c.Kick(errorText)
			count++
		}
	}
	return count
}

// Register implements session.Owner. It closes c if KickUser was called for user after c had been accepted.
func (r *Registry) Register(c *session.Conn, user string) {
	if missed := r.addToIndex(c, user); missed != nil {
		c.Kick(missed.errorText)
	}
}

// addToIndex adds c to the index. It returns the first logout of user since c was accepted, or nil.
func (r *Registry) addToIndex(c *session.Conn, user string) *logout {
	r.mu.Lock()
	defer r.mu.Unlock()
	missed := r.conns[c].lastLogout.next
	r.conns[c].lastLogout = nil
	r.index.byID[c.ID()] = c
	if user == "" {
		return nil
	}
	if r.index.byUser[user] == nil {
		r.index.byUser[user] = make(map[*session.Conn]struct{})
	}
	r.index.byUser[user][c] = struct{}{}
	for missed != nil && missed.user != user {
		missed = missed.next
	}
	return missed
}

// Unregister implements session.Owner.
func (r *Registry) Unregister(c *session.Conn, user string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.index.byID, c.ID())
	delete(r.index.byUser[user], c)
	if len(r.index.byUser[user]) == 0 {
		delete(r.index.byUser, user)
	}
}

// recipientsOf returns this node's connections of the user or session that m is addressed to.
func (r *Registry) recipientsOf(m *topic.UserMessage) []*session.Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m.ToSession {
		if c := r.index.byID[m.Recipient]; c != nil {
			return []*session.Conn{c}
		}
		return nil
	}
	conns := make([]*session.Conn, 0, len(r.index.byUser[m.Recipient]))
	for c := range r.index.byUser[m.Recipient] {
		conns = append(conns, c)
	}
	return conns
}

// Lookup returns the client connection with the given id, or nil if this node has none.
func (r *Registry) Lookup(id string) *session.Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.index.byID[id]
}

// DeliverToUser passes m to the matching subscriptions of its user or session on this node. It returns the number of
// subscriptions that accepted m, and whether the user or session is connected to this node.
func (r *Registry) DeliverToUser(m *topic.UserMessage) (acceptedCount int, connected bool) {
	conns := r.recipientsOf(m)
	for _, c := range conns {
		acceptedCount += c.DeliverToUser(m)
	}
	return acceptedCount, len(conns) > 0
}

// EnqueueForUser is like DeliverToUser, but leaves the delivery to the recipient's own queue. One goroutine receives
// the messages for all users, and no user may delay it. If the queue is full, m is dropped.
func (r *Registry) EnqueueForUser(m *topic.UserMessage) {
	c := r.anyRecipientOf(m)
	if c == nil || c.WorkAccount().Enqueue(m.MemorySize(), func() { r.DeliverToUser(m) }) {
		return
	}
	// Finding the affected subscriptions takes time too, so it is charged to the user.
	if !c.WorkAccount().TryRun(func() {
		for _, c := range r.recipientsOf(m) {
			c.NotifyUserGap(m)
		}
	}) {
		r.env.Stats.SlowConsumerEvents.Add(1)
	}
}

// anyRecipientOf returns one of the connections that recipientsOf would return, or nil if there is none.
func (r *Registry) anyRecipientOf(m *topic.UserMessage) *session.Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m.ToSession {
		return r.index.byID[m.Recipient]
	}
	for c := range r.index.byUser[m.Recipient] {
		return c
	}
	return nil
}

// Users returns the sorted names of the users that are connected to this node.
func (r *Registry) Users() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	names := make([]string, 0, len(r.index.byUser))
	for name := range r.index.byUser {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}
