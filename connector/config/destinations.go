package config

// Destinations maps destinations onto subjects.
type Destinations struct {
	// BareNames is what a destination without any slash means, such as orders: queues, events, store or none, which refuses
	// it. Default queues.
	BareNames string `yaml:"bare_names"`
	// DefaultPattern is what any other unknown first segment means: events, queues, store or none. Default events.
	DefaultPattern string `yaml:"default_pattern"`
	// Subjects are the subject prefixes of the patterns.
	Subjects Subjects `yaml:"subjects"`
	// Bindings are entries that map destinations onto existing subjects, streams and durables.
	Bindings []Binding `yaml:"bindings"`
	// Exchanges are entries that pass on what is sent to /exchange/<name>/<key>.
	Exchanges []Exchange `yaml:"exchanges"`
	// StoredTopics are the topics, such as /topic/news/>, whose messages are kept for store.max_age, what native clients publish
	// too, and can be read again with x-start.
	StoredTopics []string `yaml:"stored_topics"`
	// DurableTopics are the topics on which clients may have durable subscriptions, for which NATS keeps the messages; /topic/> is
	// all. Empty: all with the embedded server, and none with an external NATS, where a request on such a subject is answered with a
	// PubAck too.
	DurableTopics []string `yaml:"durable_topics"`
}

// Subjects are the subject prefixes of the patterns, each empty or ending with a dot.
type Subjects struct {
	// Topic is the subject prefix of /topic; empty keeps the first tokens of the other prefixes away from topics.
	// Default empty.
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

// Binding maps a destination, or a prefix of one, onto something that exists on NATS.
type Binding struct {
	// Destination is what STOMP clients write, such as /queue/orders; with a slash at its end it is a prefix, and what
	// follows it is appended to the subject.
	Destination string `yaml:"destination"`
	// Subject is the NATS subject that stands for it.
	Subject string `yaml:"subject"`
	// Stream is the JetStream stream that holds its messages.
	Stream string `yaml:"stream"`
	// Consumer is the durable consumer of that stream that STOMP subscribers share.
	Consumer string `yaml:"consumer"`
}

// Exchange passes on what is sent to its routing keys.
type Exchange struct {
	// Name is the one in /exchange/<name>/<key>.
	Name string `yaml:"name"`
	// Type is direct, where the key of a binding is a routing key; topic, where it is a pattern with * for one token and # for any number;
	// fanout, where it may be left out, which is every key; or distribution, where each message goes to one destination of the binding only, and to
	// nobody who has subscribed to the exchange. Default direct.
	Type string `yaml:"type"`
	// Choose is how a distribution chooses: random or round-robin. Default random.
	Choose string `yaml:"choose"`
	// Bindings are entries that name the destinations of keys. A message goes to those of each binding whose key matches.
	Bindings []ExchangeBinding `yaml:"bindings"`
}

// ExchangeBinding is where an Exchange sends what has a routing key.
type ExchangeBinding struct {
	// Key is a routing key such as eu.orders, or in a topic exchange a pattern of them.
	Key string `yaml:"key"`
	// To are the destinations, such as /queue/orders; also other exchanges.
	To []string `yaml:"to"`
}

// DefaultDestinations returns the default settings of the section destinations.
func DefaultDestinations() Destinations {
	return Destinations{
		BareNames:      "queues",
		DefaultPattern: "events",
		Subjects:       Subjects{Store: "stomp.store.", Queue: "stomp.queue.", Command: "stomp.command.", Query: "stomp.query."},
	}
}
