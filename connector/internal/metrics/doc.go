// Package metrics exports a server's metrics to Prometheus.
//
// Each connection counts its own frames and messages, and a scrape asks the server for the totals (see Sample). This
// package itself holds only the histograms and the counters of rare events. Clients cannot choose label values, except
// for the names of the queues and subscriptions that NewPerObjectHandler serves.
//
// Start with sample.go, which lists what a scrape reports. collector.go has the names and help texts.
package metrics
