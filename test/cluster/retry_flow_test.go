package cluster_test

import (
	"time"

	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// retryFlow returns a flow whose consumers reject each job once. The job then waits in a retry queue until it expires,
// and returns to its queue as a dead letter.
func retryFlow() *flow {
	jobs, retry := newQueue("jobs", 2), newQueue("jobs.retry", 0)
	jobs.arguments = []string{"x-dead-letter-exchange", "", "x-dead-letter-routing-key", retry.name}
	retry.arguments = []string{"x-dead-letter-exchange", "", "x-dead-letter-routing-key", jobs.name, "x-message-ttl", "2000"}
	jobs.retryQueue, retry.response = retry, reject
	return newFlow(flow{name: "retry", forwarder: retry, interval: 200 * time.Millisecond}, jobs)
}

// outputOf returns the output for which a message that a consumer of o has received counts. A job that has not been
// retried yet counts for the retry queue, which is the forwarder of its flow.
func (o *output) outputOf(f stompclient.Frame) *output {
	if o.retryQueue != nil && f.Get("x-dead-letter-reason") != "expired" {
		return o.retryQueue
	}
	return o
}
