// Package metrics exports a server's metrics to Prometheus.
//
// Each connection counts its own frames and messages, and a scrape asks the server for the totals (see Sample). This
// package itself holds only the histograms and the counters of rare events. Clients cannot choose label values, except
// for the queue names that NewPerQueueHandler serves.
package metrics
