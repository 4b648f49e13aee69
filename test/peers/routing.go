package main

import "fmt"

// routing says how the messages of a queueLoad reach its receivers.
type routing int

const (
	toQueue                routing = iota
	throughExchange                // to three queues; natstomp binds only the routing key "fan-service-0"
	toDurableSubscriptions         // through a topic, to three of them
)

// natstompExchangeConfig binds the queues of throughExchange. The other brokers create theirs on a SUBSCRIBE.
const natstompExchangeConfig = `destinations:
  exchanges:
    - name: fan
      bindings:
        - key: fan-service-0
          to: [/queue/fan-service-0-copy-0, /queue/fan-service-0-copy-1, /queue/fan-service-0-copy-2]
`

// copyCount returns the number of queues or subscriptions that each message reaches.
func (r routing) copyCount() int {
	if r == toQueue {
		return 1
	}
	return 3
}

// sendDestination returns the destination of a SEND on the named broker. ActiveMQ has virtual topics in place of
// exchanges, and RabbitMQ's topics are routing keys of an exchange.
func (r routing) sendDestination(broker, name string) string {
	switch {
	case r == toQueue:
		return "/queue/" + name
	case r == toDurableSubscriptions || broker == rabbitMQQuorum:
		return "/topic/" + name
	case broker == activeMQ:
		return "/topic/VirtualTopic." + name
	default:
		return "/exchange/fan/" + name
	}
}

// receiverHeaders returns the headers of CONNECT and SUBSCRIBE for the receiver of one copy.
func (r routing) receiverHeaders(broker, name string, copyIndex int) (connect, subscribe []string) {
	destination := r.sendDestination(broker, name)
	copyName := fmt.Sprint(name, "-copy-", copyIndex)
	switch {
	case r == toQueue:
		return nil, []string{"destination", destination}
	case broker == rabbitMQQuorum: // A durable subscription is a queue that is bound to the topic.
		return nil, []string{"destination", destination, "durable", "true", "auto-delete", "false", "x-queue-name", copyName}
	case r == toDurableSubscriptions:
		return []string{"client-id", copyName}, []string{"destination", destination, "activemq.subscriptionName", copyName}
	case broker == activeMQ:
		return nil, []string{"destination", fmt.Sprint("/queue/Consumer.", copyName, ".VirtualTopic.", name)}
	default:
		return nil, []string{"destination", "/queue/" + copyName}
	}
}
