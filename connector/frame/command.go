package frame

// Command identifies the command of a frame, such as SEND.
type Command uint8

// The commands of STOMP 1.0, 1.1 and 1.2. Stomp was added in 1.1. Unknown is the zero value and not a valid command. A
// [Decoder] rejects unknown commands with a [SyntaxError].
const (
	Unknown Command = iota
	Connect
	Stomp
	Send
	Subscribe
	Unsubscribe
	Ack
	Nack
	Begin
	Commit
	Abort
	Disconnect
	Connected
	Message
	Receipt
	Error
)

var commandNames = [...]string{
	Unknown:     "unknown",
	Connect:     "CONNECT",
	Stomp:       "STOMP",
	Send:        "SEND",
	Subscribe:   "SUBSCRIBE",
	Unsubscribe: "UNSUBSCRIBE",
	Ack:         "ACK",
	Nack:        "NACK",
	Begin:       "BEGIN",
	Commit:      "COMMIT",
	Abort:       "ABORT",
	Disconnect:  "DISCONNECT",
	Connected:   "CONNECTED",
	Message:     "MESSAGE",
	Receipt:     "RECEIPT",
	Error:       "ERROR",
}

// String returns the command as it appears on the wire, or "unknown" if c is not a valid command.
func (c Command) String() string {
	if int(c) >= len(commandNames) {
		c = Unknown
	}
	return commandNames[c]
}

// hasBody reports whether a frame with this command may have a body (STOMP 1.2, "Body").
func (c Command) hasBody() bool {
	return c == Send || c == Message || c == Error
}

// hasRawHeaders reports whether the headers of this command are exempt from escaping. That applies to CONNECT, its
// alias STOMP, and CONNECTED (STOMP 1.2, "Value Encoding").
func (c Command) hasRawHeaders() bool {
	return c == Connect || c == Stomp || c == Connected
}

// parseCommand returns the command that equals line exactly, or Unknown.
func parseCommand(line []byte) Command {
	switch string(line) {
	case "CONNECT":
		return Connect
	case "STOMP":
		return Stomp
	case "SEND":
		return Send
	case "SUBSCRIBE":
		return Subscribe
	case "UNSUBSCRIBE":
		return Unsubscribe
	case "ACK":
		return Ack
	case "NACK":
		return Nack
	case "BEGIN":
		return Begin
	case "COMMIT":
		return Commit
	case "ABORT":
		return Abort
	case "DISCONNECT":
		return Disconnect
	case "CONNECTED":
		return Connected
	case "MESSAGE":
		return Message
	case "RECEIPT":
		return Receipt
	case "ERROR":
		return Error
	default:
		return Unknown
	}
}
