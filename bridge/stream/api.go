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
	"github.com/natstomp/natstomp/bridge/internal/resend"
)

var (
	// ErrTimeout means that NATS did not respond in time. The message may or may not have been stored.
	ErrTimeout = broker.ErrTimeout
	// ErrTooFewServers means that JetStream had too few servers for the replicas of a new stream. It wraps ErrTimeout.
	ErrTooFewServers = fmt.Errorf("%w", ErrTimeout)
	// ErrStopped means that natstomp stopped before NATS responded.
	ErrStopped = broker.ErrStopped
	// ErrDenied means that natstomp's NATS user has no permission to publish or subscribe to a subject.
	ErrDenied = broker.ErrDenied
)

// ErrStreamBeingDeleted means that a stream is being deleted or has just been deleted. The operation can be retried.
var ErrStreamBeingDeleted = errors.New("the stream is being deleted")

// Error codes of the JetStream API and of PubAcks.
const (
	codeNoSuitableServers          = 10005 // no cluster server can host the stream; one may come back later
	CodeNoLeader                   = 10008 // the cluster, stream or consumer has no leader
	codeNotLeader                  = 10009
	CodeSequenceNotFound           = 10043 // the message to delete does not exist
	CodeDeleteFailed               = 10057 // the same, in the words of the file store, or another failure to delete
	codeWrongStream                = 10060 // the subject belongs to a stream other than the expected one
	CodeSubjectOverlap             = 10065 // another stream already has the subject
	CodeWrongLastSequence          = 10071 // the expected last sequence did not match; PublishOnce found a duplicate
	CodeStreamClosed               = 10096 // the stream closed during the request, usually because it is being deleted
	CodeUnfilteredConsumerExists   = 10099 // the work queue already has an unfiltered consumer
	CodeFilterNotUnique            = 10100 // the work queue already has a consumer for these subjects
	codeRollupFailed               = 10111 // the message has an invalid Nats-Rollup header
	CodeConsumerDeleted            = 10149 // the consumer is being deleted
	codeMessageIDBeingStored       = 10158 // a message with the same ID is being stored
	CodeConflictingWriteInProgress = 10164 // a write that conflicts with the expected sequence is in progress
	codeTTLDisabled                = 10166 // the stream does not allow per-message TTLs
	codeBatchesDisabled            = 10174 // the stream does not allow atomic batches
	codeBatchIncomplete            = 10176 // part of the atomic batch did not reach the stream
	codeBatchHasDuplicate          = 10201 // a message in the atomic batch was already stored
	codeBatchUnknown               = 10208 // the stream has not seen the start of the fast batch, or has abandoned it
)

const (
	// APITimeout is the timeout for one call of the JetStream API.
	APITimeout = 10 * time.Second
	// attemptTimeoutDuringElection is the timeout for each attempt of Retry while an election may be in
	// progress. JetStream never responds to a request that arrives during a leader election, so a short timeout lets
	// Retry try again sooner. Later attempts use existenceCheckTimeout.
	attemptTimeoutDuringElection = 2 * time.Second
)

// Retry runs f, which calls the JetStream API. On a single node, f runs once. With shared NATS, f is
// retried with backoff while NATS is temporarily unavailable. Retry gives up with ErrTimeout after the publish timeout,
// or with ErrStopped when the Client stops.
func (c *Client) Retry(f func(context.Context) error) error {
	if !c.cfg.Broker.IsShared() {
		ctx, cancel := c.WithTimeout(APITimeout)
		defer cancel()
		return f(ctx)
	}
	ctx, cancel := c.WithTimeout(c.cfg.PublishTimeout)
	defer cancel()
	startTime, timeoutErr := time.Now(), ErrTimeout
	for backoff := resend.MinBackoff / 2; ; backoff = min(2*backoff, resend.MaxBackoff) {
		attemptStart, timeout, minInterval := time.Now(), attemptTimeoutDuringElection, backoff
		if left := c.cfg.Broker.ControlConn.ElectionTimeLeft(); left > 0 {
			minInterval = resend.MinBackoff / 2
			timeout = min(timeout, max(left, minInterval))
		} else if time.Since(startTime) > broker.MaxElectionDuration {
			timeout = existenceCheckTimeout
		}
		err := c.callAPIOnce(ctx, timeout, f)
		if c.isStopping() && (isRetryableAPIError(err) || errors.Is(err, context.Canceled)) {
			return ErrStopped
		}
		if err == nil || !isRetryableAPIError(err) {
			return err
		}
		if HasErrorCode(err, codeNoSuitableServers) {
			timeoutErr = ErrTooFewServers
		}
		c.log.Debug("JetStream request failed; retrying", "err", err)
		c.Sleep(minInterval - time.Since(attemptStart))
		if ctx.Err() != nil && !c.isStopping() {
			c.log.Warn("JetStream request timed out", "err", err)
			return fmt.Errorf("%w: %s", timeoutErr, err.Error())
		}
	}
}

