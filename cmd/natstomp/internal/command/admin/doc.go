// Package admin implements the commands that call the admin API of a running node: status, connections, queues, top,
// drain and log-level.
package admin
