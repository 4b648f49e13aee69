package connector

import "time"

// ActiveMQProfile returns [DefaultConfig] with the settings that suit applications written for ActiveMQ. It is the
// equivalent of "profile: activemq" in the configuration file. Change the result like any other configuration.
func ActiveMQProfile() Config {
	c := commonProfile()
	c.Destinations.DefaultPattern = "queues"
	c.Headers.Dialect = "activemq"
	c.Headers.MessageDefaults = []string{"expires:0", "priority:4"}
	c.Headers.JMS = true
	c.Limits.ConnectTimeout = 30 * time.Second
	c.Limits.WildcardQueues = c.Limits.Queues
	c.Listeners.WS.Paths = append(c.Listeners.WS.Paths, "/")
	c.Queues.AckTimeout = 0
	c.Queues.Prefetch = 1_000
	c.Queues.DeadLetterQueue = "ActiveMQ.DLQ"
	c.Queues.DeadLetterExpired = true
	c.Queues.RequeueOnNack = false
	c.RPC.HoldEarlyReplies = true
	return c
}

// RabbitMQProfile returns [DefaultConfig] with the settings that suit applications written for RabbitMQ. It is the
// equivalent of "profile: rabbitmq" in the configuration file. Change the result like any other configuration.
func RabbitMQProfile() Config {
	c := commonProfile()
	c.Destinations.RedeliverTopics = true
	c.Destinations.DefaultPattern = "none"
	c.Headers.Dialect = "rabbitmq"
	c.Headers.ServerComment = "RabbitMQ compatible"
	c.Headers.MessageDefaults = []string{"redelivered:false"}
	c.Headers.VerifyUserID = true
	c.Limits.Connections = 0
	c.Limits.HeaderLine = c.Limits.HeaderBytes
	c.Queues.AckTimeout = 30 * time.Minute
	c.Queues.MaxDeliveries = 0
	c.Queues.Prefetch = 0
	c.Queues.RedeliveryDelay = 0
	c.Transactions.DelayReceipts = true
	return c
}

// commonProfile returns DefaultConfig with the settings in which ActiveMQ and RabbitMQ agree. Where they have no limit
// but natstomp needs one, the limit is as high as natstomp handles well.
func commonProfile() Config {
	c := DefaultConfig()
	c.CloseOnError = false
	c.Limits.Body = 30 << 20
	c.Limits.Durables = 2_000
	c.Limits.Headers = 1_000
	c.Limits.PendingBytes = 64 << 20
	c.Limits.Queues = 2_000
	c.Limits.Subscriptions = 0
	c.Limits.TransactionBytes = 64 << 20
	c.Limits.Transactions = 1_024
	c.Limits.Unacked = 10_000
	c.Limits.UnackedBytes = 64 << 20
	c.Queues.MaxBytes = 0
	c.Queues.MaxReturns = 0
	c.Store.MaxAge = 0
	return c
}
