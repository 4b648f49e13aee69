package frame

// Dialect selects whose rules apply to header lines: those of the specifications, or those of another broker.
type Dialect uint8

const (
	// Strict follows the specifications.
	Strict Dialect = iota
	// ActiveMQ reads the escape sequences of STOMP 1.1 in STOMP 1.0 and in CONNECT too, and trims those values at both
	// ends. A line without a colon is a header with an empty value. An undefined escape sequence and an unescaped CR
	// are ordinary text.
	ActiveMQ
	// RabbitMQ uses the escape sequences of STOMP 1.2 in all versions, and reads them in CONNECT too.
	RabbitMQ
)

// activeMQVariant is the bit of a Version that selects ActiveMQ's escape tables.
const activeMQVariant Version = 0x80

// Encoding returns the Version with which to encode frames for a client that has negotiated v. Except in the strict
// dialect, it can represent all bytes but NUL. Call [Version.Base] before you compare the result with another version.
func (d Dialect) Encoding(v Version) Version {
	switch {
	case d == RabbitMQ:
		return V12
	case d == ActiveMQ && v < V12:
		return v | activeMQVariant
	}
	return v
}

// Base returns the standard version that a result of [Dialect.Encoding] is based on.
func (v Version) Base() Version { return v &^ activeMQVariant }

// decoding returns the version whose escape sequences apply to the command c from a client that has negotiated v.
func (d Dialect) decoding(v Version, c Command) Version {
	switch {
	case d == RabbitMQ:
		return V12
	case d == ActiveMQ:
		return max(v, V11)
	case c.hasRawHeaders():
		return V10
	}
	return v
}
