package connector

// ActiveMQProfile returns [DefaultConfig] with the settings that suit applications written for ActiveMQ. It is the
// equivalent of "profile: activemq" in the configuration file. Change the result like any other configuration.
func ActiveMQProfile() Config {
	c := DefaultConfig()
	c.CloseOnError = false
	c.Headers.MessageDefaults = []string{"expires:0", "priority:4"}
	c.Headers.JMS = true
	c.Queues.DeadLetterQueue = "ActiveMQ.DLQ"
	c.Queues.DeadLetterExpired = true
	c.Queues.RequeueOnNack = false
	c.RPC.HoldEarlyReplies = true
	return c
}

// RabbitMQProfile returns [DefaultConfig] with the settings that suit applications written for RabbitMQ. It is the
// equivalent of "profile: rabbitmq" in the configuration file. Change the result like any other configuration.
func RabbitMQProfile() Config {
	c := DefaultConfig()
	c.CloseOnError = false
	c.Destinations.RedeliverTopics = true
	c.Headers.ServerComment = "RabbitMQ compatible"
	c.Headers.MessageDefaults = []string{"redelivered:false"}
	c.Headers.VerifyUserID = true
	c.Queues.MaxDeliveries = 0
	c.Queues.RedeliveryDelay = 0
	c.Transactions.DelayReceipts = true
	return c
}
