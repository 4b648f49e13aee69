// Package judges compares natstomp with the brokers that most STOMP clients were written for: ActiveMQ Classic and
// RabbitMQ.
//
// A session is a text file in testdata. It lists the steps of one or more clients and, indented below each step, the
// responses that each broker sent:
//
//	# The client subscribes to queues with an ActiveMQ wildcard.
//
//	a connect
//		all: a< CONNECTED version:1.2
//	a> SUBSCRIBE id:1 destination:/queue/${id}.* receipt:s
//		activemq rabbitmq: a< RECEIPT receipt-id:s
//		natstomp: a< ERROR receipt-id:s
//		natstomp: a closed
//		why: a natstomp consumer cannot read from several queues
//
// The steps and the "why" lines are written by hand. The responses are recorded by TestRecord, which runs each session
// three times and fails if the responses differ. "go test -run Record -record natstomp" records only natstomp.
// "make judges" records all three brokers, and needs Debian's packages activemq, libxstream-java, libjettison-java and
// rabbitmq-server. The brokers listen on loopback and store their data in a temporary directory.
//
// The other tests need only natstomp. They check that it still sends the recorded responses, and that a step has a
// "why" line if natstomp differs from both other brokers. response.go defines which parts of a response are compared.
//
// # The differential test
//
// TestDifferential sends random sequences of frames to a real broker and to natstomp with that broker's profile, and
// compares the responses after each step. "make judges" runs 300 sequences for each broker. To run one of them again:
//
//	go test -v -run Differential ./test/interop/judges -compare activemq -seed 17 -sequences 1
//
// The headers and destinations come from package compat (vocabulary_test.go), so a seed gives another sequence after
// that table has changed. A difference must be of a kind in known_kinds_test.go, and each kind has a line in the
// migration guide. For any other difference, the test prints the sequence as a session. Most differences end their
// sequence, because the brokers are then in different states.
//
// Each connection has a random STOMP version. Some sequences also use escapes, names with slashes, wrong ACKs and
// declared exchanges (variations_test.go). RabbitMQ loads these exchanges from a definitions file, and natstomp imports
// the same file.
//
// # Steps
//
//	a connect name:value        Open connection a, replacing any earlier one, and send a typical CONNECT.
//	a> SEND name:value | body   Send a frame. The syntax of words and body is that of package conformance.
//	a>> "bytes"                 Send raw bytes.
//	a half                      Close the sending side of the socket.
//	a drop                      Close the socket without DISCONNECT.
//	server restart              Shut the broker down cleanly and start it again on the same store.
//	wait 2s                     Sleep. Use this only in sessions about time.
//
// A connection without a connect step is opened by its first step. ${id} is a name that is unique to the run.
// ${a.one.ack} is the ack header of the most recent MESSAGE with the body "one" on connection a, and ${a.one@s.ack}
// that of the most recent one on its subscription s. ${soon} is the time one second after its first use, in
// milliseconds since the Unix epoch. ${backslash} in a frame is a backslash that the client does not escape.
//
// Brokers guarantee no order between a RECEIPT and a MESSAGE that result from the same frame, so a step should cause
// only one of them on a connection.
//
// # Settings
//
// These lines may follow the leading comment:
//
//	users               natstomp requires the login guest with the passcode guest, as the other brokers do.
//	judge: activemq     Compare natstomp only with ActiveMQ, because RabbitMQ loses messages or lacks the feature.
//	profile: rabbitmq   Run natstomp with this profile, and compare it only with the broker of the same name.
//	compare: priority   Also compare these MESSAGE headers, which response.go otherwise ignores.
//	compare: message-id Also compare which messages have the same ID. The recording numbers the IDs.
//	compare: server     Also compare which broker the server header of CONNECTED names.
//	compare: escapes    Read headers with the escapes of the connection's version, instead of those of STOMP 1.2.
package judges
