// Package soak tests natstomp under load and failures: clients that stop reading, consumers that disconnect during a
// pull, killed processes, malicious input and connection churn. Most tests run the natstomp binary with
// test/fixture/testserver and talk to it over sockets with test/fixture/stompclient and nats.go.
//
// Safety properties are asserted in every run: no message is lost, every redelivery is flagged, and no client receives
// another client's frame. Outside a bubble, only a stall of many seconds fails a test, and no latency does.
//
// Most tests run only in the long tier. Tests that measure CPU time, or the heap and goroutines of the test process,
// must not call t.Parallel.
package soak
