package soak_test

import (
	"fmt"
	"strings"
)

// attack is the input of a malicious client and the expected response. The server must then close the connection.
type attack struct {
	name                 string
	version              string // STOMP version of the CONNECT that is sent first; empty for no CONNECT
	rawInput             string
	wantError            string // text that the ERROR must contain; empty if no ERROR is expected
	halfClosesAfterInput bool   // The client closes its sending direction after rawInput.
}

// allAttacks returns the cases of TestHostileBytes.
func allAttacks() []attack {
	var all []attack
	for _, group := range [][]attack{connectAttacks(), lengthAttacks(), reservedNameAttacks(), injectionAttacks(), malformedFrameAttacks()} {
		all = append(all, group...)
	}
	return all
}

// rawFrame builds a frame from header lines without escaping them.
func rawFrame(command string, lines ...string) string {
	return command + "\n" + strings.Join(append(lines, ""), "\n") + "\n\x00"
}

// connectAttacks returns frames in the wrong order, and oversized input from clients that have not logged in.
func connectAttacks() []attack {
	const destinationHeader = "destination:/topic/side/effect"
	var all []attack
	for _, command := range []string{"SEND", "SUBSCRIBE", "UNSUBSCRIBE", "ACK", "NACK", "BEGIN", "COMMIT", "ABORT", "DISCONNECT"} {
		all = append(all, attack{name: command + " first", rawInput: rawFrame(command, destinationHeader, "id:1", "transaction:t"), wantError: "before CONNECT"})
	}
	for _, command := range []string{"CONNECTED", "MESSAGE", "RECEIPT", "ERROR"} {
		all = append(all, attack{name: command + " first", rawInput: rawFrame(command, destinationHeader), wantError: command})
	}
	return append(all,
		attack{name: "SEND after a refused CONNECT", rawInput: rawFrame("CONNECT", "accept-version:9.9") + rawFrame("SEND", destinationHeader), wantError: "version"},
		attack{name: "queue SEND after a refused CONNECT", rawInput: rawFrame("CONNECT", "accept-version:9.9") + rawFrame("SEND", "destination:/queue/side/effect"), wantError: "version"},
		attack{name: "SEND after an invalid frame", version: "1.2", rawInput: rawFrame("SEND", "nothing:x") + rawFrame("SEND", destinationHeader), wantError: "destination"},
		attack{name: "second CONNECT", version: "1.2", rawInput: rawFrame("CONNECT", "accept-version:1.2") + rawFrame("SEND", destinationHeader), wantError: "received CONNECT, but the client is already connected"},
		attack{name: "second STOMP", version: "1.1", rawInput: rawFrame("STOMP", "accept-version:1.1") + rawFrame("SEND", destinationHeader), wantError: "received STOMP, but the client is already connected"},
		attack{name: "CONNECT with an endless command", rawInput: strings.Repeat("C", 1<<20), wantError: "expected a command"},
		attack{name: "CONNECT with an endless header", rawInput: "CONNECT\nlogin:" + strings.Repeat("x", 1<<20), wantError: "limits.passcode"},
		attack{name: "CONNECT with an endless passcode", rawInput: "CONNECT\npasscode:" + strings.Repeat("x", 1<<20), wantError: "limits.passcode"},
		attack{name: "CONNECT with too many headers", rawInput: "CONNECT\n" + strings.Repeat("a:b\n", 65), wantError: "limits.headers"},
		attack{name: "CONNECT that is too large", rawInput: "CONNECT\n" + strings.Repeat("a:"+strings.Repeat("x", 4_000)+"\n", 20), wantError: "limits.frame_before_connect"},
		attack{name: "CONNECT with a body", rawInput: "CONNECT\n\n" + strings.Repeat("x", 1<<20), wantError: "limits.passcode"},
		attack{name: "HTTP", rawInput: "GET / HTTP/1.1\r\nHost: x\r\n\r\n", wantError: "unknown command"},
		attack{name: "TLS", rawInput: "\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03" + strings.Repeat("\x01", 100) + "\n", wantError: "command"},
		attack{name: "half a CONNECT", rawInput: "CONNECT\naccept-version:1.2\n", halfClosesAfterInput: true},
		attack{name: "EOLs only", rawInput: strings.Repeat("\n", 1<<20), halfClosesAfterInput: true},
	)
}

