package connector

import (
	"context"
	"fmt"
	"strconv"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// historyLimit is HistoryOptions.Limit where that is not set.
const historyLimit = 1_000

// HistoryOptions say which messages History returns.
type HistoryOptions struct {
	// After is the x-seq of a message: those behind it are returned. 0: from the oldest on.
	After uint64
	// Limit is how many messages are returned at most. Default: 1,000.
	Limit int
}

// History returns what is stored for a queue or a stored topic, the oldest first, and takes nothing. For a topic wildcards count. Each
// message has the headers x-seq, its place, and timestamp, when it was stored, in ms since the epoch. A *ClientError says that nothing
// is stored for the destination. Rights are not checked.
func (s *Server) History(ctx context.Context, destination string, o HistoryOptions) ([]Message, error) {
	list, err := s.history(ctx, destination, o)
	if err != nil {
		return nil, fmt.Errorf("reading the history of %s: %w", destination, s.why(err))
	}
	return list, nil
}

func (s *Server) history(ctx context.Context, destination string, o HistoryOptions) ([]Message, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	route, err := s.env.Router.Parse(destination, router.Subscribe)
	if err != nil {
		return nil, err
	}
	if o.Limit <= 0 {
		o.Limit = historyLimit
	}
	ask := frame.Frame{Command: frame.Subscribe, Headers: []frame.Header{
		header("id", "1"), header("destination", destination), header("receipt", "open"),
		header("x-start", "seq:"+strconv.FormatUint(o.After+1, 10)), header("x-end", "now"), header("x-limit", strconv.Itoa(o.Limit)),
	}}
	if route.Pattern == router.Queues {
		ask.Headers = append(ask.Headers, header("browser", "true"))
	}
	l, err := s.takeLocal()
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, l.close)
	list, err := l.readStored(&ask)
	switch {
	case !stop():
		l.close()
		if err != nil {
			err = ctx.Err()
		}
	case err != nil:
		l.close()
	default:
		s.keepLocal(l)
	}
	return list, err
}

// readStored subscribes, takes messages up to the end of what is stored, and unsubscribes.
func (l *programEnd) readStored(ask *frame.Frame) ([]Message, error) {
	if err := l.exchange(ask, frame.Receipt); err != nil {
		return nil, err
	}
	var list []Message
	for {
		f, err := l.receive(frame.Message)
		if err != nil {
			return nil, err
		}
		if _, stored := f.Lookup("x-seq"); !stored { // No sender can take that off.
			break
		}
		list = append(list, messageOf(f))
	}
	leave := frame.Frame{Command: frame.Unsubscribe, Headers: []frame.Header{header("id", "1"), header("receipt", "close")}}
	return list, l.exchange(&leave, frame.Receipt)
}
