package frame

import "strings"

// Version is a version of the STOMP protocol. The zero value means that no version has been negotiated yet.
type Version uint8

// The supported versions, in ascending order.
const (
	V10 Version = iota + 1
	V11
	V12
)

// String returns the version as it appears in the version header, such as "1.2", or "none" for the zero value.
func (v Version) String() string {
	switch v {
	case V10:
		return "1.0"
	case V11:
		return "1.1"
	case V12:
		return "1.2"
	default:
		return "none"
	}
}

// Negotiate returns the highest supported version listed in acceptVersion, the value of an accept-version header. It
// returns false if no listed version is supported. Versions may appear in any order and be surrounded by spaces or
// tabs. Empty and unknown elements are ignored. An empty list, as for a missing header, means STOMP 1.0.
func Negotiate(acceptVersion string) (Version, bool) {
	var highestVersion Version
	hasListedVersion := false
	for element := range strings.SplitSeq(acceptVersion, ",") {
		switch strings.Trim(element, " \t") {
		case "":
			continue
		case "1.0":
			highestVersion = max(highestVersion, V10)
		case "1.1":
			highestVersion = max(highestVersion, V11)
		case "1.2":
			highestVersion = max(highestVersion, V12)
		}
		hasListedVersion = true
	}
	if !hasListedVersion {
		return V10, true // A missing header means 1.0 (STOMP 1.1, "Protocol Negotiation").
	}
	return highestVersion, highestVersion != 0
}
