package router

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"
)

// ErrBadDestination is wrapped by every error of [Router.Parse]. It indicates a client error, not a server error.
var ErrBadDestination = errors.New("bad destination")

// Error is the error type returned by [Router.Parse].
type Error struct {
	// Text is one printable line that quotes the destination and explains the error. It is safe to send to a client.
	Text string
}

var _ error = (*Error)(nil)

// Error returns Text.
func (e *Error) Error() string { return e.Text }

// Unwrap returns ErrBadDestination.
func (e *Error) Unwrap() error { return ErrBadDestination }

// maxQuotedLength is the length in bytes to which an overlong destination is truncated in an error message.
const maxQuotedLength = 64

func newError(destination string, reason error) *Error {
	return &Error{Text: fmt.Sprintf("destination %s is refused because %v", quoteDestination(destination), reason)}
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

// Reasons for rejecting a destination. Each completes the sentence "destination ... is refused because".
var (
	errEmpty            = errors.New("it is empty")
	errInvalidUTF8      = errors.New("it is not valid UTF-8")
	errSpace            = errors.New("it holds a space")
	errReplacementChar  = errors.New("it holds U+FFFD, the mark of text that was decoded wrongly")
	errEmptySegment     = errors.New("it has an empty segment (two slashes together, or one at the end)")
	errEmptyToken       = errors.New("it has an empty token (two dots together, or one at an edge)")
	errSpaceAtTokenEdge = errors.New("a word of it begins or ends with a blank")
	errSubjectTooLong   = fmt.Errorf("its subject on NATS would have more than %d octets, a blank takes three of them", maxSubjectLength)
	errTooManyTokens    = fmt.Errorf("it has more than %d tokens", maxChannelTokens)

	errWildcardInToken           = errors.New(`"*" and ">" must stand alone as a token and cannot be part of one`)
	errMultiTokenWildcardNotLast = errors.New(`">", "**" and "#" stand for the rest of a channel and must be its last token`)
	errWildcardInSend            = errors.New("wildcards are for SUBSCRIBE only, a SEND names one channel")

	errNoPrefix                    = errors.New("it has no prefix such as /queue/ or /topic/ (setting destinations.bare_names)")
	errCompositeDestination        = errors.New("a comma (composite destinations) is for SEND only, use one frame for each destination")
	errDestinationOptions          = errors.New("a question mark (destination options) is not supported, use headers such as prefetch-count")
	errInvalidExchange             = errors.New("/exchange/ needs a name and a routing key, and of RabbitMQ's own exchanges only amq.topic, which is /topic/, and amq.direct are here")
	errWildcardInDirectExchange    = errors.New("wildcards are not supported on /exchange/amq.direct/, only on /exchange/amq.topic/ and /topic/")
	errRoutingKeyTooLong           = errors.New("its routing key is too long")
	errUnsupportedAMQQueuePrefix   = errors.New("/amq/queue/ is not supported, use /queue/<channel>")
	errUnsupportedReplyQueuePrefix = errors.New("/reply-queue/ is not supported, use /temp-queue/<name>")
	errUnsupportedDsubPrefix       = errors.New("/dsub/ is not supported, use /topic/<channel> with the headers durable and id")
	errSendToVirtualQueue          = errors.New("the queues of ActiveMQ's virtual topics take no SEND, use /topic/VirtualTopic and the rest of the channel")
)
