package storedtopic

import (
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/router"
)

// ReplayRequest describes a subscription that reads stored topics in order, without acks.
type ReplayRequest struct {
	Route router.Route
	// Filters, if not empty, are the subjects of the route's stream to replay instead of the route's own.
	Filters         []string
	Start           stream.StartPosition
	End             stream.StopCondition
	DeliveryOptions message.DeliveryOptions
	Receiver        stream.OrderedReceiver
}

// Replay starts a replay. It blocks until JetStream has created the consumer, so the receiver gets every message that
// is stored after the call returns. The caller must call Stop on the result.
func (m *Manager) Replay(req ReplayRequest) (*stream.OrderedReader, error) {
	st, err := m.streamForReplay(req.Route)
	if err != nil {
		return nil, err
	}
	if len(req.Filters) == 0 {
		req.Filters = []string{subjectFilter(req.Route)}
	}
	if err := m.cfg.Streams.ResolveStart(&req.Start, st.Name, req.Filters, req.DeliveryOptions.Account); err != nil {
		return nil, err
	}
	return st.Read(req.Filters, req.Start, req.End, req.DeliveryOptions.ForRoute(req.Route), req.Receiver)
}

// streamForReplay returns the stream from which the route's messages can be replayed, and creates it if necessary. For
// a topic, the TOPICS stream must store all subjects of the route. Otherwise the error is ErrTopicNotStored.
func (m *Manager) streamForReplay(route router.Route) (*stream.Stream, error) {
	switch {
	case route.Pattern == router.Events && m.subjectIndex.Load().findStream(route.Subject) == m.configuredTopicsStream:
		return m.configuredTopicsStream.open()
	case route.Pattern == router.Events:
		return nil, ErrTopicNotStored
	case route.Binding != nil:
		return m.cfg.Streams.BoundStream(route.Binding)
	}
	return m.storeStream.open()
}

// subjectFilter returns the filter that selects the route's messages in their stream.
func subjectFilter(route router.Route) string {
	if route.Subject == "" {
		return ">" // The destination is bound to a whole stream.
	}
	return route.Subject
}
