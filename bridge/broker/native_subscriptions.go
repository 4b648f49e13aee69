package broker

import (
	"math"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// NativeSubscriptions returns the distinct subjects to which the native clients of the embedded server subscribe. The
// subjects may contain wildcards. isKnown is false if native clients can be connected to other servers, that is, with
// an external server or while the embedded server has a leaf node or gateway connection.
func (b *Broker) NativeSubscriptions() (subjects []string, isKnown bool) {
	if b.srv == nil || b.srv.NumLeafNodes() > 0 || b.srv.NumOutboundGateways() > 0 {
		return nil, false
	}
	if b.srv.NumClients() <= int(numRoles) {
		return nil, true
	}
	connections, err := b.srv.Connz(&server.ConnzOptions{Subscriptions: true, Limit: math.MaxInt32})
	if err != nil {
		return nil, false
	}
	for _, c := range connections.Conns {
		if isInProcess := c.IP == ""; !isInProcess {
			subjects = append(subjects, c.Subs...)
		}
	}
	slices.Sort(subjects)
	return slices.Compact(subjects), true
}
