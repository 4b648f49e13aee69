// Package metrics exports a server's metrics to Prometheus.
//
// Per-message counts are maintained by the connections themselves, and a scrape asks the server for their sum (see
// Sample). This package counts only rare events and histograms. Label values never come from a client, except for the
// queue names served by PerObject.
package metrics
