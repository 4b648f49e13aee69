package interop_test

import "strings"

// headerQuirks describes how a library deviates from the STOMP specification when it encodes and decodes headers.
type headerQuirks struct {
	// canSend reports whether the library can send the header with the given STOMP version.
	canSend func(version string, h headerPair) bool
	// transformOnSend returns the header as the server decodes it when the library sends it.
	transformOnSend func(version string, h headerPair) headerPair
	// transformOnReceive returns the header as the library presents it to the application when the server sends it.
	transformOnReceive func(version string, h headerPair) headerPair
}

var quirksByClient = map[string]headerQuirks{
	"stomppy": {
		// stomp.py never escapes header names. On STOMP 1.0 it does not escape values either.
		canSend: func(version string, h headerPair) bool {
			return !strings.Contains(h[0], ":") && (version != "1.0" || !strings.Contains(h[1], "\n"))
		},
		transformOnSend:    unchangedHeader,
		transformOnReceive: unescapeOnStomp10,
	},
	"gostomp": {
		// go-stomp always escapes a carriage return, but STOMP 1.1 does not define that escape sequence.
		canSend: func(version string, h headerPair) bool {
			return version != "1.1" || !strings.Contains(h[0]+h[1], "\r")
		},
		transformOnSend: func(version string, h headerPair) headerPair {
			// STOMP 1.0 has no escaping, but go-stomp escapes headers anyway. The server therefore sees the escaped
			// text.
			if version == "1.0" {
				return headerPair{headerEscaper.Replace(h[0]), headerEscaper.Replace(h[1])}
			}
			return h
		},
		transformOnReceive: unescapeOnStomp10,
	},
	"stompit": {
		canSend: func(version string, h headerPair) bool {
			return version != "1.0" || !strings.Contains(h[0], ":") && !strings.Contains(h[0]+h[1], "\n")
		},
		transformOnSend:    unchangedHeader,
		transformOnReceive: unchangedHeader,
	},
	"stompjs":  stompJSQuirks,
	"chromium": stompJSQuirks,
	"stompjs2": legacyLibraryQuirks,
	"webstomp": legacyLibraryQuirks,
}

// stompJSQuirks describes @stomp/stompjs, which escapes and unescapes only header values, and only on 1.2.
var stompJSQuirks = headerQuirks{
	canSend: func(version string, h headerPair) bool {
		switch version {
		case "1.0":
			return !strings.Contains(h[0], ":") && !strings.Contains(h[1], "\n")
		case "1.1":
			return !strings.Contains(h[0], ":") && !strings.ContainsAny(h[1], "\n\\")
		default:
			return !strings.Contains(h[0], ":")
		}
	},
	transformOnSend: unchangedHeader,
	transformOnReceive: func(version string, h headerPair) headerPair {
		if version == "1.0" {
			return headerPair{h[0], strings.TrimSpace(h[1])}
		}
		name, value := headerEscaper.Replace(h[0]), strings.TrimSpace(headerEscaper.Replace(h[1]))
		if version == "1.2" {
			// The library replaces the escapes sequentially, so an escaped backslash followed by "n" wrongly becomes a
			// newline.
			for _, e := range []headerPair{{`\r`, "\r"}, {`\n`, "\n"}, {`\c`, ":"}, {`\\`, `\`}} {
				value = strings.ReplaceAll(value, e[0], e[1])
			}
		}
		return headerPair{name, value}
	},
}

// legacyLibraryQuirks describes stompjs 2 and webstomp-client, which never escape or unescape headers.
var legacyLibraryQuirks = headerQuirks{
	canSend: func(_ string, h headerPair) bool {
		return !strings.Contains(h[0], ":") && !strings.ContainsAny(h[0]+h[1], "\n\\")
	},
	transformOnSend: unchangedHeader,
	transformOnReceive: func(version string, h headerPair) headerPair {
		if version != "1.0" {
			h = headerPair{headerEscaper.Replace(h[0]), headerEscaper.Replace(h[1])}
		}
		return headerPair{h[0], strings.TrimSpace(h[1])}
	},
}

var (
	headerEscaper   = strings.NewReplacer(`\`, `\\`, "\r", `\r`, "\n", `\n`, ":", `\c`)
	headerUnescaper = strings.NewReplacer(`\\`, `\`, `\r`, "\r", `\n`, "\n", `\c`, ":")
)

func unchangedHeader(_ string, h headerPair) headerPair { return h }

// unescapeOnStomp10 models a library that unescapes received headers on STOMP 1.0, although 1.0 has no escaping.
func unescapeOnStomp10(version string, h headerPair) headerPair {
	if version == "1.0" {
		return headerPair{headerUnescaper.Replace(h[0]), headerUnescaper.Replace(h[1])}
	}
	return h
}

// canSendHeader reports whether the client can send the header with the given STOMP version.
func canSendHeader(c clientLibrary, version string, h headerPair) bool {
	return quirksByClient[c.String()].canSend(version, h)
}

// expectedHeader returns the form in which receiver reports the header h after sender has sent it. The second result is
// false if the receiver's STOMP version cannot represent the header.
func expectedHeader(sender clientLibrary, senderVersion string, receiver clientLibrary, receiverVersion string, h headerPair) (headerPair, bool) {
	h = quirksByClient[sender.String()].transformOnSend(senderVersion, h)
	if senderVersion == "1.0" { // On 1.0, spaces after the colon are not part of the value.
		h[1] = strings.TrimLeft(h[1], " ")
	}
	switch {
	case receiverVersion == "1.0" && (strings.ContainsAny(h[0]+h[1], "\r\n") || strings.Contains(h[0], ":")):
		return headerPair{}, false
	case receiverVersion == "1.1" && strings.Contains(h[0]+h[1], "\r"):
		return headerPair{}, false
	}
	return quirksByClient[receiver.String()].transformOnReceive(receiverVersion, h), true
}
