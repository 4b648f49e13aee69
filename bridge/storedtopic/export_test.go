package storedtopic

// PurgeConsumer purges any consumer.
var PurgeConsumer = purgeConsumer
