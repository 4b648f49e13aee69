package config

// Destinations configures how STOMP destinations map to NATS subjects.
type Destinations struct {
	// BareNames is the destination type for a name without any slash, such as "orders". The values are "queues",
	// "events" (topics), "store" (stored topics), "auto" (the queue if it exists, and otherwise the topic) and "none"
	// (reject the destination). Default queues.
	BareNames string `yaml:"bare_names"`
	// DefaultPattern is the destination type for a name that has a slash but no known prefix, such as /orders/eu. The
	// values are those of destinations.bare_names. If it is empty, such a name is a topic, but a misspelling of /queue
	// is rejected. If headers.dialect is rabbitmq, an empty value or "none" also rejects undeclared exchanges. Default
	// empty.
	DefaultPattern string `yaml:"default_pattern"`
	// Hosts are the names of the virtual hosts. Each has its own destinations, and the host header of CONNECT selects
	// one. Any other value selects the default host, but it is an error if it starts with a slash or headers.dialect is
	// rabbitmq. In that dialect and with an empty list, the first name that a client uses is stored as the default
	// host's, and any other is an error. The dialect activemq refuses no name. Settings, policies and operators
	// write the host in front of a name, as in /queue/@shop.orders. Default empty.
	Hosts []string `yaml:"hosts"`
	// DefaultHost is a name by which clients select the default virtual host, in addition to "/". It replaces the name
	// that natstomp has stored or would store if headers.dialect is rabbitmq. Default empty.
	DefaultHost string `yaml:"default_host"`
	// Subjects are the NATS subject prefixes of the destination types.
	Subjects Subjects `yaml:"subjects"`
	// Bindings are the mappings from destinations to existing NATS subjects, streams and JetStream consumers. They are
	// unrelated to the bindings of an exchange.
	Bindings []Binding `yaml:"bindings"`
	// Exchanges are the exchanges that forward messages to other destinations. Clients send to an exchange at
	// /exchange/<name>/<key>, where <key> is the routing key.
	Exchanges []Exchange `yaml:"exchanges"`
	// StoredTopics are the topics whose messages are stored, such as /topic/news/>. Subscribers can replay these
	// messages with the x-start header. Messages from native NATS clients are stored too. Destinations under
	// /topic-store are always stored and need no entry.
	StoredTopics []string `yaml:"stored_topics"`
	// DurableTopics are the topics that allow durable subscriptions. /topic/> matches all topics. If the list is empty,
	// the result depends on the NATS server: the embedded server allows durable subscriptions on all topics, and
	// external NATS allows none. Do not list topics on which native NATS clients send requests. JetStream would store
	// each request and send a confirmation, which the requester could mistake for the reply.
	DurableTopics []string `yaml:"durable_topics"`
	// RedeliverTopics lets a NACK redeliver a message on an ordinary topic subscription, as RabbitMQ does. A connection
	// then keeps its unacknowledged topic messages in memory, up to a quarter of limits.pending_bytes. Default false.
	RedeliverTopics bool `yaml:"redeliver_topics"`
}

// DefaultDestinations returns the defaults of the destinations section.
func DefaultDestinations() Destinations {
	return Destinations{
		BareNames: "queues",
		Subjects:  Subjects{Store: "stomp.store.", Queue: "stomp.queue.", Command: "stomp.command.", Query: "stomp.query."},
	}
}

// Subjects holds the NATS subject prefix of each destination type. A prefix is either empty or ends with a dot.
type Subjects struct {
	// Topic is the NATS subject prefix of /topic destinations. If the setting is empty, topic subjects could collide
	// with those of other destination types. natstomp then rejects a topic name that starts with the same word as
	// another prefix. By default, the other prefixes all start with "stomp", so /topic/stomp/news is invalid. A change
	// hides the messages that topics have stored, unless you bind those topics to their old subjects. Default empty.
	Topic string `yaml:"topic"`
	// Store is the NATS subject prefix of /topic-store destinations. A change hides their stored messages. Default
	// "stomp.store.".
	Store string `yaml:"store"`
	// Queue is the NATS subject prefix of /queue destinations. A change hides their stored messages. Default
	// "stomp.queue.".
	Queue string `yaml:"queue"`
	// Command is the NATS subject prefix of /command destinations. Default "stomp.command.".
	Command string `yaml:"command"`
	// Query is the NATS subject prefix of /query destinations. Default "stomp.query.".
	Query string `yaml:"query"`
}

// Binding maps a destination, or all destinations with a given prefix, to an existing NATS subject, stream or consumer.
type Binding struct {
	// Destination is the destination that STOMP clients use, such as /queue/orders. If the value ends with a slash, the
	// binding covers all destinations that start with the value. For example, if /topic/plant/ maps to the subject
	// "site", then /topic/plant/kiln maps to "site.kiln".
	Destination string `yaml:"destination"`
	// Subject is the NATS subject that the destination maps to.
	Subject string `yaml:"subject"`
	// Stream is the JetStream stream that stores the destination's messages. For a /topic destination, this allows
	// durable subscriptions to read from the stream.
	Stream string `yaml:"stream"`
	// Consumer is the name of an existing JetStream consumer of the binding's stream. All STOMP subscribers of the
	// destination share the messages of this JetStream consumer.
	Consumer string `yaml:"consumer"`
	// Drain lets clients subscribe although the consumer is replicated on external NATS and not in memory. A restart
	// of a NATS server can make such a consumer lose unacknowledged messages, so natstomp otherwise refuses it. SENDs
	// stay refused. Default false.
	Drain bool `yaml:"drain"`
}

// Exchange configures an exchange, which forwards messages to other destinations based on their routing key.
type Exchange struct {
	// Name is the name of the exchange, as used in /exchange/<name>/<key>.
	Name string `yaml:"name"`
	// Type is the exchange type: "direct" (the default), "topic", "fanout" or "distribution". A distribution exchange
	// sends each message to only one of the bound destinations. Clients cannot subscribe to a distribution exchange.
	Type string `yaml:"type"`
	// Choose is how a distribution exchange selects a destination: "random" (the default) or "round-robin".
	Choose string `yaml:"choose"`
	// Bindings are the mappings from routing keys to destinations. A message goes to the destinations of every binding
	// whose key matches. Only a distribution exchange needs bindings.
	Bindings []ExchangeBinding `yaml:"bindings"`
}

// ExchangeBinding lists the destinations to which an Exchange forwards messages with a matching routing key.
type ExchangeBinding struct {
	// Key is the routing key to match, such as eu.orders. In a topic exchange, * matches one word and # matches any
	// number of words. In a fanout exchange, omit the key to match every message. If headers.dialect is rabbitmq, a
	// fanout exchange ignores the key.
	Key string `yaml:"key"`
	// To are the destinations that receive the messages, such as /queue/orders. The list can include other exchanges.
	To []string `yaml:"to"`
}