// callAPIOnce calls f with a timeout. It fails immediately if the control connection is down. If the connection
// reconnects during the call, the response is lost, so f is canceled.
func (c *Client) callAPIOnce(ctx context.Context, timeout time.Duration, f func(context.Context) error) error {
	if !c.cfg.Broker.ControlConn.IsConnected() {
		return nats.ErrDisconnected
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	connGeneration := c.cfg.Broker.ControlConn.ReconnectGeneration()
	c.mu.Lock()
	untilReconnectCtx := c.untilReconnectCtx
	c.mu.Unlock()
	defer context.AfterFunc(untilReconnectCtx, cancel)()
	err := f(ctx)
	// The notification of a reconnect comes after the generation has changed, so it can also cancel a later call.
	if err != nil && (untilReconnectCtx.Err() != nil || c.cfg.Broker.ControlConn.ReconnectGeneration() != connGeneration) {
		return nats.ErrDisconnected
	}
	return err
}

// ErrNoStorage means that NATS cannot reserve storage for another stream.
var ErrNoStorage = errors.New("insufficient storage for another stream")

// insufficientStorageCodes are the error codes with which JetStream rejects a stream that is too large.
var insufficientStorageCodes = []int{10002, 10028, 10047, 10122}

// WrapStorageError wraps err in ErrNoStorage if it reports insufficient storage. It returns other errors unchanged.
func WrapStorageError(err error) error {
	if HasErrorCode(err, insufficientStorageCodes...) || HasErrorCode(err, codeNoSuitableServers) && strings.Contains(err.Error(), "insufficient storage") {
		return fmt.Errorf("%w: %w", ErrNoStorage, err)
	}
	return err
}

// isRetryableAPIError reports whether a JetStream API call that failed with err may succeed later.
func isRetryableAPIError(err error) bool {
	if errors.Is(err, ErrNoStorage) {
		return false
	}
	if isDisconnected(err) || errors.Is(err, ErrStreamBeingDeleted) || errors.Is(err, ErrTimeout) || errors.Is(err, nats.ErrNoResponders) || errors.Is(err, nats.ErrTimeout) ||
		errors.Is(err, context.DeadlineExceeded) || errors.Is(err, nats.ErrConnectionClosed) ||
		// ErrReconnectBufExceeded means that the connection had just broken and the request was not sent.
		errors.Is(err, nats.ErrReconnectBufExceeded) ||
		errors.Is(err, jetstream.ErrNoStreamResponse) {
		return true
	}
	var apiErr *jetstream.APIError
	return errors.As(err, &apiErr) && (apiErr.Code == 503 || apiErr.Code == 429) || HasErrorCode(err, codeNotLeader, codeNoSuitableServers)
}

// IsUnavailable reports whether err means that NATS was unavailable or did not respond.
func IsUnavailable(err error) bool {
	return isRetryableAPIError(err) || errors.Is(err, nats.ErrConnectionDraining)
}

// StreamInfo requests the current configuration and state of a stream. It does not retry.
func (c *Client) StreamInfo(ctx context.Context, streamName string) (*jetstream.StreamInfo, error) {
	s, err := c.cfg.Broker.JS.Stream(ctx, streamName)
	if err != nil {
		return nil, err
	}
	return s.CachedInfo(), nil
}

// FromLeader passes on the result of a request for a stream's state, unless an outdated replica may have responded.
// Every replica responds while it knows no leader. The error then matches ErrTimeout, so that Retry asks again.
func FromLeader(info *jetstream.StreamInfo, err error) (*jetstream.StreamInfo, error) {
	if err == nil && info.Cluster != nil && info.Cluster.Leader == "" {
		return nil, fmt.Errorf("%w: the stream %s has no leader", ErrTimeout, info.Config.Name)
	}
	return info, err
}

// FindStream looks up a stream by name, with the retries of Retry.
func (c *Client) FindStream(name string) (s jetstream.Stream, err error) {
	err = c.Retry(func(ctx context.Context) (err error) {
		s, err = c.cfg.Broker.JS.Stream(ctx, name)
		return err
	})
	return s, err
}

// CreateIfMissing creates the stream with cfg unless it exists. If a stream of that name exists with a different
// configuration, CreateIfMissing calls onConflict, which can update the stream or return an error. If onConflict is
// nil, the existing stream is used unchanged.
func (st *Stream) CreateIfMissing(ctx context.Context, cfg jetstream.StreamConfig, onConflict func(context.Context, jetstream.StreamConfig) error) error {
	if err := st.client.cfg.Broker.CheckDataFormat(""); err != nil {
		return err
	}
	info, err := st.RefreshInfo(ctx)
	if info == nil && err == nil {
		if _, err = st.client.cfg.Broker.JS.CreateStream(ctx, cfg); errors.Is(err, jetstream.ErrStreamNameAlreadyInUse) {
			if err = nil; onConflict != nil {
				err = onConflict(ctx, cfg)
			}
		}
		if err == nil {
			info, err = st.client.StreamInfo(ctx, st.Name)
		}
	}
	if errors.Is(err, jetstream.ErrStreamNotFound) {
		// The stream is being deleted, or another node is still creating it. In both cases the caller can retry.
		err = ErrStreamBeingDeleted
	}
	if err != nil {
		return fmt.Errorf("creating stream %s: %w", st.Name, WrapStorageError(err))
	}
	st.MarkExists(info)
	return nil
}

// ErrorCode returns the JetStream error code in err, or 0 if err is not a JetStream API error.
func ErrorCode(err error) int {
	if err == nil {
		return 0 // Avoid the allocation in errors.As, because ErrorCode is called for every stored message.
	}
	var apiErr *jetstream.APIError
	if errors.As(err, &apiErr) {
		return int(apiErr.ErrorCode)
	}
	return 0
}

// HasErrorCode reports whether err is a JetStream API error with one of the given codes.
func HasErrorCode(err error, codes ...int) bool { return slices.Contains(codes, ErrorCode(err)) }

// isDisconnected reports whether err means that the connection to NATS was down.
func isDisconnected(err error) bool { return resend.IsDisconnected(err) }

// ConsumerInfo returns the current state of a consumer. It retries like Retry.
func (c *Client) ConsumerInfo(streamName, consumerName string) (info *jetstream.ConsumerInfo, err error) {
	err = c.Retry(func(ctx context.Context) error {
		consumer, err := c.cfg.Broker.JS.Consumer(ctx, streamName, consumerName)
		if err == nil {
			info = consumer.CachedInfo()
		}
		return err
	})
	return info, err
}
