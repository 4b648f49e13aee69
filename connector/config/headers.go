package config

// Headers configures the headers that natstomp adds to frames.
type Headers struct {
	// ServerComment is the text in parentheses after natstomp/<version> in the server header of CONNECTED. Some client
	// libraries search that header for "activemq" or "rabbitmq" to choose the headers that they send. The text may have
	// up to 100 printable ASCII characters, but no parenthesis, colon or backslash. An empty text omits the comment.
	// Default "ActiveMQ compatible".
	ServerComment string `yaml:"server_comment"`
	// MessageDefaults lists up to 16 headers, each as name:value, that natstomp adds to every MESSAGE that lacks them.
	// Selectors see them too. A header that natstomp sets itself is not allowed, except for redelivered:false and
	// expires:0.
	MessageDefaults []string `yaml:"message_defaults"`
}

// DefaultHeaders returns the defaults of the headers section.
func DefaultHeaders() Headers {
	return Headers{ServerComment: "ActiveMQ compatible"}
}
