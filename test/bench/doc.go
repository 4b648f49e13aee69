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
// BenchmarkSearch measures a search of 1,000,000 messages, and its effect on another queue.
//
// BenchmarkTransport compares the server's CPU time per topic delivery over TCP, WebSocket, TLS and WSS.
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
package bench
