package registry

import (
	"slices"

	"github.com/natstomp/natstomp/bridge/user"
	"github.com/natstomp/natstomp/connector/internal/session"
)

// roll is the sessions of clients, by their ids and by the names of their users. It is guarded by Registry.mu.
type roll struct {
	ids   map[string]*session.Conn
	users map[string]map[*session.Conn]struct{}
}

func newRoll() roll {
	return roll{make(map[string]*session.Conn), make(map[string]map[*session.Conn]struct{})}
}

// Register implements session.Owner.
func (r *Registry) Register(c *session.Conn, user string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.roll.ids[c.ID()] = c
	if user == "" {
		return
	}
	if r.roll.users[user] == nil {
		r.roll.users[user] = make(map[*session.Conn]struct{})
	}
	r.roll.users[user][c] = struct{}{}
}

// Unregister implements session.Owner.
func (r *Registry) Unregister(c *session.Conn, user string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.roll.ids, c.ID())
	delete(r.roll.users[user], c)
	if len(r.roll.users[user]) == 0 {
		delete(r.roll.users, user)
	}
}

// addressed are the sessions of this node that a message is for.
func (r *Registry) addressed(m *user.Message) []*session.Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	if m.Session {
		if c := r.roll.ids[m.Name]; c != nil {
			return []*session.Conn{c}
		}
		return nil
	}
	conns := make([]*session.Conn, 0, len(r.roll.users[m.Name]))
	for c := range r.roll.users[m.Name] {
		conns = append(conns, c)
	}
	return conns
}

// Lookup returns the client connection with the given id, or nil if this node has none.
func (r *Registry) Lookup(id string) *session.Conn {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.roll.ids[id]
}

// DeliverToUser passes m to the matching subscriptions of its user or session on this node. It returns the number of
// subscriptions that accepted m, and whether the user or session is connected to this node.
func (r *Registry) DeliverToUser(m *user.Message) (taken int, connected bool) {
	conns := r.addressed(m)
	for _, c := range conns {
		taken += c.DeliverToUser(m)
	}
	return taken, len(conns) > 0
}

// Users are the users of this node.
func (r *Registry) Users() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	names := make([]string, 0, len(r.roll.users))
	for name := range r.roll.users {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}
