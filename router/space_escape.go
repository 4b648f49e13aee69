package router

import "strings"

// A NATS subject cannot contain a space, so a space in a channel is encoded as "%20". To keep the encoding reversible,
// a literal "%20" is encoded as "%2520", a literal "%2520" as "%252520", and so on. Other percent signs are unchanged.
// For example, a NATS client publishes to the subject "a%20b" to reach the destination "/topic/a b".

// escapeSpaces returns channel as it appears in a NATS subject. It does not allocate unless channel contains a space or
// a percent sign.
func escapeSpaces(channel string) string {
	if strings.IndexByte(channel, ' ') < 0 && strings.IndexByte(channel, '%') < 0 {
		return channel
	}
	var b strings.Builder
	for i := range len(channel) {
		switch {
		case channel[i] == ' ':
			b.WriteString("%20")
		case escapedSpaceLen(channel[i:]) > 0:
			b.WriteString("%25")
		default:
			b.WriteByte(channel[i])
		}
	}
	return b.String()
}

// unescapeSpaces is the inverse of escapeSpaces. subject must not contain a space.
func unescapeSpaces(subject string) string {
	if strings.IndexByte(subject, '%') < 0 {
		return subject
	}
	var b strings.Builder
	for len(subject) > 0 {
		c, consumedBytes := subject[0], 1
		switch escapedSpaceLen(subject) {
		case 0:
		case len("%20"):
			c, consumedBytes = ' ', len("%20")
		default:
			consumedBytes = len("%25")
		}
		b.WriteByte(c)
		subject = subject[consumedBytes:]
	}
	return b.String()
}

// escapedSpaceLen returns the length of the "%20", "%2520", "%252520" and so on at the start of s, or 0 if s does not
// start with such a sequence.
func escapedSpaceLen[T string | []byte](s T) int {
	if s[0] != '%' {
		return 0
	}
	end := 1
	for end+2 <= len(s) && string(s[end:end+2]) == "25" {
		end += 2
	}
	if end+2 > len(s) || string(s[end:end+2]) != "20" {
		return 0
	}
	return end + 2
}

// hasSpaceAtTokenEdge reports whether any token of channel starts or ends with a space. Destinations must not have such
// tokens, because some clients and brokers trim those spaces.
func hasSpaceAtTokenEdge(channel string) bool {
	return strings.IndexByte(channel, ' ') >= 0 &&
		(channel[0] == ' ' || channel[len(channel)-1] == ' ' || strings.Contains(channel, " .") || strings.Contains(channel, ". "))
}
