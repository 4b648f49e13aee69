package storecheck

import (
	"context"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/warning"
	"github.com/natstomp/natstomp/router"
)

// CheckOverlaps raises a warning if another application's stream captures all the subjects of queues, of session queues
// or of stored topics. An audit stream on ">" is an example. JetStream does not allow overlapping streams, so natstomp
// cannot create its own streams while that stream exists. Call CheckOverlaps before Run, which clears the warning when
// the overlap is gone.
func (c *Checker) CheckOverlaps(ctx context.Context) error {
	texts := map[string]string{}
	type requirement struct{ filter, consequence string }
	requirements := []requirement{
		{c.cfg.Destinations.Subjects.Queue + ">", "queues cannot be created"},
		{c.cfg.Destinations.Subjects.Store + ">", "topics cannot be stored"},
		{stream.InternalSubjects, "queues cannot be created"},
	}
	if c.cfg.Bridge.SessionQueues.IsEnabled() {
		requirements = append(requirements, requirement{router.SessionSubjectPrefix + ">", "session queues cannot be used"})
	}
	for _, required := range requirements {
		name, err := c.findCoveringStream(ctx, required.filter)
		if err != nil {
			return err
		}
		if name != "" {
			texts[required.filter] = fmt.Sprintf("stream %s of another application captures %s, so %s; narrow the subjects of that stream",
				name, required.filter, required.consequence)
		}
	}
	c.warnings.Replace(warning.OverlappingStream, texts)
	return nil
}

// recheckOverlaps repeats CheckOverlaps if it has found an overlap.
func (c *Checker) recheckOverlaps(ctx context.Context) error {
	if c.warnings.CountByKind()[string(warning.OverlappingStream)] == 0 {
		return nil
	}
	return c.CheckOverlaps(ctx)
}

// findCoveringStream returns the name of another application's stream that stores all subjects of the filter, or "".
func (c *Checker) findCoveringStream(ctx context.Context, filter string) (string, error) {
	var candidates []string
	names := c.cfg.Broker.JS.StreamNames(ctx, jetstream.WithStreamListSubject(filter))
	for name := range names.Name() {
		if !bridge.IsQueueOrStoreName(name) && !hasInternalName(name) {
			candidates = append(candidates, name)
		}
	}
	if err := names.Err(); err != nil {
		return "", fmt.Errorf("looking up streams for subject %s: %w", filter, err)
	}
	for _, info := range c.cfg.Broker.LookUpStreams(ctx, candidates).Streams {
		coversFilter := router.AnyCovers(info.Config.Subjects, filter)
		if coversFilter && !isSessionStream(&info.Config) {
			return info.Config.Name, nil
		}
	}
	return "", nil
}
