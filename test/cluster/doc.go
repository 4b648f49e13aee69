// Package cluster tests natstomp's promises under faults, with real processes. It starts the three nodes of an
// embedded cluster with the commands of the high-availability guide. Most of its tests are in the long tier.
//
// TestFaults runs one mixed load on a cluster, on a single node and on external NATS, while a seed chooses the order
// and the details of the faults. A feature that stores or moves messages should join that load:
//
//   - flows_test.go lists the producers and the subscriptions, and load_test.go runs their clients.
//   - gateway_flow_test.go has the clients that use the NATS gateway.
//   - faults_linux_test.go has the faults. The faults of disks and power need root and -disks, as in make powercut.
//   - external_linux_test.go has the faults of external NATS servers.
//   - grow_linux_test.go runs the load on five nodes, and while nodes join and leave.
//   - rolling_upgrade_linux_test.go runs the load while the nodes are upgraded from an earlier release.
//   - history_test.go records what the clients observe, and judges it together with order_test.go.
//   - replicas_test.go makes each node the leader in turn, and compares the messages.
//
// The flows are spread over the default host and two virtual hosts. Some have a twin with the same names in another
// host, and no message may reach another host than its own. A feature with a name that clients choose should join
// twinFlows.
//
// A failure prints the seed, and keeps the logs and the data in the directory TEST_EVIDENCE, which make faults sets.
// The seed does not control timing, so two runs with one seed can differ. To repeat it, or to try only some faults:
//
//	TEST_LONG=1 go test ./test/cluster -v -timeout 1h -run 'TestFaults$/cluster' -seed 7
//	TEST_LONG=1 go test ./test/cluster -v -timeout 1h -run 'TestFaults$/cluster' -faults kill,kill,pause
//
// TestPowerCutsOfAllNodes checks the journal of the Raft logs. It examines each node's files by themselves, because the
// other replicas would hide a wrong replay. The package also runs the conformance scripts against a cluster.
package cluster
