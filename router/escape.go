package router

import "strings"

// Channels and NATS subjects each exclude some characters that the other allows, and have a percent escape in their
// place. The channel "a b" has the subject "a%20b", and the subject "a/b" has the channel "a%2Fb".
//
// To keep the mapping one to one, text that already looks like such an escape is escaped again: the channel "%20" has
// the subject "%2520", the subject "%2F" has the channel "%252F", and so on. Other percent signs are unchanged.
const (
	channelOnlyChars = " "
	subjectOnlyChars = "/,?"

	hexDigits = "0123456789ABCDEF"
)

// toSubject returns channel as it appears in a NATS subject. It does not allocate unless channel contains a space or a
// percent sign.
func toSubject(channel string) string {
	if strings.IndexByte(channel, ' ') < 0 && strings.IndexByte(channel, '%') < 0 {
		return channel
	}
	return string(appendRecoded(nil, channel, channelOnlyChars, subjectOnlyChars))
}

// toChannel is the inverse of toSubject. subject must not contain a space.
func toChannel(subject string) string {
	if !strings.ContainsAny(subject, "%"+subjectOnlyChars) {
		return subject
	}
	return string(appendRecoded(nil, subject, subjectOnlyChars, channelOnlyChars))
}

// appendRecoded appends name to dst. It adds one level of escaping to the characters in toEscape, and removes one level
// from those in toUnescape.
func appendRecoded(dst []byte, name, toEscape, toUnescape string) []byte {
	for i := 0; i < len(name); i++ {
		switch c, char := name[i], firstUnescaped(name[i:]); {
		case strings.IndexByte(toEscape, char) >= 0:
			dst = append(dst, '%', hexDigits[c>>4], hexDigits[c&15])
		case c == '%' && strings.IndexByte(toUnescape, char) >= 0:
			dst = append(dst, hexByte(name[i+1], name[i+2]))
			i += 2
		default:
			dst = append(dst, c)
		}
	}
	return dst
}

// firstUnescaped returns the first character of s with all levels of escaping removed: "/" for "/", "%2F" and "%252F".
// It returns 0 or '%' for a percent sign that starts no escape.
func firstUnescaped(s string) byte {
	c := s[0]
	for i := 1; c == '%' && i+1 < len(s); i += 2 {
		c = hexByte(s[i], s[i+1])
	}
	return c
}

// hexByte returns the value of two uppercase hexadecimal digits, or 0 for other characters.
func hexByte(high, low byte) byte {
	return byte(max(0, strings.IndexByte(hexDigits, high)<<4|strings.IndexByte(hexDigits, low)))
}

// hasSpaceAtTokenEdge reports whether any token of channel starts or ends with a space. Destinations must not have such
// tokens, because some clients and brokers trim those spaces.
func hasSpaceAtTokenEdge(channel string) bool {
	return strings.IndexByte(channel, ' ') >= 0 &&
		(channel[0] == ' ' || channel[len(channel)-1] == ' ' || strings.Contains(channel, " .") || strings.Contains(channel, ". "))
}