// lengthAttacks returns frames with an invalid content-length, and frames that exceed a size limit.
func lengthAttacks() []attack {
	var all []attack
	addAttack := func(name, version, data, want string) {
		all = append(all, attack{name: name, version: version, rawInput: data, wantError: want})
	}
	for _, length := range []string{
		"4194305", "4294967296", "1000000000000000000", "9223372036854775807", "9223372036854775808", "18446744073709551616",
		"99999999999999999999999999999999",
	} {
		addAttack("content-length "+length, "1.2", "SEND\ndestination:/topic/side/effect\ncontent-length:"+length+"\n\nx", "limits.body")
	}
	for _, length := range []string{
		"-1", "-9223372036854775808", "1e9", "++5", "+ 5", "0 5", "0x5", "", "5,5", "five", "5.0", "\t",
	} {
		addAttack(fmt.Sprintf("content-length %q", length), "1.2",
			"SEND\ndestination:/topic/side/effect\ncontent-length:"+length+"\n\nhello\x00", "content-length")
	}
	addAttack("content-length too small", "1.2", "SEND\ndestination:/topic/side/effect\ncontent-length:3\n\nhello\x00", "content-length")
	addAttack("content-length repeated", "1.1", "SEND\ndestination:/topic/side/effect\ncontent-length:3\ncontent-length:5\n\nhello\x00", "content-length")
	addAttack("body without NUL", "1.0", "SEND\ndestination:/topic/side/effect\n\n"+strings.Repeat("x", 5<<20), "limits.body")
	addAttack("header line", "1.2", "SEND\na:"+strings.Repeat("x", 32<<10)+"\n", "limits.header_line")
	addAttack("header lines", "1.2", "SEND\n"+strings.Repeat("a:"+strings.Repeat("x", 10<<10)+"\n", 6), "limits.header_bytes")
	addAttack("endless header name", "1.2", "SEND\n"+strings.Repeat("x", 1<<20), "limits.header_line")
	addAttack("too many headers", "1.2", "SEND\n"+strings.Repeat("a:b\n", 65), "limits.headers")
	addAttack("endless headers", "1.1", "SUBSCRIBE\n"+strings.Repeat("a:b\n", 1<<18), "limits.headers")
	addAttack("endless command", "1.2", strings.Repeat("S", 1<<20), "expected a command")
	addAttack("long receipt", "1.2", rawFrame("SEND", "destination:/topic/a", "receipt:"+strings.Repeat("r", 1_025)), "limits.id")
	addAttack("long id", "1.2", rawFrame("SUBSCRIBE", "destination:/topic/a", "id:"+strings.Repeat("r", 1_025)), "limits.id")
	addAttack("long transaction", "1.2", rawFrame("BEGIN", "transaction:"+strings.Repeat("r", 1_025)), "limits.id")
	all = append(all,
		attack{name: "half a body", version: "1.2", rawInput: "SEND\ndestination:/topic/side/effect\ncontent-length:4000000\n\nx", halfClosesAfterInput: true},
		attack{name: "missing NUL", version: "1.2", rawInput: "SEND\ndestination:/topic/side/effect\n\nx", halfClosesAfterInput: true})
	return all
}

// reservedNameAttacks returns frames whose destinations map to internal subjects of NATS or natstomp.
func reservedNameAttacks() []attack {
	var all []attack
	for _, channel := range []string{
		"$JS/API/INFO", "$JS.API.STREAM.LIST", "$JS/API/STREAM/DELETE/STORE", "$JS/ACK/x", "$SYS/REQ/SERVER/PING", "$KV/b/k", "$O/b",
		"$SRV/PING", "$G/x", "_INBOX/x/y", "_INBOX.x", "_R_/x", "_natstomp/once/x", "stomp/queue/q", "stomp.store.x", "stomp", "$", "_",
	} {
		for _, prefix := range []string{"/topic/", "topic/", "/events/", "/"} {
			destination := prefix + channel
			all = append(all,
				attack{name: "SEND " + destination, version: "1.2", rawInput: rawFrame("SEND", "destination:"+destination), wantError: "reserved"},
				attack{name: "SUBSCRIBE " + destination, version: "1.2", rawInput: rawFrame("SUBSCRIBE", "id:1", "destination:"+destination), wantError: "reserved"})
		}
	}
	for _, destination := range []string{"/topic/$JS/>", "/topic/stomp/>", "/topic/_INBOX/*", "/topic/$SYS/#"} {
		all = append(all, attack{name: "SUBSCRIBE " + destination, version: "1.2", rawInput: rawFrame("SUBSCRIBE", "id:1", "destination:"+destination), wantError: "reserved"})
	}
	return all
}

