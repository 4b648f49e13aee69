package config

// Headers configures how natstomp reads headers, and the headers that it adds or verifies.
type Headers struct {
	// Dialect is the set of rules by which natstomp reads the headers of client frames: "strict", "activemq" or
	// "rabbitmq". With "strict", a malformed header line or an invalid value is an ERROR. The other dialects accept
	// what that broker accepts, and record a compatibility warning for each value that they ignore. They also spell the
	// destination header of a MESSAGE as that broker does, and give each connection its own session header. Default
	// strict.
	Dialect string `yaml:"dialect"`
	// ServerComment is the text in parentheses after natstomp/<version> in the server header of CONNECTED. Some client
	// libraries search that header for "activemq" or "rabbitmq" to choose the headers that they send. The text may have
	// up to 100 printable ASCII characters, but no parenthesis, colon or backslash. An empty text omits the comment.
	// Default "ActiveMQ compatible".
	ServerComment string `yaml:"server_comment"`
	// MessageDefaults lists up to 16 headers, each as name:value, that natstomp adds to every MESSAGE that lacks them.
	// Selectors see them too. A header that natstomp sets itself is not allowed, except for redelivered:false and
	// expires:0.
	MessageDefaults []string `yaml:"message_defaults"`
	// JMS makes messages look as they do on ActiveMQ. A message keeps one message-id for its life, which selectors see
	// as JMSMessageID. A MESSAGE has content-length only if its SEND had it. JMS names such as JMSCorrelationID on a
	// SEND set the matching STOMP headers. Default false.
	JMS bool `yaml:"jms"`
	// JMSXUserID adds the header JMSXUserID, with the name of the logged-in sender, to each message of a client. The
	// setting has no effect if clients do not log in. Default false.
	JMSXUserID bool `yaml:"jmsx_user_id"`
	// VerifyUserID rejects a SEND whose user-id header is not the name of the logged-in user, as RabbitMQ does.
	// Consumers can then trust that header. The setting has no effect if clients do not log in. Default false.
	VerifyUserID bool `yaml:"verify_user_id"`
}

// DefaultHeaders returns the defaults of the headers section.
func DefaultHeaders() Headers {
	return Headers{Dialect: "strict", ServerComment: "ActiveMQ compatible"}
}
