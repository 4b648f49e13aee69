// Package importer translates the configuration of ActiveMQ Classic or RabbitMQ, or the access rules of KubeMQ, into
// the configuration of natstomp.
//
// Every input file becomes a tree of nodes (read.go). The translation marks the nodes that it uses, and the report
// lists all others, so that nothing is skipped silently. Start with translate.go. The rules are described in
// docs/reference/migration.md.
package importer
