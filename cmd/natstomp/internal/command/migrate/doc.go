// Package migrate implements the migrate command, which moves an installation from ActiveMQ or RabbitMQ to natstomp.
//
// Start with command.go. Package importer translates the configuration.
package migrate
