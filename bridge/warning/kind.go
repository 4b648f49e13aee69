package warning

// Kind is the type of a warning. It is the value of the label "kind" of the metric natstomp_warnings.
type Kind string

// To add a kind, declare it here, add it to kinds, and describe it in docs/guides/alerts.md.
const (
	// OverlappingStream means that another application's stream captures subjects that natstomp needs. The key is the
	// subject filter that natstomp needs.
	OverlappingStream Kind = "overlapping_stream"
	// BrokenBinding means that the stream or consumer of a binding is missing, or that the consumer is unsuitable. The
	// key is the bound destination.
	BrokenBinding Kind = "broken_binding"
	// WaitingTransaction means that a committed transaction cannot store some of its messages. The key is the ID of
	// the transaction.
	WaitingTransaction Kind = "waiting_transaction"
	// WeakDurability means that a stream stores its messages less safely than CONNECTED announces. The key is the name
	// of the stream, as for the next three kinds.
	WeakDurability Kind = "weak_durability"
	// OfflineStream means that no NATS server responds for a stream.
	OfflineStream Kind = "offline_stream"
	// UnreachableMessages means that a stream holds messages that no destination maps to.
	UnreachableMessages Kind = "unreachable_messages"
	// LostStream means that a stream, or some of its messages, has disappeared. See Set.RaiseLostStream.
	LostStream Kind = "lost_stream"
	// DamagedFile means that the node has started although a file in its data directory is damaged. The key is the
	// path of the file.
	DamagedFile Kind = "damaged_file"
	// DurableStoreFull means that durable subscriptions use at least 80% of store.max_bytes. The key is the ID of a
	// subscription that holds much of that space.
	DurableStoreFull Kind = "durable_store_full"
	// SubscriptionBehind means that a durable subscription has recently fallen behind the retention of its topic, or
	// has had messages dead-lettered because the store was full. The key is its ID.
	SubscriptionBehind Kind = "subscription_behind"
	// StrandedSubscription means that a durable subscription has a backlog, and that its client seems to have returned
	// with another identity. The key is its ID.
	StrandedSubscription Kind = "stranded_subscription"
	// QueuesNearlyFull means that all queues together use at least 80% of queues.max_total_bytes. The key is the name
	// of that setting.
	QueuesNearlyFull Kind = "queues_nearly_full"
	// MemoryExhausted means that publishers stay paused because of memory_limit. The key is the name of that setting.
	MemoryExhausted Kind = "memory_exhausted"
	// SettingsRejected means that a reload failed, so that the node still uses the previous version of its policy,
	// users or keys. The key is "policy" or "authentication".
	SettingsRejected Kind = "settings_rejected"
	// FailedListener means that an optional listener failed to start. The key is the name of the listener.
	FailedListener Kind = "failed_listener"
	// UnusableCertificate means that the node would refuse to start with its current certificate files. The key is
	// "cluster.tls" or "authorities".
	UnusableCertificate Kind = "unusable_certificate"
	// ExpiringCertificate means that a certificate in use expires soon or has expired. The key is the setting that
	// names the certificate.
	ExpiringCertificate Kind = "expiring_certificate"
	// PendingMigration means that the stored data on shared NATS has an older format, or that its format is ambiguous.
	PendingMigration Kind = "pending_migration"
	// NoQuorum means that the embedded cluster has too few nodes or no leader.
	NoQuorum Kind = "no_quorum"
	// MissingNode means that a node of the embedded cluster is down, has not joined or was not replaced. The key is the
	// name of the node, or "cluster.routes".
	MissingNode Kind = "missing_node"
	// LaggingReplicas means that replicas in the embedded cluster are behind or missing. The key is the name of the
	// node, or "streams".
	LaggingReplicas Kind = "lagging_replicas"
	// DifferentReplicas means that the replicas of a stream in the embedded cluster hold different messages, although
	// they are current. The key names the stream or its queue.
	DifferentReplicas Kind = "different_replicas"
	// DifferentSettings means that a node of the embedded cluster has other settings, users or policy rules than the
	// other nodes. The key is the name of the node.
	DifferentSettings Kind = "different_settings"
	// MissingLink means that two running nodes of the embedded cluster do not reach each other. The key has their
	// names.
	MissingLink Kind = "missing_link"
	// StoppedStreams means that streams have no leader, although the embedded cluster has a majority. The key is
	// "streams".
	StoppedStreams Kind = "stopped_streams"
	// WrongClock means that the clock of a node of the embedded cluster differs from those of most other nodes. The key
	// is the name of the node.
	WrongClock Kind = "wrong_clock"
	// SlowDisk means that the disk of a node of the embedded cluster is much slower than those of most other nodes. The
	// key is the name of the node.
	SlowDisk Kind = "slow_disk"
)

// kinds lists all kinds.
var kinds = []Kind{
	SettingsRejected, FailedListener, UnusableCertificate, ExpiringCertificate,
	OverlappingStream, BrokenBinding,
	WaitingTransaction,
	WeakDurability, OfflineStream, UnreachableMessages, LostStream, DamagedFile, PendingMigration,
	DurableStoreFull, SubscriptionBehind, StrandedSubscription, QueuesNearlyFull, MemoryExhausted,
	NoQuorum, MissingNode, LaggingReplicas, DifferentReplicas, DifferentSettings, MissingLink, StoppedStreams, WrongClock, SlowDisk,
}
