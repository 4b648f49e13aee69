package config

// Destinations configures how STOMP destinations map to NATS subjects.
type Destinations struct {
	// BareNames is the pattern used for a destination without any slash, such as orders: queues, events, store, or none
	// to reject the destination. Default queues.
	BareNames string `yaml:"bare_names"`
	// DefaultPattern is the pattern used for any other destination whose first segment is not a known prefix: events,
	// queues, store, or none to reject the destination. Default events.
	DefaultPattern string `yaml:"default_pattern"`
	// Subjects are the NATS subject prefixes of the destination types.
	Subjects Subjects `yaml:"subjects"`
	// Bindings are entries that map destinations to existing NATS subjects, streams and durable consumers.
	Bindings []Binding `yaml:"bindings"`
	// Exchanges are entries that forward messages sent to /exchange/<name>/<key> to other destinations.
	Exchanges []Exchange `yaml:"exchanges"`
	// StoredTopics are the topics, such as /topic/news/>, whose messages are stored for store.max_age and can be
	// replayed with x-start. Messages from native NATS clients are stored too.
	StoredTopics []string `yaml:"stored_topics"`
	// DurableTopics are the topics that allow durable subscriptions, for which NATS stores the messages. /topic/>
	// matches all topics. An empty list means all topics with the embedded NATS server. With an external server it
	// means no topics, because a NATS request on such a subject would also receive a PubAck as a reply.
	DurableTopics []string `yaml:"durable_topics"`
}

// DefaultDestinations returns the defaults of the destinations section.
func DefaultDestinations() Destinations {
	return Destinations{
		BareNames:      "queues",
		DefaultPattern: "events",
		Subjects:       Subjects{Store: "stomp.store.", Queue: "stomp.queue.", Command: "stomp.command.", Query: "stomp.query."},
	}
}

// Subjects holds the NATS subject prefix of each destination type. A prefix is either empty or ends with a dot.
type Subjects struct {
	// Topic is the subject prefix of /topic. If it is empty, a topic cannot start with the first token of any other
	// prefix. Default empty.
	Topic string `yaml:"topic"`
	// Store is the subject prefix of /topic-store. Default "stomp.store.".
	Store string `yaml:"store"`
	// Queue is the subject prefix of /queue. Default "stomp.queue.".
	Queue string `yaml:"queue"`
	// Command is the subject prefix of /command. Default "stomp.command.".
	Command string `yaml:"command"`
	// Query is the subject prefix of /query. Default "stomp.query.".
	Query string `yaml:"query"`
}

// Binding maps a destination, or all destinations with a given prefix, to an existing NATS subject, stream or consumer.
type Binding struct {
	// Destination is the destination that STOMP clients use, such as /queue/orders. With a trailing slash it is a
	// prefix, and the rest of the client's destination is appended to the subject.
	Destination string `yaml:"destination"`
	// Subject is the NATS subject that the destination maps to.
	Subject string `yaml:"subject"`
	// Stream is the JetStream stream that stores the destination's messages.
	Stream string `yaml:"stream"`
	// Consumer is the durable consumer on the stream that STOMP subscribers share.
	Consumer string `yaml:"consumer"`
}

// Exchange configures an exchange, which forwards messages to other destinations based on their routing key.
type Exchange struct {
	// Name is the name of the exchange, as used in /exchange/<name>/<key>.
	Name string `yaml:"name"`
	// Type is the exchange type: direct, topic, fanout or distribution. In a direct exchange, a binding's key must
	// equal the routing key. In a topic exchange it is a pattern, where * matches one token and # any number of tokens.
	// In a fanout exchange it can be omitted to match every routing key. A distribution exchange sends each message to
	// only one of the bound destinations, and not to subscribers of the exchange itself. Default direct.
	Type string `yaml:"type"`
	// Choose is how a distribution exchange selects a destination: random or round-robin. Default random.
	Choose string `yaml:"choose"`
	// Bindings are entries that map routing keys to destinations. A message goes to the destinations of every binding
	// whose key matches.
	Bindings []ExchangeBinding `yaml:"bindings"`
}

// ExchangeBinding lists the destinations to which an Exchange forwards messages with a matching routing key.
type ExchangeBinding struct {
	// Key is a routing key such as eu.orders or, in a topic exchange, a pattern of routing keys.
	Key string `yaml:"key"`
	// To are the destinations that receive the messages, such as /queue/orders. They can be other exchanges.
	To []string `yaml:"to"`
}
