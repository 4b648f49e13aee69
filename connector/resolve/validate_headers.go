package resolve

import (
	"fmt"
	"strings"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/config"
)

const (
	maxServerCommentLength = 100
	maxMessageDefaults     = 16
)

func (v *validator) checkHeaders(h config.Headers) {
	v.checkOneOf("headers.dialect", h.Dialect, "strict", "activemq", "rabbitmq")
	// CONNECTED is not escaped, and some clients split a header at every colon.
	isInvalid := func(r rune) bool { return r < ' ' || r > '~' || strings.ContainsRune(`():\`, r) }
	switch {
	case len(h.ServerComment) > maxServerCommentLength:
		v.addQuotedError("headers.server_comment", h.ServerComment, fmt.Sprintf("is longer than %d bytes", maxServerCommentLength), "")
	case strings.ContainsFunc(h.ServerComment, isInvalid):
		v.addQuotedError("headers.server_comment", h.ServerComment,
			"must be printable ASCII without a parenthesis, colon or backslash", "example: RabbitMQ compatible")
	}
	if len(h.MessageDefaults) > maxMessageDefaults {
		v.addError("headers.message_defaults", "", fmt.Sprintf("has more than %d entries", maxMessageDefaults), "")
	}
	headerName := func(entry string) string { return strings.Split(entry, ":")[0] }
	checkList(v, "headers.message_defaults", h.MessageDefaults, headerName, func(path, entry string) {
		if err := message.CheckDefaultHeader(entry); err != nil {
			v.addQuotedError(path, entry, err.Error(), "")
		}
	})
}
