package router

import "strings"

// NATS ends a subject at a blank, so a blank is "%20" there. What reads like that already, with any number of "25" behind its
// "%", has one "25" more: "%20" is "%2520", and that "%252520". Thus each text without blanks is the subject of exactly one
// channel, and natives who write "%20" mean the blank.

// onNATS returns a channel as it is written in a subject. It allocates only where they differ.
func onNATS(channel string) string {
	if strings.IndexByte(channel, ' ') < 0 && strings.IndexByte(channel, '%') < 0 {
		return channel
	}
	var b strings.Builder
	for i := range len(channel) {
		switch {
		case channel[i] == ' ':
			b.WriteString("%20")
		case escape(channel[i:]) > 0:
			b.WriteString("%25")
		default:
			b.WriteByte(channel[i])
		}
	}
	return b.String()
}

// offNATS returns the channel that onNATS writes as subject, which has no blank.
func offNATS(subject string) string {
	if strings.IndexByte(subject, '%') < 0 {
		return subject
	}
	var b strings.Builder
	for len(subject) > 0 {
		c, octets := subject[0], 1
		switch escape(subject) {
		case 0:
		case len("%20"):
			c, octets = ' ', len("%20")
		default:
			octets = len("%25")
		}
		b.WriteByte(c)
		subject = subject[octets:]
	}
	return b.String()
}

// escape returns how long the blank is, escaped once or more often, that s begins with; 0 if it begins with none.
func escape(s string) int {
	if s[0] != '%' {
		return 0
	}
	end := 1
	for strings.HasPrefix(s[end:], "25") {
		end += 2
	}
	if !strings.HasPrefix(s[end:], "20") {
		return 0
	}
	return end + 2
}

// edged reports whether a token of a channel begins or ends with a blank. No destination can say that: programs and brokers
// drop such blanks here and there.
func edged(channel string) bool {
	return strings.IndexByte(channel, ' ') >= 0 &&
		(channel[0] == ' ' || channel[len(channel)-1] == ' ' || strings.Contains(channel, " .") || strings.Contains(channel, ". "))
}
