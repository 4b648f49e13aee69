// Package soak tests natstomp under load and failures: clients that stop reading, consumers that disconnect during a
// pull, killed processes, malicious input and connection churn. Most tests run the natstomp binary with
// test/fixture/testserver and talk to it over sockets with test/fixture/stompclient and nats.go.
//
// Safety properties are asserted in every run: no message is lost, every redelivery is flagged, and no client receives
// another client's frame. Latency is compared with a baseline that the same test measures without the failure.
//
// The tests run in make test-long. Only a short version of TestKill also runs in make test-full. Tests that measure
// latency, CPU time, or the heap and goroutines of the test process must not call t.Parallel.
package soak
