package frame

import (
	"math"
	"strings"
)

// Heartbeat is the value of a heart-beat header, from the point of view of the header's sender. Both intervals are in
// milliseconds, and 0 disables heart-beats in that direction.
type Heartbeat struct {
	Out int // Out is the interval at which the sender can send heart-beats.
	In  int // In is the interval at which the sender wants to receive heart-beats.
}

// ParseHeartbeat parses the value of a heart-beat header: two unsigned decimal numbers of at most 2147483647, separated
// by a comma. Spaces and tabs around the numbers are ignored. Any other value, including the empty string of a missing
// header, yields the zero Heartbeat.
func ParseHeartbeat(value string) Heartbeat {
	outIntervalText, inIntervalText, _ := strings.Cut(value, ",")
	out, ok := parseMilliseconds(outIntervalText)
	if !ok {
		return Heartbeat{}
	}
	in, ok := parseMilliseconds(inIntervalText)
	if !ok {
		return Heartbeat{}
	}
	return Heartbeat{Out: out, In: in}
}

// parseMilliseconds parses 1 to 10 digits, ignoring surrounding spaces and tabs. The number must fit in an int32.
func parseMilliseconds(s string) (int, bool) {
	s = strings.Trim(s, " \t")
	if len(s) == 0 || len(s) > len("2147483647") {
		return 0, false
	}
	var n int64
	for i := range len(s) {
		c := s[i]
		if c < '0' || c > '9' {
			return 0, false
		}
		n = n*10 + int64(c-'0')
	}
	return int(n), n <= math.MaxInt32
}
