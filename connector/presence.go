package connector

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// NoResponseError says that some nodes did not answer. What they have is not known.
type NoResponseError struct {
	// Nodes are their names.
	Nodes []string
}

// Error returns the names.
func (e *NoResponseError) Error() string {
	return fmt.Sprintf("these nodes do not answer: %v", e.Nodes)
}

// dismissal is the end of a session that the program, or an operator, wants.
type dismissal struct{ ID, Text string }

// Disconnect ends the session of that Session.ID or Connection.ID, on whatever node: the client gets an ERROR with the text, or just a
// closed connection if that is empty, after what was on its way to it, which it has 1 s to read; what it held goes to others. It returns false if there is no such session, with a *NoResponseError if
// a node that may have it did not answer within 2 s. It does not wait for the end.
func (s *Server) Disconnect(ctx context.Context, id, text string) (bool, error) {
	d := dismissal{id, text}
	if s.dismiss(d) {
		return true, nil
	}
	request, err := json.Marshal(d)
	if err != nil {
		return false, err
	}
	found, silent, err := askAll[bool](ctx, s, askDisconnect, request)
	switch {
	case err != nil:
		return false, err
	case slices.Contains(found, true):
		return true, nil
	case len(silent) > 0:
		return false, &NoResponseError{silent}
	}
	return false, nil
}

// dismiss is Disconnect on this node.
func (s *Server) dismiss(d dismissal) bool {
	for _, c := range s.sessions() {
		if c.id != d.ID {
			continue
		}
		c.mu.Lock()
		session := c.shown.session
		c.mu.Unlock()
		c.audit.Info("client.kicked", "session", session)
		c.dismiss(clienterr.New("kicked", d.Text), false)
		return true
	}
	return false
}

// Presence returns the names of the users that are connected, sorted, by the names of their nodes, this one included. Who has no name is
// left out, and so are nodes that do not answer within 2 s, or before ctx ends. A node that has ended, however, is not waited for.
func (s *Server) Presence(ctx context.Context) (map[string][]string, error) {
	if !s.running() {
		return nil, ErrStopped
	}
	answers, _, err := s.nodes.Ask(ctx, askPresence, nil)
	if err != nil {
		return nil, err
	}
	users := make(map[string][]string, len(answers))
	for _, a := range answers {
		var names []string
		if json.Unmarshal(a.Data, &names) == nil { // Else it is of another version.
			users[a.Node] = names
		}
	}
	return users, nil
}

// present are the users of this node.
func (s *Server) present() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	names := make([]string, 0, len(s.roll.users))
	for name := range s.roll.users {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}
