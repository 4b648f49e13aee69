package stream

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
)

var (
	// ErrTimeout says that NATS did not answer in time; whether it has the message is not known.
	ErrTimeout = broker.ErrTimeout
	// ErrStopped says that natstomp ended before the answer came.
	ErrStopped = broker.ErrStopped
	// ErrDenied says that NATS does not let natstomp's login publish or subscribe to a subject.
	ErrDenied = broker.ErrDenied
)

// ErrDeleting says that a stream is being deleted, or was just now: trying again helps.
var ErrDeleting = errors.New("the stream is being deleted")

// Codes by which JetStream refuses a publish, or a call of its API.
const (
	codeNoPeers      = 10005 // a stream cannot be placed, which a server that comes back may change
	codeNotLeader    = 10009
	codeWrongStream  = 10060 // the stream is not the one expected
	CodeOverlap      = 10065 // another stream has the subject
	CodeWrongLast    = 10071 // the marker is there already
	CodeManyReaders  = 10099 // a work queue has a consumer that reads all of it
	CodeSameReader   = 10100 // a work queue has a consumer that reads the same
	codeNoRollup     = 10111 // also where it is asked about an id that it does not know
	CodeEndedReader  = 10149 // the consumer is being deleted
	codeInProcess    = 10158 // a message of the same id is being stored
	CodeLastInDoubt  = 10164 // the same as CodeWrongLast, while another message of the subject is being stored
	codeNoTTL        = 10166 // messages of the stream do not expire one by one
	codeNoBatches    = 10174 // atomic publish is disabled
	codeIncomplete   = 10176 // a part of the batch did not reach the stream
	codeDuplicateIDs = 10201 // a message of the batch was stored before
)

const (
	// APITimeout bounds one call of the JetStream API.
	APITimeout = 10 * time.Second
	// shortAttempt bounds each attempt of retry in the first electionTime, later ones by checkTimeout: who is asked while
	// a leader is being elected never answers.
	shortAttempt = 2 * time.Second
	electionTime = 8 * time.Second
)

// Retry makes calls of the JetStream API, in f. On an external NATS it tries again, as long as that is away or busy
// with itself, up to the publish timeout. A stop ends that with ErrStopped.
func (c *Client) Retry(f func(context.Context) error) error {
	if !c.cfg.Broker.External() {
		ctx, cancel := c.Within(APITimeout)
		defer cancel()
		return f(ctx)
	}
	ctx, cancel := c.Within(c.cfg.PublishTimeout)
	defer cancel()
	began := time.Now()
	for pause := retryLeast / 2; ; pause = min(2*pause, retryMost) {
		limit := shortAttempt
		if time.Since(began) > electionTime {
			limit = checkTimeout
		}
		err := c.attempt(ctx, limit, f)
		if c.ending() && (awayFor(err) || errors.Is(err, context.Canceled)) {
			return ErrStopped
		}
		if err == nil || !awayFor(err) {
			return err
		}
		c.log.Debug("NATS does not do yet what is asked", "err", err)
		c.Pause(pause)
		if ctx.Err() != nil && !c.ending() {
			c.log.Warn("NATS did not do in time what was asked", "err", err)
			return fmt.Errorf("%w: %s", ErrTimeout, err.Error())
		}
	}
}

