// Package failover tests the embedded cluster with real processes. It starts the three nodes with the commands of the
// high-availability guide, and kills, stops, isolates and replaces them while clients send and receive. It also runs
// the conformance scripts against a cluster. Most of its tests run only in make test-long.
package failover
