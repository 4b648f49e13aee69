package backup

import (
	"maps"
	"slices"
	"strings"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/sessionqueue"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/router"
)

// internalSubjectPrefix starts the subjects of markers and redo records.
const internalSubjectPrefix = "_natstomp."

// streamKind says what a stream stores. The streams of a backup are restored in this order.
type streamKind int

const (
	foreignStream streamKind = iota
	queueStream
	topicStream
	sessionStream // Session queues are emptied 30 s after their restore, unless their subscribers have returned.
	redoStream
)

// hasOwnName reports whether a stream with this name belongs in a backup, assuming that natstomp uses the stream.
// Locks, leases and health probes are not included.
func hasOwnName(name string) bool {
	return bridge.IsQueueOrStoreName(name) || storedtopic.PermanentSubject(name) != "" || name == sessionqueue.StreamName || name == transaction.StreamName
}

func (n *Node) kindOf(cfg *jetstream.StreamConfig) streamKind {
	_, hasRole := bridge.RoleOfStream(cfg)
	switch {
	case n.queueChannel(cfg) != "":
		return queueStream
	case cfg.Name == sessionqueue.StreamName && cfg.Metadata[sessionqueue.MetadataKey] != "":
		return sessionStream
	case cfg.Name == transaction.StreamName:
		return redoStream
	case hasRole && (cfg.Name == storedtopic.StoreStreamName || storedtopic.PermanentSubject(cfg.Name) != ""):
		return topicStream
	}
	return foreignStream
}

// queueChannel returns the channel of the queue that a stream holds, or "". The stream of a queue lacks natstomp's
// metadata if an operator has created it.
func (n *Node) queueChannel(cfg *jetstream.StreamConfig) string {
	if role, _ := bridge.RoleOfStream(cfg); role.Channel != "" {
		return role.Channel
	}
	for _, subject := range cfg.Subjects {
		channel, ok := n.cfg.Router.Channel(router.Queues, subject)
		if ok && queue.StreamName(channel) == cfg.Name && cfg.Retention == jetstream.WorkQueuePolicy {
			return channel
		}
	}
	return ""
}

// restoredConfig returns the configuration with which a saved stream is restored. It keeps the stream's limits, so that
// all messages fit. It leaves out the settings with which a stream could read or publish other data, such as sources.
func (n *Node) restoredConfig(saved *jetstream.StreamConfig, kind streamKind) (cfg jetstream.StreamConfig, err error) {
	cfg = jetstream.StreamConfig{
		Name: saved.Name, Description: saved.Description, Metadata: map[string]string{},
		Retention: saved.Retention, Discard: saved.Discard, DiscardNewPerSubject: saved.DiscardNewPerSubject,
		MaxAge: saved.MaxAge, MaxBytes: saved.MaxBytes, MaxMsgs: saved.MaxMsgs, MaxMsgsPerSubject: saved.MaxMsgsPerSubject,
		Duplicates: saved.Duplicates, Replicas: n.cfg.Broker.Replicas(), Storage: n.cfg.Broker.Storage(),
		AllowMsgTTL: true, AllowAtomicPublish: true, AllowDirect: kind != redoStream,
		AllowBatchPublish: !n.cfg.Broker.IsShared() && (kind == queueStream || kind == topicStream),
	}
	maps.Copy(cfg.Metadata, saved.Metadata)
	maps.DeleteFunc(cfg.Metadata, isServerMetadata)
	n.cfg.Bridge.StoredTopics.Hold(&cfg) // The default age limit would delete the backlogs of an old backup.
	if storedtopic.PermanentSubject(cfg.Name) != "" {
		cfg.Subjects, cfg.Retention = saved.Subjects, jetstream.LimitsPolicy
		return cfg, n.checkStoredTopics(&cfg)
	}
	var subject string
	switch kind {
	case queueStream:
		route, err := n.cfg.Router.ParseQueueName(n.queueChannel(saved))
		if err != nil || route.Binding != nil {
			return cfg, refusef("%s is not an ordinary queue on this server; see destinations.bindings", n.describe(saved))
		}
		subject, cfg.Retention = route.Subject, jetstream.WorkQueuePolicy
	case sessionStream:
		subject, cfg.RePublish = router.SessionSubjectPrefix+">", sessionqueue.CopyRule()
	case redoStream:
		subject = transaction.RecordSubjects
	default:
		subject = n.cfg.Router.SubjectWildcard(router.Store)
	}
	if kind != queueStream && !slices.Contains(saved.Subjects, subject) {
		return cfg, refusef("the backup does not store %s on the subject %s; destinations.subjects must be as on the server that made it",
			n.describe(saved), subject)
	}
	cfg.Subjects = []string{subject, stream.DedupMarkerSubject(cfg.Name, ">")}
	return cfg, nil
}