// injectionAttacks returns frames whose destinations are malformed, are too long, or contain bytes that have a meaning
// in the NATS protocol.
func injectionAttacks() []attack {
	var all []attack
	addSendAndSubscribe := func(name, version, destination, want string) {
		all = append(all,
			attack{name: "SEND " + name, version: version, rawInput: rawFrame("SEND", "destination:"+destination), wantError: want},
			attack{name: "SUBSCRIBE " + name, version: version, rawInput: rawFrame("SUBSCRIBE", "id:1", "destination:"+destination), wantError: want})
	}
	for name, injected := range map[string]string{
		"CRLF": `\r\nPUB side.effect 1\r\nx\r\n`, "LF": `\nPUB`, "CR": `\r`, "tab": "\t1", "NUL within": "\x01", "DEL": "\x7f",
		"bad UTF-8": "\xff", "overlong UTF-8": "\xc0\xaf", "half a rune": "\xe4\xb8", "C1": "\xc2\x85",
	} {
		addSendAndSubscribe(name, "1.2", "/topic/a"+injected+"/b", "destination")
		addSendAndSubscribe(name+" in a queue", "1.2", "/queue/a"+injected, "destination")
	}
	addSendAndSubscribe("LF in 1.1", "1.1", `/topic/a\nPUB`, "destination")
	for _, destination := range []string{
		"/topic//a", "/topic/a/", "/topic/", "/topic", "//topic/a", "/", "", "/topic/a/../b", "/topic/./a", "/topic/a/.", "/queue//a", "/queue/",
		"/topic/a*", "/topic/>/a", "/topic/a>", "/queue/dlq/*", "/queue/dlq/>", "/queue/dlq/#",
		"/topic/" + strings.Repeat("a/", 32) + "a", "/topic/" + strings.Repeat("x", 506), "/queue/" + strings.Repeat("x", 100_000)[:506],
		"/exchange/amq.other/b", "/amq/queue//a", "/reply-queue/amq.gen-a", "/dsub/a", "/user/a", "/topic/a,/reply/b", "/queue/a?b",
	} {
		want := "destination"
		if strings.HasPrefix(destination, "/queue/dlq/") {
			want = "wildcard"
		}
		addSendAndSubscribe(fmt.Sprintf("%.40q", destination), "1.2", destination, want)
	}
	for _, destination := range []string{"/topic/*", "/topic/>", "/topic/a/*", "/topic/a/#", "/topic/**", "/topic/*/a"} {
		all = append(all, attack{name: "SEND " + destination, version: "1.2", rawInput: rawFrame("SEND", "destination:"+destination), wantError: "wildcard"})
	}
	return all
}

// malformedFrameAttacks returns frames that violate the STOMP grammar or have invalid header values.
func malformedFrameAttacks() []attack {
	return []attack{
		{name: "no colon", version: "1.2", rawInput: rawFrame("SEND", "destination"), wantError: "colon"},
		{name: "no name", version: "1.2", rawInput: rawFrame("SEND", ":x"), wantError: "name"},
		{name: "undefined escape", version: "1.2", rawInput: rawFrame("SEND", `destination:/topic/a\t`), wantError: "escape"},
		{name: "escape at the end", version: "1.1", rawInput: rawFrame("SEND", `destination:/topic/a\`), wantError: "escape"},
		{name: "CR escape in 1.1", version: "1.1", rawInput: rawFrame("SEND", `destination:/topic/a\r`), wantError: "escape"},
		{name: "NUL in a header", version: "1.2", rawInput: "SEND\ndestination:/topic/a\x00\n\n\x00", wantError: "header"},
		{name: "NUL in a command", version: "1.2", rawInput: "\x00\x00SE\x00ND\n\n\x00", wantError: "command"},
		{name: "unknown command", version: "1.2", rawInput: rawFrame("DELETE", "destination:/topic/a"), wantError: "unknown command"},
		{name: "lower case", version: "1.2", rawInput: rawFrame("send", "destination:/topic/a"), wantError: "unknown command"},
		{name: "server's frame", version: "1.2", rawInput: rawFrame("MESSAGE", "destination:/topic/a"), wantError: "MESSAGE"},
		{name: "unknown message id", version: "1.2", rawInput: rawFrame("ACK", "id:1-1"), wantError: "1-1"},
		{name: "huge message id", version: "1.2", rawInput: rawFrame("NACK", "id:99999999999999999999-99999999999999999999"), wantError: "NACK"},
		{name: "negative message id", version: "1.2", rawInput: rawFrame("ACK", "id:-1--1"), wantError: "ACK"},
		{name: "unknown transaction", version: "1.2", rawInput: rawFrame("COMMIT", "transaction:none"), wantError: "transaction"},
		{name: "huge prefetch", version: "1.2", rawInput: rawFrame("SUBSCRIBE", "id:1", "destination:/queue/hostile/prefetch", "prefetch-count:99999999999"), wantError: "prefetch-count"},
		{name: "negative prefetch", version: "1.2", rawInput: rawFrame("SUBSCRIBE", "id:1", "destination:/queue/hostile/prefetch", "prefetch-count:-1"), wantError: "prefetch-count"},
		{name: "huge group", version: "1.2", rawInput: rawFrame("SUBSCRIBE", "id:1", "destination:/topic/a", "x-group:"+strings.Repeat("g", 100)), wantError: "x-group"},
		{name: "group with control characters", version: "1.2", rawInput: rawFrame("SUBSCRIBE", "id:1", "destination:/topic/a", `x-group:g\r\nPUB a 0`), wantError: "x-group"},
	}
}
