package connector

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/session"
	"github.com/natstomp/natstomp/router"
)

// defaultHistoryLimit is used when HistoryOptions.Limit is not set.
const defaultHistoryLimit = 1_000

// HistoryOptions selects the messages that [Server.History] returns.
type HistoryOptions struct {
	// After is a sequence number, as found in the x-seq header. Only later messages are returned. Zero starts at the
	// oldest stored message.
	After uint64
	// Limit is the maximum number of messages to return. Zero or a negative value means 1,000.
	Limit int
	// Newest selects the newest messages instead of the oldest if there are more than Limit. They are still returned
	// oldest first. A Limit above 10,000 is then an error.
	Newest bool
}

// History returns the messages stored for a queue or a stored topic, oldest first, without consuming them. A topic
// destination may contain wildcards. Each message has the headers x-seq (its sequence number) and timestamp (the time
// it was stored, in milliseconds since the Unix epoch, even if the sender set that header).
//
// The error wraps a [*ClientError] if the destination is not one that stores messages. Permissions are not checked.
func (s *Server) History(ctx context.Context, destination string, opts HistoryOptions) ([]Message, error) {
	messages, err := s.readHistory(ctx, destination, opts)
	if err != nil {
		return nil, fmt.Errorf("reading the history of %s: %w", destination, s.mapShutdownError(err))
	}
	return slices.DeleteFunc(messages, func(m Message) bool { // With Newest, the subscription does not apply After.
		seq, err := strconv.ParseUint(m.Headers["x-seq"], 10, 64)
		return err == nil && seq <= opts.After
	}), nil
}

// readHistory implements History. It borrows an in-process STOMP client from the pool and reads the messages through a
// temporary subscription.
func (s *Server) readHistory(ctx context.Context, destination string, opts HistoryOptions) ([]Message, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	route, err := s.env.Router.Parse(destination, router.Subscribe)
	if err != nil {
		return nil, err
	}
	if opts.Limit <= 0 {
		opts.Limit = defaultHistoryLimit
	}
	start := "seq:" + strconv.FormatUint(opts.After+1, 10)
	if opts.Newest {
		start = "last:" + strconv.Itoa(opts.Limit)
	}
	subscribeFrame := frame.Frame{Command: frame.Subscribe, Headers: []frame.Header{
		newHeader("id", session.HistorySubscriptionID), newHeader("destination", destination), newHeader("receipt", "open"),
		newHeader("x-start", start), newHeader("x-end", "now"),
		newHeader("x-limit", strconv.Itoa(opts.Limit)),
	}}
	if route.Pattern == router.Queues {
		subscribeFrame.Headers = append(subscribeFrame.Headers, newHeader("browser", "true"))
	}
	client, err := s.acquirePipeClient(nil)
	if err != nil {
		return nil, err
	}
	stopCloseOnCancel := context.AfterFunc(ctx, client.close)
	messages, err := client.readStoredMessages(&subscribeFrame)
	switch {
	case !stopCloseOnCancel():
		client.close()
		if err != nil {
			err = ctx.Err()
		}
	case err != nil:
		client.close()
	default:
		s.releasePipeClient(client)
	}
	return messages, err
}

// readStoredMessages sends the given SUBSCRIBE frame, collects messages until the MESSAGE that marks the end of the
// history, and unsubscribes.
func (pc *pipeClient) readStoredMessages(subscribeFrame *frame.Frame) ([]Message, error) {
	if err := pc.roundTrip(subscribeFrame, frame.Receipt); err != nil {
		return nil, err
	}
	var messages []Message
	for {
		f, err := pc.receive(frame.Message)
		if err != nil {
			return nil, err
		}
		// The server marks the end of the history with a MESSAGE that has no x-seq header. Every stored message has
		// that header, and a publisher cannot remove it.
		if _, hasSequence := f.Lookup("x-seq"); !hasSequence {
			break
		}
		messages = append(messages, messageFromFrame(f))
	}
	unsubscribeFrame := frame.Frame{Command: frame.Unsubscribe, Headers: []frame.Header{
		newHeader("id", session.HistorySubscriptionID), newHeader("receipt", "close"),
	}}
	return messages, pc.roundTrip(&unsubscribeFrame, frame.Receipt)
}