// checkStoredTopics returns an error unless the settings allow a stream to store all of its subjects. On a shared NATS
// server, a stream could otherwise capture the messages of other applications.
func (n *Node) checkStoredTopics(cfg *jetstream.StreamConfig) error {
	configured := router.MergeOverlappingPatterns(slices.Clone(n.cfg.StoredTopics))
	for _, subject := range cfg.Subjects {
		isConfigured := router.AnyCovers(configured, subject)
		isAllowed := n.isTopicSubject(subject) && (n.cfg.AllowDurable(subject) || router.AnyCovers(n.widestDurableSubjects(subject), subject))
		if subject != storedtopic.PermanentSubject(cfg.Name) && !isConfigured && !isAllowed {
			return refusef("the backup stores the topics on the subject %.200q, which this server does not allow; "+
				"add them to destinations.stored_topics or destinations.durable_topics", subject)
		}
	}
	return nil
}

// widestDurableSubjects returns the widest subjects that a stream can get from the allowed durable subscriptions. The
// result applies to subjects with the same first token as subject. The subjects of a stream must not overlap, so the
// server merges the filters of overlapping subscriptions.
func (n *Node) widestDurableSubjects(subject string) []string {
	firstToken, _, _ := strings.Cut(subject, ".")
	var filters []string
	for _, filter := range n.cfg.DurableTopics {
		// No subscription starts with a wildcard. Merging such a filter would allow the subjects of other applications.
		if rest, hasLeadingWildcard := strings.CutPrefix(filter, "*"); hasLeadingWildcard {
			filter = firstToken + rest
		}
		// A subscription to "a.>" can include its parent "a".
		filters = append(filters, filter, strings.TrimSuffix(filter, ".>"))
	}
	return router.MergeOverlappingPatterns(filters)
}

// isTopicSubject reports whether a subject, which may have wildcards, belongs to topics or exchanges.
func (n *Node) isTopicSubject(subject string) bool {
	_, _, isExchange := router.ExchangeOf(router.Route{Pattern: router.Events, Channel: subject, Subject: subject})
	return isValidSubject(subject) && subject[0] != '*' && subject[0] != '>' && (isExchange || !n.cfg.Router.IsReserved(subject))
}

// isDestination reports whether a client of this server could send to the route.
func (n *Node) isDestination(route router.Route) bool {
	switch route.Pattern {
	case router.Queues:
		queue, err := n.cfg.Router.ParseQueueName(route.Channel)
		return err == nil && route.Binding == nil && (route.Subject == queue.Subject || route.Subject == n.cfg.Router.SessionQueue(queue).Subject)
	case router.Store:
		return route.Binding == nil && isValidSubject(route.Subject) && router.Covers(n.cfg.Router.SubjectWildcard(router.Store), route.Subject)
	case router.Events:
		return n.isTopicSubject(route.Subject)
	}
	return false
}

// describe names the content of a stream for an operator.
func (n *Node) describe(cfg *jetstream.StreamConfig) string {
	if channel := n.queueChannel(cfg); channel != "" {
		return "/queue/" + channel
	}
	return map[string]string{
		"STORE": "/topic-store", "TOPICS": "the stored topics", "DURABLE_TOPICS": "the topics with durable subscriptions",
		sessionqueue.StreamName: "the session queues", transaction.StreamName: "the unfinished transactions",
	}[cfg.Name]
}
