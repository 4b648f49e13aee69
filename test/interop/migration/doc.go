// Package migration tests natstomp migrate against real ActiveMQ and RabbitMQ brokers. The tests run only with the flag
// -brokers activemq,rabbitmq, as in make judges. brokers_test.go starts the brokers with the files in testdata.
package migration