// attempt is one call of f. It does not begin while the link is down, and ends early where an answer was lost.
func (c *Client) attempt(ctx context.Context, limit time.Duration, f func(context.Context) error) error {
	if !c.cfg.Broker.Control.IsConnected() {
		return nats.ErrDisconnected
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	generation := c.cfg.Broker.Control.Generation()
	c.mu.Lock()
	link := c.link
	c.mu.Unlock()
	defer context.AfterFunc(link, cancel)()
	err := f(ctx)
	if err != nil && c.cfg.Broker.Control.Generation() != generation {
		return nats.ErrDisconnected
	}
	return err
}

// ErrNoRoom says that NATS cannot reserve the storage of one more stream.
var ErrNoRoom = errors.New("no room for another stream")

// Codes by which JetStream refuses a stream for its size.
var noRoomCodes = []int{10002, 10028, 10047, 10122}

// RoomFault is err, with ErrNoRoom where it says that.
func RoomFault(err error) error {
	if Refused(err, noRoomCodes...) || Refused(err, codeNoPeers) && strings.Contains(err.Error(), "insufficient storage") {
		return fmt.Errorf("%w: %w", ErrNoRoom, err)
	}
	return err
}

// awayFor says that JetStream may do later what it could not do now.
func awayFor(err error) bool {
	if errors.Is(err, ErrNoRoom) {
		return false
	}
	if isOutage(err) || errors.Is(err, ErrDeleting) || errors.Is(err, ErrTimeout) || errors.Is(err, nats.ErrNoResponders) || errors.Is(err, nats.ErrTimeout) ||
		errors.Is(err, context.DeadlineExceeded) || errors.Is(err, nats.ErrConnectionClosed) ||
		errors.Is(err, nats.ErrReconnectBufExceeded) || // The link broke since it was looked at; nothing was sent.
		errors.Is(err, jetstream.ErrNoStreamResponse) {
		return true
	}
	var api *jetstream.APIError
	return errors.As(err, &api) && (api.Code == 503 || api.Code == 429) || Refused(err, codeNotLeader, codeNoPeers)
}

// Away says that something failed because NATS was away, or did not answer.
func Away(err error) bool {
	return awayFor(err) || errors.Is(err, nats.ErrConnectionDraining)
}

// Info asks NATS about a stream.
func (c *Client) Info(ctx context.Context, stream string) (*jetstream.StreamInfo, error) {
	s, err := c.cfg.Broker.JS.Stream(ctx, stream)
	if err != nil {
		return nil, err
	}
	return s.CachedInfo(), nil
}

// FindStream asks NATS for a stream, within Retry.
func (c *Client) FindStream(name string) (s jetstream.Stream, err error) {
	err = c.Retry(func(ctx context.Context) (err error) {
		s, err = c.cfg.Broker.JS.Stream(ctx, name)
		return err
	})
	return s, err
}

// Make makes the stream if it is not there. Where one of its name has other settings, adopt says whether that will do; nil: it does.
func (st *Stream) Make(ctx context.Context, cfg jetstream.StreamConfig, adopt func(context.Context, jetstream.StreamConfig) error) error {
	info, err := st.Seen(ctx)
	if info == nil && err == nil {
		if _, err = st.c.cfg.Broker.JS.CreateStream(ctx, cfg); errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
			if err = nil; adopt != nil {
				err = adopt(ctx, cfg)
			}
		}
		if err == nil {
			info, err = st.c.Info(ctx, st.Name)
		}
	}
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		err = ErrDeleting // Or another node is making it: in a cluster it is there a moment later.
	}
	if err != nil {
		return fmt.Errorf("making stream %s: %w", st.Name, RoomFault(err))
	}
	st.Found(info)
	return nil
}

// SetFilters has a consumer be for those subjects.
func SetFilters(cfg *jetstream.ConsumerConfig, filters []string) {
	cfg.FilterSubject, cfg.FilterSubjects = "", filters
	if len(filters) == 1 {
		cfg.FilterSubject, cfg.FilterSubjects = filters[0], nil
	}
}

// Refusal is the code with which JetStream refused what led to err; 0 if it was not JetStream.
func Refusal(err error) int {
	if err == nil {
		return 0 // Without an allocation: each message that is stored comes here.
	}
	var api *jetstream.APIError
	if errors.As(err, &api) {
		return int(api.ErrorCode)
	}
	return 0
}

// Refused says whether err is JetStream's refusal with one of the codes.
func Refused(err error, codes ...int) bool { return slices.Contains(codes, Refusal(err)) }

func isOutage(err error) bool {
	return err != nil && (errors.Is(err, broker.ErrAway) || errors.Is(err, nats.ErrDisconnected))
}
