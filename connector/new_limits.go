package connector

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/resolve"
)

// This file stops a start whose new limits would delete stored messages.
//
// Each start records its limits. The next start compares its own with that record, and looks at the streams only if
// they differ. The code that confirms a loss is a digest of the record and the new limits. It is therefore the same on
// all nodes and for any number of messages, and becomes useless when the new limits replace the record. The record has
// the time of the change, so that the same change needs a new code when it is made again.

// maxListedLosses limits the lines of a DropError.
const maxListedLosses = 20

// DropError means that the limits of a [Config] would delete stored messages that the previous limits have kept.
// [Server.Start] returns it, and has then deleted nothing. If Start has not waited for a cluster or for external NATS,
// [Server.Failed] is closed instead, and [Server.Ready] returns the error. To delete the messages, start a new Server
// with Config.ConfirmDrop set to Code.
type DropError struct {
	// Count is the number of messages.
	Count uint64
	// Code is the value for Config.ConfirmDrop.
	Code string

	losses       []stream.Loss
	isFirstStart bool // the previous limits are unknown
}

// Error lists the messages by queue, and says how to keep or delete them.
func (e *DropError) Error() string {
	var text strings.Builder
	fmt.Fprintf(&text, "the new limits would delete %d stored messages:\n", e.Count)
	for _, loss := range e.losses[:min(len(e.losses), maxListedLosses)] {
		fmt.Fprintf(&text, "  %s: %d because of %s\n", loss.Place, loss.Count, loss.Limit)
	}
	if len(e.losses) > maxListedLosses {
		fmt.Fprintf(&text, "  and %d more lines\n", len(e.losses)-maxListedLosses)
	}
	if e.isFirstStart {
		text.WriteString("The last start did not record its limits, so they may be unchanged. To keep the messages, raise them.")
	} else {
		text.WriteString("To keep the messages, restore the previous limits.")
	}
	return text.String() + " To delete them, " + describeConfirmation(e.Code)
}

func describeConfirmation(code string) string {
	return "start with --confirm-drop=" + code + ", or set NATSTOMP_CONFIRM_DROP or confirm_drop to that code"
}

// limitsRecord is what a start records. The JSON form is part of the storage format.
type limitsRecord struct {
	Since  time.Time              `json:"since"`
	Limits resolve.DeletingLimits `json:"limits"`
}

// decodeLimits implements backup.Config.DecodeLimits.
func decodeLimits(data []byte) (func(channel string) queue.Settings, config.Store) {
	var record limitsRecord
	if json.Unmarshal(data, &record) != nil {
		record = limitsRecord{}
	}
	return record.Limits.QueueSettings(), record.Limits.Store()
}

// checkNewLimits returns a DropError if the node's limits are new, would delete messages, and are not confirmed.
// Otherwise it records them. Call it before any limit is applied. On shared NATS, other errors are temporary.
func (s *Server) checkNewLimits(ctx context.Context) error {
	limits := resolve.NewDeletingLimits(&s.cfg.Queues, s.env.DeclaredQueues, s.cfg.Store)
	encode := func(since time.Time) []byte {
		data, _ := json.Marshal(limitsRecord{since, limits}) // The type can always be encoded.
		return data
	}
	saved, loadErr := s.bridge.LoadLimits(ctx)
	var previous limitsRecord
	isRecorded := json.Unmarshal(saved, &previous) == nil
	if isRecorded && bytes.Equal(saved, encode(previous.Since)) {
		s.bridge.SaveLimits(ctx, saved, false)
		return nil
	}
	// The data is new, or from a version without the record. A limit that the streams do not show counts as new.
	isFirstStart := !isRecorded && loadErr == nil
	if isFirstStart && s.broker.IsCluster() && !s.broker.HadStoredData() {
		s.bridge.SaveLimits(ctx, encode(time.Time{}), false) // A list would wait for the streams that a new cluster creates.
		return nil
	}
	losses, offlineStreams, err := s.findLosses(ctx, previous.Limits, !isFirstStart)
	code := fmt.Sprintf("drop-%.5x", sha256.Sum256(slices.Concat(saved, encode(time.Time{}))))
	switch {
	case err != nil:
		return fmt.Errorf("checking whether new limits would delete messages: %w", err)
	case s.cfg.ConfirmDrop == code:
	case len(losses) > 0 && loadErr != nil:
		return fmt.Errorf("the limits may be new and delete messages, but those of the last start cannot be read: %w; "+
			"to accept that instead of waiting, %s", loadErr, describeConfirmation(code))
	case len(offlineStreams) > 0 && isRecorded:
		return fmt.Errorf("the limits have changed, and may delete messages of %d streams that are offline, such as %s; "+
			"to accept that instead of waiting, %s", len(offlineStreams), offlineStreams[0], describeConfirmation(code))
	case len(losses) > 0:
		refusal := &DropError{Code: code, losses: losses, isFirstStart: isFirstStart}
		for _, loss := range losses {
			refusal.Count += loss.Count
		}
		return refusal
	}
	if err := s.acceptLosses(ctx, losses); err != nil {
		return err
	}
	if isRecorded || loadErr != nil || len(losses) > 0 {
		s.bridge.SaveLimits(ctx, encode(time.Now().UTC()), true)
	} else { // Without a time, all nodes of a new cluster have the same record.
		s.bridge.SaveLimits(ctx, encode(time.Time{}), false)
	}
	return nil
}

// findLosses returns what the node's limits would delete, and the streams that it could not check.
func (s *Server) findLosses(ctx context.Context, previous resolve.DeletingLimits, isKnown bool) (losses []stream.Loss, offlineStreams []string, err error) {
	// A list of all streams would wait for the internal ones, which other starting nodes may be creating.
	list, err := s.broker.ListStreams(ctx, stream.DedupMarkerWildcard)
	if err != nil {
		return nil, nil, err
	}
	topics := s.bridge.StoredTopics.LookUpTopicStreams(ctx) // These have no markers.
	if losses, err = s.bridge.Queues.FindLosses(ctx, list.Streams, previous.QueueSettings(), isKnown); err != nil {
		return nil, nil, err
	}
	for _, info := range append(list.Streams, topics.Streams...) {
		sessionLosses, sessionErr := s.bridge.SessionQueues.FindLosses(ctx, info)
		topicLosses, topicErr := s.bridge.StoredTopics.FindLosses(ctx, info, previous.Store())
		if err := errors.Join(sessionErr, topicErr); err != nil {
			return nil, nil, fmt.Errorf("reading stream %s: %w", info.Config.Name, err)
		}
		losses = append(append(losses, sessionLosses...), topicLosses...)
	}
	losses = slices.DeleteFunc(losses, func(loss stream.Loss) bool { return loss.Count == 0 })
	return losses, append(list.Offline, topics.Offline...), nil
}

// acceptLosses logs the losses that the operator has confirmed, and deletes the messages that are due now.
func (s *Server) acceptLosses(ctx context.Context, losses []stream.Loss) (err error) {
	for _, loss := range losses {
		if loss.Delete != nil {
			if loss.Count, err = loss.Delete(ctx); err != nil {
				return fmt.Errorf("applying the new limits to %s: %w", loss.Place, err)
			}
		}
		attrs := []any{"place", loss.Place, "messages", loss.Count, "limit", loss.Limit}
		s.log.Warn("a new limit deletes stored messages, as confirmed", attrs...)
		s.auditLog.Info("limits.confirmed", attrs...)
	}
	return nil
}

// isDropError reports whether err wraps a DropError.
func isDropError(err error) bool {
	_, ok := errors.AsType[*DropError](err)
	return ok
}
