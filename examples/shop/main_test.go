package main

func Example() {
	run("policy.csv")
	// Output:
	// stock  (NATS)  received the query "tea"
	// shop   (STOMP) received the reply "12 in stock"
	// shop   (STOMP) queued the order "two teas"
	// worker (NATS)  shipped the order "two teas"
	// stock  (NATS)  may not read the orders: nats: permissions violation: Permissions Violation for Subscription to "stomp.queue.orders"
}
