package connector

import (
	"context"
	"slices"

	"github.com/natstomp/natstomp/connector/internal/admin"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/traffic"
)

// noteRefusal keeps for operators what the client was told.
func (c *conn) noteRefusal(e *clienterr.Error) {
	if e.Text == "" || c.via == traffic.Local {
		return
	}
	r := admin.Refusal{Node: c.srv.node(), Reason: clienterr.Reason(e), Text: clienterr.Printable(e.Text)}
	r.Action, r.Destination = clienterr.DeniedAccess(e)
	if from := c.address(); from.IsValid() {
		r.Host = from.String()
	}
	c.mu.Lock()
	r.Username, r.Roles = c.shown.login, c.who.Roles
	c.mu.Unlock()
	c.srv.refusals.Add(r)
}

// Refusals implements admin.Server.
func (o operator) Refusals(ctx context.Context) (admin.RefusalList, error) {
	parts, silent, err := askAll[[]admin.Refusal](ctx, o.Server, askRefusals, nil)
	if err != nil {
		return admin.RefusalList{}, err
	}
	list := append([]admin.Refusal{}, slices.Concat(parts...)...)
	slices.SortFunc(list, func(a, b admin.Refusal) int { return b.At.Compare(a.At) })
	return admin.RefusalList{Refusals: list, SilentNodes: silent}, nil
}
