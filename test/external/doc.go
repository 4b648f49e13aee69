// Package external tests natstomp with external NATS, and single failures of an embedded cluster. TestFaults in
// test/cluster has the faults under load.
//
// A single NATS server usually runs in the test process. Tests that kill a process use real nats-server processes,
// which are built from the module version that natstomp embeds. Those tests are in the long tier.
package external
