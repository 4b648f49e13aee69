// Package messaging tests transactions, dispatched queues, replays and the limits on stored messages end to end.
//
// The commit files check that a transaction is either refused without any effect or applied completely and exactly
// once, even if its queues are full or its messages are at a size limit. They use only STOMP, the admin API and a
// native NATS client. Tests that kill the server during a COMMIT are in test/soak and test/cluster.
//
// replay_test.go tests store.max_messages, x-start:last:<n> and limits.replay_bytes. queue_total_test.go tests
// queues.max_total_bytes. The durable_store files test the deletion of acked messages, and a full store.
// expiry_test.go tests the dead-lettering of expired messages.
//
// The model files test selectors, message groups, priorities, exclusive consumers, ack timeouts and dead letters
// together. STOMP clients take random steps on a real server, and an in-memory model of the queue checks every
// delivery. The model shares no code with the server. A failure prints the seed and the last steps. To run the test
// with another seed:
//
//	go test ./test/messaging -run Model -seed 7 -steps 5000
//
// The conservation files check that no message is deleted unless someone has asked for that. A seed chooses settings,
// queue arguments, restarts, and the steps of clients and operators, which include transactions and delays. After each
// step, a ledger reads where each message is. A judge that knows only the documented rules must find a request for each
// move and each deletion, and checks that each delivery was allowed. At the end, clients consume all that remains. To
// add a feature, add an option or a step, its rule to the judge, and its event to conservationEvents. For more seeds:
//
//	go test ./test/messaging -run Conservation -seeds 1-500
//
// The server may choose among consumers, and later steps depend on its choices, so two runs with one seed can differ.
package messaging
