// Package conformance runs scripts of STOMP frames against a natstomp server. A script lists the frames that clients
// send, the frames that must arrive, and the frames that must not. The scripts are the text files in testdata, with one
// directory per subject. TestConformance runs them concurrently. Scripts of one directory with the same settings
// share a process, unless they are timed.
//
// To run a single script:
//
//	go test ./test/conformance -run Conformance/ack/client-cumulative
//
// With -rewrite, a failed expectation is replaced in the script by the frame that arrived. Review the diff afterwards.
//
// # Example
//
//	# A message leaves the queue when the client acks it.
//	# Specification: STOMP 1.2, ACK.
//	versions: 1.1 1.2
//
//	a connect
//	a> SUBSCRIBE id:s destination:/queue/${id} ack:client receipt:sub
//	a< RECEIPT receipt-id:sub
//	a> SEND destination:/queue/${id} | hello
//	a< MESSAGE subscription:s message-id:$m ack:* !redelivered | hello
//	a> ACK @m receipt:ack
//	a< RECEIPT receipt-id:ack
//	js count ${id} 0
//
// A script starts with a comment that states the rule it checks. Settings follow, and then one step per line. Here "a"
// is the name of a connection, "a>" sends a frame on it, and "a<" expects the next frame.
//
// # Settings
//
//	versions: 1.0 1.1 1.2   The STOMP versions to run in. Required.
//	flags: --limits-x 1     Extra command-line arguments for the server.
//	file: queues: {...}     One line of the server's YAML configuration file. May be repeated.
//	                        The file can name allow-all.csv or read-only.csv as authz.policy.
//	alone                   Start a separate server for each run. Required for server steps.
//	tcp only                Do not run over WebSocket, for example because the script half-closes a socket.
//	timed                   The script depends on a timer. See Time.
//	long                    The script keeps the processor busy for seconds, and runs only with TEST_LONG=1.
//
// # Time
//
// A timed script gets its own server on the fake clock of package bubble, with the durability fsync on a real disk.
// Waiting takes no real time, each step takes a microsecond, and time windows can be exact. The server cannot be
// killed. On the real clock, as in a cluster, the upper bounds of time windows are not checked.
//
// [Parse] requires the setting if a script has a minimum time, a wait or a beat. Also add it if the result depends on a
// timer in another way, such as a short expiry, a request timeout or a heart-beat interval.
//
// # Versions and transports
//
// A script runs over TCP in its newest version, and in each version that is named in a step prefix such as [1.0]. The
// directories about the wire protocol (wireProtocolDirs in conformance_test.go) run in all their versions, and once
// over WebSocket. With TEST_LONG=1, every script runs in all its versions over both transports.
//
// # Syntax of a step
//
// A step consists of words that are separated by spaces. A word in double quotes is a Go string literal. The text after
// " | " is the body, which may also be a Go string literal. Write %3A for a colon in a header name. A step with a
// prefix such as [1.0 1.1] runs only in those versions. Lines that start with # are comments.
//
// These variables are expanded in words and bodies:
//
//	${id}         A name that is unique to this run. Use it in destinations, because scripts share servers.
//	${version}    The STOMP version of this run.
//	${i}          The iteration of the enclosing repeat, counted from 0.
//	${300*ab}     The text "ab", repeated 300 times.
//	${m}          The header value that was captured with $m.
//	${hour}       The time one hour from now, in milliseconds since the Unix epoch.
//	${soon}       Like ${hour}, but one second after the start of the run.
//	${stream:x}   The name of the JetStream stream of the queue /queue/x.
//
// # Steps on a STOMP connection
//
// A connection's name is a letter, optionally followed by a digit. These steps act on the connection "a":
//
//	a dial                         Open the connection without sending anything.
//	a connect [1.1] [name:value]   Dial, send CONNECT and expect CONNECTED. The version defaults to that of the run.
//	a> SEND name:value | body      Send a frame. Headers are escaped for the version, and none are added.
//	a> ACK @m                      Send a frame with the headers that identify the message captured by message-id:$m.
//	a>> "bytes"                    Send raw bytes in one write.
//	a>1 "bytes"                    Send raw bytes, one per write.
//	a beat 100ms 5                 Send 5 heart-beats, one every 100 ms.
//	a half                         Close the sending side of the socket.
//	a drop                         Close the socket without DISCONNECT.
//	a reset                        Close the socket with a TCP reset.
//
// These steps check what the connection receives:
//
//	a< MESSAGE name:value | body   Expect this as the next frame.
//	a<[1s,3s] MESSAGE ...          The same, 1 s to 3 s after the last step that sent or closed on any connection.
//	a<any MESSAGE ...              Consecutive <any steps expect their frames in any order.
//	a<open ERROR ...               Expect an ERROR after which the connection stays open (close_on_error: false).
//	a<skip MESSAGE                 Discard frames until one has a different command.
//	a<none 200ms                   Expect no data for 200 ms. Prefer to send a later message and expect that instead.
//	a<beat [50ms,300ms]            Expect a heart-beat. The optional time window counts from the start of this step.
//	a<close                        Expect the server to close the connection without another frame.
//	a<end [1s,3s]                  Expect the server to close the connection, with or without an ERROR.
//
// # Matching headers and bodies
//
// An expectation checks only the headers that it lists:
//
//	name:value      The header has exactly this value.
//	name:*          The header has any value.
//	name:~text      The value contains the text, ignoring case.
//	name:=~regexp   The value matches the regular expression.
//	name:$m         Capture the value as m. If m was captured before, the value must equal it.
//	                In a repeat, write $m${i} and @m${i} to capture a new value in each iteration.
//	!name           The header is absent.
//	!*              There are no headers other than those listed.
//
// The body must match exactly, and must be empty if the step has none (except in an ERROR). The body * matches any
// body, and ~text matches a body that contains the text.
//
// # Implicit checks
//
// In addition to the wire rules that package stompclient enforces, every script checks the following:
//
//   - A MESSAGE has a destination and a message-id that is unique on the connection. If it has an ack header, that
//     equals the message-id. With headers.jms, only the ack header is unique.
//   - A RECEIPT has a receipt-id, optionally x-duplicate, and no other header.
//   - An ERROR has the same text in its message header and its body, and the content-type text/plain;charset=utf-8. The
//     text has no colon, backslash or internal detail. The server then closes the connection, except after <open.
//   - The server sends heart-beats only if the script sent a heart-beat header.
//   - At the end of the script, each open connection sends DISCONNECT and must receive its RECEIPT next. Any frame that
//     the script did not expect therefore fails the run.
//
// # Steps of native NATS clients
//
// A queue is identified by its channel, which is its name without /queue/ and with dots as separators.
//
//	nats sub n subject [group]            Subscribe under the name n, optionally in a queue group.
//	nats> subject name:value | body       Publish and flush. The word @reply=x sets the reply subject.
//	nats< n name:value | body             Expect the next message on n. The header @reply is its reply subject.
//	nats<none n                           Flush, and expect that no message is waiting on n.
//	js> subject name:value | body         Publish to JetStream and wait for the PubAck.
//	js< channel name:value | body         Pull one message from a queue's durable consumer, match it and ack it.
//	js count channel 3                    Wait until a queue holds 3 messages. A missing queue counts as 0.
//	js stored subject 3                   Wait until 3 messages of a subject are stored, as for a session queue.
//	js waiting channel 3                  Wait until 3 pull requests are pending on a queue's durable consumer.
//	                                      Not for a dispatched queue, which knows a consumer by its RECEIPT.
//	js gone channel                       Wait until a queue's stream does not exist.
//	js stream name subject...             Create a stream.
//	js consumer stream name [subject...]  Create a durable pull consumer with explicit acks.
//	js max-deliver stream consumer 3      Let the consumer deliver each message at most 3 times.
//	js next stream consumer name:value | body
//	                                      Pull one message from a consumer, match it and ack it.
//	js remove stream consumer             Delete the consumer. If it does not exist, delete the stream.
//
// # Compatibility warnings
//
//	warning header [destination]   Wait until the admin API lists a compatibility warning for this header name and
//	                               destination. Omit the destination for a frame that has none, such as CONNECT.
//	                               For a warning about the destination itself, write the name of its rule as header.
//	warning none destination       Expect no warning for this destination. Wait for the frame's RECEIPT first.
//
// # Other steps
//
//	repeat 3         Run the steps up to the matching "end" line 3 times.
//	wait 100ms       Sleep. Use this only for rules about time.
//	server restart   Stop the server with SIGTERM and start it again on the same store.
//	server kill      Kill the server with SIGKILL and start it again on the same store.
//	server term      Send SIGTERM and continue without waiting.
//	server stop      Send SIGTERM and wait until the server has exited.
//	server start     Start the stopped server on the same store.
package conformance
