package router

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/natstomp/natstomp/router/compat"
)

// Error is the error type returned by [Router.Parse]. It indicates a client error, not a server error.
type Error struct {
	// Text is one printable line that quotes the destination and explains the error. It is safe to send to a client.
	Text string
}

// Error returns Text.
func (e *Error) Error() string { return e.Text }

// maxQuotedLength is the length in bytes to which an overlong destination is truncated in an error message.
const maxQuotedLength = 64

func newError(destination string, reason error) *Error {
	return &Error{Text: fmt.Sprintf("destination %s is invalid because %v", quoteDestination(destination), reason)}
}

// quoteDestination quotes a destination for an error message, and truncates it if it exceeds the length limit.
func quoteDestination(destination string) string {
	if len(destination) <= maxDestinationLength {
		return quote(destination)
	}
	end := maxQuotedLength
	for end > maxQuotedLength-utf8.UTFMax && !utf8.RuneStart(destination[end]) {
		end--
	}
	return quote(destination[:end]) + "..."
}

// quote returns text in quotes, with unprintable characters, colons and backslashes replaced by "?". Colons and
// backslashes would be escaped in the header of an ERROR frame, and many clients display that header without unescaping
// it.
func quote(text string) string {
	return `"` + strings.Map(func(r rune) rune {
		if r == ':' || r == '\\' || r == utf8.RuneError || !strconv.IsPrint(r) {
			return '?'
		}
		return r
	}, text) + `"`
}

// Reasons for rejecting a destination. Each completes the sentence "destination ... is invalid because".
var (
	errEmpty            = errors.New("it is empty")
	errInvalidUTF8      = errors.New("it is not valid UTF-8")
	errSpace            = errors.New("it contains a space")
	errReplacementChar  = errors.New("it contains the replacement character U+FFFD, which indicates an encoding error")
	errEmptySegment     = errors.New("it has an empty segment (two slashes in a row, or a trailing slash)")
	errChannelTooLong   = errors.New("it is too long, because each empty token counts as 3 bytes")
	errDotSegment       = errors.New("it has a segment that consists only of dots")
	errEmptyToken       = errors.New("it has an empty token (two dots in a row, or a leading or trailing dot)")
	errSpaceAtTokenEdge = errors.New("a part of its name starts or ends with a space")
	errSubjectTooLong   = fmt.Errorf("its NATS subject would be longer than %d bytes (each space counts as 3 bytes)", maxSubjectLength)
	errTooManyTokens    = fmt.Errorf("it has more than %d tokens", maxChannelTokens)

	errWildcardInToken           = errors.New(`the wildcards "*" and ">" must be a whole token, as in orders.*`)
	errMultiTokenWildcardNotLast = errors.New(`the wildcards ">", "**" and "#" are allowed only as the last token`)
	errDeadLetterWildcard        = refusal(compat.DeadLetterWildcard)
	errVirtualConsumerWildcard   = refusal(compat.VirtualConsumerWildcard)
	errWildcardInSend            = errors.New("wildcards are allowed only in SUBSCRIBE, not in SEND")

	errReservedForHosts = errors.New(`names that start with "@" are reserved for virtual hosts`)
	errInvalidHost      = errors.New(`a virtual host must have the form @shop.<name>, without wildcards in "shop"`)
	errOtherHost        = errors.New("it belongs to another virtual host")

	errNoPrefix                 = errors.New("it has no prefix such as /queue/ or /topic/ (see destinations.bare_names)")
	errCompositeDestination     = errors.New("a comma-separated list is allowed only as the destination of a SEND or SUBSCRIBE")
	errDestinationOptions       = refusal(compat.OtherOptions)
	errUnknownBuiltInExchange   = refusal(compat.OtherBuiltInExchange)
	errWildcardInDirectExchange = errors.New("wildcards are not supported on /exchange/amq.direct/, only on /exchange/amq.topic/ and /topic/")
	errExchangeChannel          = errors.New("topic names that start with stomp.exchange. are reserved for exchanges")
	errRoutingKeyTooLong        = errors.New("its routing key is too long")
	errSendToVirtualQueue       = errors.New("clients cannot send to the consumer queue of a virtual topic; send to /topic/VirtualTopic.<name>")
)
