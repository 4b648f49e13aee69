package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/dataformat"
)

// checkCanRewrite returns an error if shared NATS would not let the rewrite of the streams finish. The nodes would
// otherwise find out when they have paused, or have deleted a stream.
func (r rewriter) checkCanRewrite(ctx context.Context, streams []dataformat.Stream, m *dataformat.Migration) error {
	b := r.cfg.Broker
	if isOldServer(b.ServerVersion()) {
		return errors.New("the migration needs nats-server 2.15 or later on all servers")
	}
	var err error
	for _, prefix := range []string{b.APIPrefix() + "STREAM.SNAPSHOT.", b.APIPrefix() + "STREAM.RESTORE.", "$JS.SNAPSHOT.ACK.", "$JS.SNAPSHOT.RESTORE."} {
		err = errors.Join(err, b.ControlConn.CheckMayPublish(prefix+copyStreamPrefix)) // No stream has this name.
	}
	if err != nil {
		return fmt.Errorf("the migration needs the NATS permissions of a backup and a restore: %w", err)
	}
	streams = slices.DeleteFunc(slices.Clone(streams), func(s dataformat.Stream) bool { return s.IsForeign })
	isChanged := make(map[string]bool)
	for _, s := range streams {
		isChanged[s.Config.Name] = true
	}
	for _, s := range streams {
		if err := r.checkIsFree(&s.Config, m, isChanged); err != nil {
			return err
		}
	}
	if !b.IsExternal() {
		return nil
	}
	return r.checkHasRoom(ctx, streams)
}

// checkHasRoom returns an error if the limits of an external server or account leave no room for the copies of one
// batch. It lets JetStream decide, by creating empty copies.
func (r rewriter) checkHasRoom(ctx context.Context, streams []dataformat.Stream) (err error) {
	var largest, total int64
	for i := range streams {
		largest = max(largest, copyLimit(&streams[i]))
		total += copyLimit(&streams[i])
	}
	count := min(len(streams), maxBatchStreams)
	room := max(largest, min(total, 2*maxBatchBytes+maxBatchStreams*copyOverheadBytes))
	size := room // One server of a NATS cluster must hold the largest copy, so the first one gets all the room.
	for range count {
		if _, err = r.createCopy(size); err != nil {
			break
		}
		size = 1
	}
	if err != nil {
		err = fmt.Errorf("the migration needs room for %d more streams and %d MiB in JetStream; raise the limits of the server or account: %w",
			count, room>>20+1, err)
	}
	return errors.Join(err, r.finish(ctx))
}

// checkIsFree returns an error if a stream that is not ignored has the new name or a new subject of old.
func (r rewriter) checkIsFree(old *jetstream.StreamConfig, m *dataformat.Migration, isIgnored map[string]bool) error {
	const advice = "consume the messages of one of the two streams with a NATS client, and delete it"
	cfg := &m.Stream(old.Name).Config
	for _, subject := range cfg.Subjects {
		if slices.Contains(old.Subjects, subject) {
			continue
		}
		names, err := r.streamsOfSubject(subject)
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(names, func(name string) bool { return name != old.Name && !isIgnored[name] }); i >= 0 {
			return fmt.Errorf("the stream %s needs the subject %.200q, which the stream %s has; %s", old.Name, subject, names[i], advice)
		}
	}
	if cfg.Name == old.Name || isIgnored[cfg.Name] {
		return nil
	}
	switch _, err := r.streams.FindStream(cfg.Name); {
	case err == nil:
		return fmt.Errorf("the stream %s needs the name of the stream %s; %s", old.Name, cfg.Name, advice)
	case !errors.Is(err, jetstream.ErrStreamNotFound):
		return err
	}
	return nil
}
