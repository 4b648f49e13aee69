// Package backup tests backups and restores through the admin API, with servers in the test process. The tests of the
// commands are in test/operate, and those with load or a cluster are in test/cluster.
package backup
