package dataformat

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/router"
)

// step migrates one format to the next.
type step struct {
	// changesName reports whether the two formats store a channel or subject differently. Nodes of both versions can
	// serve all other names together.
	changesName func(name string) bool
	// prepareDirectory changes the files of a data directory before the NATS server starts. It may be nil. It runs at
	// each start until the migration is complete, while the other nodes of a cluster may still have the older version.
	prepareDirectory func(dir string) error
	// plan returns the changes to one stream. It is nil if the step only allows new kinds of files.
	plan func(s Stream, r *router.Router) (change, error)
}

// steps[n] migrates format n.
var steps = [Current]step{
	{changesName: func(string) bool { return true }, plan: planLongNames},
	{changesName: escapedOrRaw.MatchString, prepareDirectory: recordServerVersion, plan: planSubjectEscapes},
	{changesName: func(string) bool { return false }},
}

// LatestLike returns the latest format whose streams are the same as those of format.
func LatestLike(format int) int {
	for format != Unknown && format < Current && steps[format].plan == nil {
		format++
	}
	return format
}

// change is what one step does to one stream.
type change struct {
	// name is the new name of the stream.
	name string
	// subject returns the new subject of the stream or a message.
	subject func(subject string) string
	// consumer changes the settings of a consumer. If it returns false, the consumer is left out.
	consumer func(cfg *server.ConsumerConfig) (isKept bool)
	// route changes a destination in a redo record. It may be nil.
	route func(*storedRoute)
}

// Stream describes a stored stream.
type Stream struct {
	Config jetstream.StreamConfig
	// Bytes is the size of the messages. The steps do not use it.
	Bytes uint64
	// Consumers holds at least the durable subscriptions.
	Consumers []*server.ConsumerConfig
	// Subjects holds those subjects of the messages for which MayChange is true.
	Subjects []string
	// IsForeign is true for an operator's stream that has durable subscriptions. Only their names are migrated.
	IsForeign bool
}

// MayChange reports whether a message's subject matters to Detect and to StreamMigration.IsNeeded.
func MayChange(subject string) bool {
	return strings.Contains(subject, "%") && escape.MatchString(subject)
}

// Migration converts data to the current format. It is safe for concurrent use.
type Migration struct {
	from     int
	byStream map[string]*StreamMigration // by the old name
}

// StreamMigration converts one stream.
type StreamMigration struct {
	// Config is the new configuration of the stream.
	Config jetstream.StreamConfig
	// IsNeeded is false if the stream stays as it is, apart from any redo records.
	IsNeeded bool

	migration     *Migration
	changes       []change
	consumerNames map[string]string // the new name of each consumer, by its old one
}

// NewMigration returns the migration of data in the format from. It leaves out the steps that the metadata of a stream
// reports as done. The redo records refer to other streams by their old names, so migrate them first.
func NewMigration(from int, r *router.Router, streams []Stream) (*Migration, error) {
	m := &Migration{from: from, byStream: make(map[string]*StreamMigration)}
	for _, old := range streams {
		sm := &StreamMigration{migration: m, consumerNames: make(map[string]string)}
		current := old
		for _, s := range steps[m.formatOf(&old.Config):] {
			if s.plan == nil {
				continue
			}
			c, err := s.plan(current, r)
			if err != nil {
				return nil, fmt.Errorf("stream %s: %w", old.Config.Name, err)
			}
			sm.changes = append(sm.changes, c)
			current = c.apply(current)
		}
		sm.Config = current.Config
		sm.IsNeeded = !reflect.DeepEqual(current, old)
		for _, cfg := range old.Consumers {
			if migrated, isKept := sm.Consumer(cfg); isKept {
				sm.consumerNames[cfg.Durable] = migrated.Durable
			}
		}
		m.byStream[old.Config.Name] = sm
	}
	return m, nil
}

// formatOf returns the format of a stream.
func (m *Migration) formatOf(cfg *jetstream.StreamConfig) int {
	format, _ := strconv.Atoi(cfg.Metadata[MetadataKey]) // Only a rewritten stream has the key.
	return min(max(m.from, format), Current)
}

// Stream returns the migration of one of the streams that were passed to NewMigration.
func (m *Migration) Stream(oldName string) *StreamMigration { return m.byStream[oldName] }

// apply returns a changed copy of s.
func (c change) apply(s Stream) Stream {
	s.Config.Name = c.name
	s.Subjects = mapSubjects(s.Subjects, c.subject)
	if subjects := mapSubjects(s.Config.Subjects, c.subject); !slices.Equal(subjects, s.Config.Subjects) {
		s.Config.Subjects = router.MergeOverlappingPatterns(subjects) // Two versions may each have added their form.
	}
	var consumers []*server.ConsumerConfig
	for _, cfg := range s.Consumers {
		if cfg = cloneConsumer(cfg); c.consumer(cfg) {
			consumers = append(consumers, cfg)
		}
	}
	s.Consumers = consumers
	return s
}

func mapSubjects(subjects []string, f func(string) string) []string {
	subjects = slices.Clone(subjects)
	for i, subject := range subjects {
		subjects[i] = f(subject)
	}
	return subjects
}

func cloneConsumer(cfg *server.ConsumerConfig) *server.ConsumerConfig {
	clone := *cfg
	clone.Metadata = maps.Clone(cfg.Metadata)
	return &clone
}

// Consumer returns the new settings of a consumer, or false if the consumer is left out.
func (sm *StreamMigration) Consumer(old *server.ConsumerConfig) (cfg *server.ConsumerConfig, isKept bool) {
	cfg = cloneConsumer(old)
	for _, c := range sm.changes {
		if !c.consumer(cfg) {
			return nil, false
		}
	}
	return cfg, true
}

// subject returns the new subject of a message.
func (sm *StreamMigration) subject(subject string) string {
	for _, c := range sm.changes {
		subject = c.subject(subject)
	}
	return subject
}
