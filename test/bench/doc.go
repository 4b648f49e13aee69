// Package bench compares the performance of natstomp with that of native NATS clients. It measures topics, queues,
// requests and latency through STOMP, through nats.go and, for topics, through precomputed NATS protocol messages. All
// clients use one natstomp process and its embedded NATS server, with durability "os". The clients take short turns
// within one run, so other load on the machine affects them equally. Compare the ratios, not the absolute numbers.
//
// BenchmarkDurable compares natstomp with durability "fsync" to a NATS server that syncs every write, and to RabbitMQ
// if it is installed. All servers store their messages on the same disk. When the benchmark runs as root, it creates a
// dedicated ext4 file system for them.
//
// BenchmarkDispatch compares queues that use selectors, message groups or priorities with plain queues.
//
// BenchmarkIdleQueues compares the CPU use of 1,000 such queues with that of plain ones while no messages are sent.
// BenchmarkIdleExpiry does the same for queues that dead-letter their expired messages.
//
// BenchmarkCommit compares four kinds of transaction with each other, also with durability "fsync".
//
// BenchmarkGateway compares the NATS gateway with the direct port, for topics and requests of the same nats.go clients.
//
// BenchmarkSearch measures a search of 1,000,000 messages, and its effect on another queue.
//
// The flag -profile runs natstomp with a profile. To see what one costs, compare the outputs of these with benchstat:
//
//	go test -run '^$' -bench . -count 6 -timeout 60m ./test/bench
//	go test -run '^$' -bench . -count 6 -timeout 60m ./test/bench -profile activemq
//
// Likewise, -host shop runs the STOMP clients in a virtual host. It works with -bench 'Topic|Queue$|Latency$|Dispatch'.
//
// If taskset and two cores are available, the server runs on core 0 and the clients on core 1. The first line of the
// output reports which cores are used.
//
// A -benchtime given in iterations (1x) selects a smoke run, which only checks that the benchmarks work. Its turns are
// too short for a measurement, so it reports no ratios.
//
// # Every feature through every interface
//
// BenchmarkFeatures looks for a feature that is slow through one interface, or at one size. Each of its cells has a
// name of the form feature/size/count/interface, and reports a ratio to a reference with which it takes turns:
//
//   - tls, ws, sockjs (over WebSocket), xhr (SockJS with xhr-streaming) and gateway: the same load over TCP
//   - go: the API of package connector, against TCP clients of the same embedded server, all on one core
//   - command: the same bulk operation through the admin API
//   - tcp and api: the tenfold count against the usual one, per delivery or message
//
// The count is that of the queues or subscribers. A replay or a bulk operation has count times 400 small or 16 large
// messages. The tables features and bulkOperations describe the loads. A cell has only three short turns, whatever
// -benchtime says, so repeat a low one with -count. Flags select other sizes and counts, also for BenchmarkGateway:
//
//	go test -run '^$' -bench Features -benchtime 1ns -timeout 30m ./test/bench
//	go test -run '^$' -bench 'Features/^topic$/size=256/count=30/sockjs' -count 5 ./test/bench
//	go test -run '^$' -bench 'Features/queue///go' ./test/bench -small-size 1000 -large-size 200000 -usual-count 7
//
// # Large backlogs
//
// BenchmarkScale runs only in make bench-scale, and at a tiny size in a smoke run. Its servers sync their messages to
// the disk of TMPDIR, and share all cores with the clients. Each situation runs at two sizes, on a single node and in a
// cluster of three. The size is the number of:
//
//   - deep: messages in one queue
//   - many: queues with a backlog, under a memory limit
//   - delayed: messages that are due tomorrow
//   - selector: messages that wait for an absent consumer with a selector
//   - idle: empty queues
//   - durable: durable subscriptions to one topic each, of which half are offline
//   - fanout: the same, all to one topic
//   - reconnect: clients that return to their backlogs at once
//   - admin: queues and durable subscriptions on a broker that answers status, the web UI and a metrics scrape
//
// SCALE has up to three regular expressions, for the situation, the deployment and the size:
//
//	make bench-scale SCALE=delayed/single/200000
//	make bench-scale SCALE='deep|many/cluster' TEST_BINARY=/usr/bin/natstomp
//	make bench-scale SCALE=deep/single TESTFLAGS='-size 3000000 -drain-limit 5m -count 3'
//
// A ratio divides a figure by that of the same broker without the backlog; each situation's function has the details.
// cpu_us is the CPU time of all nodes per message, and peak_MiB is the highest resident memory of one node. A lost or
// repeated message fails the benchmark. A drain that exceeds -drain-limit logs that, and reports its rate so far.
package bench
