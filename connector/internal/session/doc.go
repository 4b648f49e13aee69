// Package session implements the server side of one STOMP connection. It decodes the client's frames, runs each
// command against a backend.Backend, and writes MESSAGE, RECEIPT and ERROR frames. The state that all connections
// share is in Env. Package connections creates the connections and implements Owner.
//
// # Goroutines
//
// Each Conn has a reader and a writer. The reader (Conn.serve) decodes and handles one frame at a time. It applies
// backpressure by not reading, and it runs teardown when the connection ends. It moves to a new goroutine whenever the
// client is idle. The writer (writeOutbox) copies the outbox to the socket and sends heart-beats. It has a goroutine
// only while it has something to write. Only the writer writes STOMP frames to the socket.
//
// The backend's goroutines call the Deliver methods of a subscription and the completion callbacks of SENDs and acks.
// Those only append to the outbox and wake the writer, so a slow client never blocks the backend. Work that must not
// hold up the reader, such as the requeue after UNSUBSCRIBE, runs in runInBackground. SENDs to several queues have a
// goroutine of their own (send_group.go). The reader waits for that work and for the writer before the connection ends.
//
// # The lock
//
// Conn.mu guards the parts of a Conn and the mutable state of all its subscriptions. It is never held while waiting for
// NATS, a hook or the socket. The registry's mutex is locked before it, so a connection calls its Owner without holding
// Conn.mu. The field comments of Conn say which fields belong to the reader instead.
//
// # Receipts
//
// A frame that completes asynchronously takes a slot with reserveReceipt, and completeReceipt later records its result.
// RECEIPTs are sent in the order of the client's frames. The first failure becomes the ERROR frame and closes the
// connection. See refuse.go for the exceptions that apply if close_on_error is false.
//
// # NATS clients
//
// A client of the NATS gateway has the same Conn. Its reader converts each operation to a frame in memory, and calls
// the same handlers (gateway.go, gateway_publish.go and gateway_subscribe.go). Messages, receipts and errors are
// encoded for NATS when they enter the outbox. Package gateway is the codec.
//
// # Files
//
// Start with conn.go (the Conn type and the read loop) and dispatch.go, which selects the handler of each command:
//
//	CONNECT, STOMP        connect.go; login.go for authentication and expiry
//	SEND                  send.go; send_multi.go and send_group.go for exchanges and lists; request.go for /command
//	                      and /query
//	SUBSCRIBE             subscribe.go for topics and queues; subscribe_stored.go for durables, replays and browsers;
//	                      responder.go for /command and /query; reply.go for /reply and /temp-*; user.go for /user;
//	                      queue_list.go and queue_list_prefetch.go for lists of queues and their wildcards
//	UNSUBSCRIBE           unsubscribe.go
//	ACK, NACK             ack.go, dead_letter.go
//	BEGIN, COMMIT, ABORT  transaction.go
//	DISCONNECT            close.go, which also handles every other way to close
//
// A Conn is made of these parts:
//
//	identity.go            who the client is and what the policy allows it
//	subscription_table.go  its subscriptions
//	credit.go              its unacked messages, and how many more its subscriptions may fetch
//	transaction_buffer.go  its open transactions
//	receipts.go            its frames that have not taken effect yet
//	outbox.go              the frames that wait for the writer, which is in writer.go
//
// subscription.go lists the kinds of subscription, each of which delivers messages in its own file. Permissions are
// checked in authorize.go, hooks are called in hooks.go, and memory.go applies memory_limit. Topic messages that do not
// fit into the outbox take the path in subscription_overflow.go.
package session
