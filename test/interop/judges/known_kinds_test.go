package judges_test

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/interop/judges"
)

// kind is a kind of difference that natstomp's users know about.
type kind struct {
	// name is text from the line of the migration guide that describes the difference.
	name string
	// These regular expressions must all match the fields of the difference. That of symptom must match from the start.
	symptom, step, subscribe, send, history, sinceDelivery string
	// exceptSubscribe is a regular expression that must not match the SUBSCRIBE.
	exceptSubscribe string
	// condition, if set, must hold too.
	condition func(difference) bool
	// isHarmless says that both brokers are in the same state afterwards, so the sequence can go on. This always holds
	// for a difference in a header.
	isHarmless bool
}

func (k kind) matches(d difference) bool {
	matches := func(pattern, text string) bool { return regexp.MustCompile(pattern).MatchString(text) }
	return matches("^(?:"+k.symptom+")", d.symptom) && matches(k.step, d.step) && matches(k.subscribe, d.subscribe) &&
		matches(k.send, d.send) && matches(k.history, d.history) && matches(k.sinceDelivery, d.sinceDelivery) &&
		(k.exceptSubscribe == "" || !matches(k.exceptSubscribe, d.subscribe)) && (k.condition == nil || k.condition(d))
}

var destinationPattern = regexp.MustCompile(`> (\w+) .*destination:/(\w+)/(\S+)`)

// dependsOnSlashes reports whether reading slashes as dots changes which subscriptions match the message.
func dependsOnSlashes(d difference) bool {
	matches := func(pattern, name string) bool {
		pattern = strings.NewReplacer(`\.\*`, `\.[^.]+`, `\.>`, `(\..+)?`).Replace(regexp.QuoteMeta(pattern))
		return regexp.MustCompile("^" + pattern + "$").MatchString(name)
	}
	withDots := strings.NewReplacer("/", ".").Replace
	send := destinationPattern.FindStringSubmatch(d.send)
	return send != nil && slices.ContainsFunc(destinationPattern.FindAllStringSubmatch(d.history, -1), func(step []string) bool {
		return step[1] == "SUBSCRIBE" && step[2] == send[2] && matches(step[3], send[3]) != matches(withDots(step[3]), withDots(send[3]))
	})
}

var knownKinds = map[string][]kind{
	judges.ActiveMQ: slices.Concat(commonKinds, activeMQKinds),
	judges.RabbitMQ: slices.Concat(commonKinds, rabbitMQKinds),
}

const (
	// refused starts the symptom of a frame that only natstomp refuses. Without a receipt, a refused SEND closes.
	refused = `(RECEIPT -> ERROR|none -> ERROR( closed)?) \(.*`
	// accepted ends the symptom of a frame that only the other broker refuses.
	accepted              = `.* -> (RECEIPT|none)$`
	persistent            = `(persistent:true|JMSDeliveryMode:2)`
	nonPersistent         = `(SEND( [^p ]\S*| p[^e]\S*| persistent:false)* \||>> "SEND)`
	expired               = `(expires|JMSExpiration):1 `
	severalQueues         = `destination:/queue/\S*[,*>]`
	twoAckedSubscriptions = `(?s)ack:client .*ack:client|ack:client.*ack:client `
	toTopic               = `destination:\S*(topic/|/exchange/|/temp-)`
)

// commonKinds lists the differences from both brokers. A kind may have several entries.
var commonKinds = []kind{
	{name: "Several consumers of one queue", symptom: `other consumer`, history: `id:rival`, exceptSubscribe: `/topic/|priority:[1-9]|exclusive:true`},
	{name: "A closed connection with two consumers of one queue", symptom: `order`, history: `(?s)id:rival.*(drop|DISCONNECT)`},
	{name: "Headers that natstomp does not forward", symptom: `header (passcode: a|ack: \*) -> none`, send: ` (passcode|ack):a `},
	{name: "A delayed message", symptom: `header redelivered: (none|false) -> true`, send: `(x-delay|AMQ_SCHEDULED_\w+):1000 `},
	{name: "The headers of a dead letter", symptom: `header (x-dead-letter-(from|reason)|x-first-death-\w+|dlqDeliveryFailureCause):`, subscribe: `id:dead`},
	{name: "`SEND /topic/a.*`", symptom: refused + `wildcards are allowed only in SUBSCRIBE`},
	{name: "`SEND /queue/a?b`", symptom: refused + `cannot contain a question mark`},
	{name: "Only messages to queues can be delayed", symptom: refused + `(delayed delivery works only on|ordinary queue can be repeated)`},
	{name: "A reply address of another broker", symptom: refused + `reply address of another broker`},
	{name: "refuses a SEND without a receipt", symptom: `ERROR \(.*\) -> ERROR closed`, step: `> SEND \|`},
	{name: "A COMMIT after UNSUBSCRIBE", symptom: `RECEIPT.* -> ERROR .*acknowledged in the transaction was requeued`, history: `ACK .*transaction:(?s).*UNSUBSCRIBE`},
	{name: "The order between a topic and those below it", symptom: `order`, step: `COMMIT`, subscribe: `id:s\d+ ` + toTopic + `\S*[>#] `},
	{name: "A refused NACK or COMMIT", symptom: `ERROR \(.*\) -> ERROR closed`, step: `NACK|COMMIT`, history: `ack:client `},
	{name: "An invalid value such as `priority:high`", symptom: `(closed|ERROR \(Processing error\)) -> (RECEIPT|ERROR \()`, step: `priority:high|CRON:0 [^0]`},
}

var activeMQKinds = []kind{
	{name: "A COMMIT after a refused frame", symptom: refused + `a frame of transaction \w+ was refused`},
	{name: "Slashes also separate tokens", symptom: `missing|extra|other consumer`, condition: dependsOnSlashes},
	{name: "A NACK with a delay", symptom: `missing|extra|other consumer|order`, history: `NACK .*:1000 `},
	{name: "A malformed `message-id` in an ACK or NACK", symptom: `closed -> ERROR \((cannot N?ACK|N?ACK requires)`, step: `receipt:` + malformedID},
	{name: "A line feed in a header value", symptom: `header (text: x -> x\\nnext:|next: y? -> none)`, send: `text:x\S*nnext:`},
	{name: "A backslash or a CR in a header name", symptom: `header text[\\\r]\S*y: (x -> none|none -> x)`},
	{name: "Cron schedules", symptom: refused + `AMQ_SCHEDULED_CRON`},
	{name: "Message transformations", symptom: `header transformation(-error)?: \S* -> none`},
	{name: "the sender's `JMSXGroupID`", symptom: `header (JMSXGroupID|JMSXGroupSeq|AMQ_SCHEDULED_\w+): none ->`},
	{name: "Expired messages move to `ActiveMQ.DLQ` only from queues", symptom: `missing|extra`, subscribe: `id:dead`, send: expired, isHarmless: true},
	{name: "A topic message that has expired", symptom: `extra|other consumer`, send: toTopic + `.*` + expired},
	{name: "A `client-id` does not have to be unique", symptom: `ERROR closed \((.*already connected from|Not connected).* -> CONNECTED`},
	{name: "An ACK after a second SUBSCRIBE with the same `id`", symptom: `ERROR \(Unexpected N?ACK` + accepted, history: `SUBSCRIBE \S+ \S+-x receipt`},
	{name: "The backlog of a durable subscription with a wildcard", symptom: `order`, step: `SUBSCRIBE id:d\d \S+[*>] `},
	{name: "ignores an ACK for a message that the connection no longer holds", symptom: `ERROR \(Unexpected N?ACK` + accepted, step: `receipt:(again|` + lateAck + `)`, isHarmless: true},
	{name: "The end of a subscription to several queues", symptom: `order`, history: severalQueues + `.* activemq.prefetchSize`, sinceDelivery: `drop|DISCONNECT|UNSUBSCRIBE id:holder`},
	{name: "A browser on STOMP 1.0", symptom: `ERROR \(Queue Browser feature only valid` + accepted},
	{name: "A NACK on a browser", symptom: `ERROR \(Cannot Nack a message on a Queue Browser` + accepted, isHarmless: true},
	{name: "The prefetch of a browser", symptom: `extra`, subscribe: `browser:true.*prefetchSize`},
	{name: "A browser and delivered messages", symptom: `extra|header redelivered: true -> none`, subscribe: `browser:true`, sinceDelivery: `.`},
	{name: "The headers of a browser's messages", symptom: `header ack: none ->`, subscribe: `browser:true`},
	{name: "The headers of a browser's messages", symptom: `header (content-length|expires|priority|timestamp): none`, subscribe: `browser:true`, send: `^$`},
	{name: "A NACK in a transaction", symptom: `ERROR \(Poison ack cannot be transacted` + accepted},
	{name: "A NACK of a message without `persistent:true`", symptom: `extra`, step: `NACK`, subscribe: `id:dead`, send: nonPersistent, isHarmless: true},
	{name: "NACKs of two copies of one message", symptom: `extra`, step: `NACK`, subscribe: `id:dead`, send: `VirtualTopic`, history: `(?s)NACK.*NACK`},
	{name: "A backlog of persistent and other messages", symptom: `order`, history: nonPersistent + `(?s:.*)` + persistent + `|` + persistent + `(?s:.*)` + nonPersistent},
	{name: "A requeued message and older ones that no selector has matched", symptom: `order`, history: `id:s\d+ .*selector:(?s).*(drop|DISCONNECT|UNSUBSCRIBE)`},
	{name: "A redelivery to a durable subscription", symptom: `header redelivered: none -> true`, subscribe: `subscriptionName`, history: `drop|DISCONNECT|UNSUBSCRIBE`},
	{name: "`queue://a` and `topic://a`", symptom: `missing|extra|other consumer|header destination`, history: `destination:(queue|topic)://`},
	{name: "`/dsub/a`", symptom: refused + `/dsub/ is not supported`},
	{name: "`Consumer.a.b.VirtualTopic.c`", symptom: `extra`, subscribe: `Consumer\.billing\.prod\.`},
	{name: "A virtual topic in a transaction", symptom: `extra`, step: `COMMIT|SUBSCRIBE`, send: `VirtualTopic.* transaction:`},
	{name: "Send to the virtual topic instead", symptom: refused + `(consumer queue of a virtual topic|virtual topic cannot be browsed)`},
	{name: "cannot use `activemq.noLocal`", symptom: refused + `no-local works only on topics`},
	{name: "It cannot change its destination or selector", symptom: refused + `already exists with a different (selector|destination)`},
	{name: "A header for another kind of destination", symptom: refused + `(subcriptionName on SUBSCRIBE is not supported|only queues can be browsed)`},
	{name: "A second SUBSCRIBE or a selector on a temporary destination", symptom: refused + `(already subscribed to destination /temp-|selectors work only)`},
	{name: "A message to a temporary topic without a subscriber", symptom: `extra`, step: `SUBSCRIBE.*/temp-topic/`, isHarmless: true},
	{name: "UNSUBSCRIBE from a temporary queue", symptom: `missing`, subscribe: `/temp-queue/`, history: `UNSUBSCRIBE`},
	{name: "A SUBSCRIBE without an `id`", symptom: `ERROR \(SUBSCRIBE received without a subscription id` + accepted},
	{name: "A header for another kind of destination", symptom: `ERROR \(No durable subscription exists` + accepted, step: `UNSUBSCRIBE id:[sr]`},
	{name: "A header for another kind of destination", symptom: `closed -> ERROR \(.*only queues can be browsed`},
	{name: "`activemq.subcriptionName` on UNSUBSCRIBE", symptom: refused + `(is in use; to delete it|is not attached to the durable)`, step: `subcriptionName`},
	{name: "A NACK on a temporary queue", symptom: `missing`, step: `NACK`, subscribe: `id:dead`, send: `/temp-queue/|reply-to}`, isHarmless: true},
	{name: "A reply to a temporary queue that is gone", symptom: `ERROR \(temp-queue://ID` + accepted, isHarmless: true},
	{name: "its time to live includes the delay", symptom: `header (expires: \* -> 4|originalExpiration: 1 -> 1001)`, send: `AMQ_SCHEDULED_`},
	{name: "The copies of a repeated message", symptom: `header message-id`, send: `AMQ_SCHEDULED_REPEAT:1`},
	{name: "`SUBSCRIBE /queue/a,/topic/b`", symptom: refused + `(a list in SUBSCRIBE must have|a wildcard does not work for)`},
	{name: "A wildcard for dead-letter queues", symptom: refused + `(wildcard never matches dead-letter|name cannot contain a wildcard)`},
	{name: "Waiting messages and a list or a wildcard", symptom: `extra`, step: `SUBSCRIBE \S+ ` + severalQueues, subscribe: severalQueues},
	{name: "Waiting messages and a list or a wildcard", symptom: `missing|extra`, subscribe: severalQueues + `.* activemq.prefetchSize`},
}

var rabbitMQKinds = []kind{
	{name: "`persistent:false` on a MESSAGE", symptom: `header persistent: none -> false`},
	{name: "Headers that natstomp does not forward", symptom: `header (receipt|transaction|x-delay|x-stream-offset|x-dead-letter-\S+): \S* -> none`},
	{name: "Headers that natstomp does not forward", symptom: `header redelivered: a ->|other consumer`, send: ` (redelivered|subscription):a `},
	{name: "The headers of a dead letter", symptom: `header (original-destination|originalExpiration): none`, subscribe: `id:dead`},
	{name: "`timestamp` on a MESSAGE", symptom: `header timestamp: none -> \*`},
	{name: "The MESSAGE gets an `expires` header", symptom: `header expires: none -> \*`, send: `expiration:|x-message-ttl:`},
	{name: "The `destination` of a reply", symptom: `header destination: /queue/amq\.gen-\S+ -> /temp-queue/`},
	{name: "`message-id` on a SEND", symptom: `ERROR \(Invalid header\)` + accepted, step: `message-id:a`},
	{name: "UNSUBSCRIBE with unacknowledged messages", symptom: `extra`, sinceDelivery: `UNSUBSCRIBE id:holder`},
	{name: "An ACK with `ack:client`", symptom: `extra|missing`, sinceDelivery: `ACK \S+@[a-z]+\d+\.`, history: `ack:client `},
	{name: "An ACK with `ack:client`", symptom: `missing`, step: `NACK`, subscribe: `ack:client`, history: twoAckedSubscriptions},
	{name: "An ACK with `ack:client`", symptom: `ERROR closed \(precondition_failed\)` + accepted, step: `ACK |COMMIT`, history: `ack:client `},
	{name: "An ACK with `ack:client`", symptom: `missing`, subscribe: `prefetch-count`, history: `(` + twoAckedSubscriptions + `)(?s).*> ACK`},
	{name: "`x-priority`", symptom: `other consumer`, history: `id:rival.*x-priority|x-priority(?s).*id:rival`},
	{name: "Other invalid frames", symptom: `none -> ERROR \(destination "/exchange/`, step: `transaction:`},
	{name: "BEGIN with the name of an open transaction", symptom: refused + `is already open`, isHarmless: true},
	{name: "Applies the frames one by one", symptom: `order`, step: `COMMIT`, history: `NACK .*transaction:`},
	{name: "An unknown command", symptom: `ERROR \(Bad command\) -> ERROR closed`},
	{name: "from an earlier connection or subscription", symptom: `ERROR \(Subscription not found\)` + accepted, step: `receipt:(again|` + lateAck + `)`, isHarmless: true},
	{name: "A direct exchange has no patterns", symptom: refused + `its type is direct`, step: `SUBSCRIBE.*/exchange/direct-\S*[*#]`},
	{name: "UNSUBSCRIBE with `durable:true` from an exchange", symptom: `missing`, subscribe: `/exchange/.* durable:true`, history: `UNSUBSCRIBE \S+ durable:true`},
	{name: "A second NACK with `ack:client` on a topic", symptom: `order`, step: `NACK`, subscribe: toTopic + `\S* ack:client `, history: `(?s)NACK.*NACK`},
	{name: "A slash in a name", symptom: `ERROR \((Invalid destination|Processing error)\)` + accepted, step: `(destination|reply-to):/(queue|topic)/\S+/`},
	{name: "`SUBSCRIBE /topic/a.b*`", symptom: refused + `must be a whole token`, step: `%2F\* `},
	{name: "An unescaped CR inside a header", symptom: `closed -> RECEIPT`, step: `cr:x`},
	{name: "Other invalid frames", symptom: `closed -> ERROR closed \(undefined escape`, isHarmless: true},
	{name: "Other invalid frames", symptom: `(ERROR )?closed.* -> ERROR`},
	{name: "A missing queue is created", symptom: `extra`, send: `destination:/(amq/queue|reply-queue)/`},
	{name: "A missing queue is created", symptom: `ERROR closed \(not_found\)` + accepted, step: `destination:/(amq/queue|reply-queue)/`},
	{name: "Queue arguments need permissions, and conflict less often", symptom: `ERROR closed \((precondition_failed|resource_locked)\)` + accepted, step: `SEND|SUBSCRIBE|COMMIT`},
	{name: "Queue arguments need permissions, and conflict less often", symptom: refused + `cannot be applied`},
	{name: "Exclusive and transient queues", symptom: refused + `header exclusive`},
	{name: "Exclusive and transient queues", symptom: `extra|ERROR closed \(not_found\)` + accepted, history: `/queue/.* (durable:false|persistent:false)`},
	{name: "`exclusive:true` on a durable subscription", symptom: `extra`, subscribe: `durable:true`, history: `durable:true.* exclusive:true`},
	{name: "The queue is deleted 30 seconds after its last consumer leaves", symptom: `extra|ERROR closed \(not_found\)` + accepted, history: `/queue/.* auto-delete:true`},
	{name: "A length limit of 0", symptom: `extra`, send: `x-max-length(-bytes)?:0`},
	{name: "Unacknowledged messages count toward `x-max-length`", symptom: `missing|extra`, send: `x-max-length(-bytes)?:[1-9]`, history: `/queue/.* ack:client`},
	{name: "After `x-max-length-bytes` has dropped a message", symptom: `missing`, send: `x-max-length-bytes:7`, history: `x-max-priority`},
	{name: "On a topic, length limits", symptom: `extra`, send: toTopic, history: `SUBSCRIBE.*` + toTopic + `.* x-(max-length|message-ttl)`},
	{name: "On a topic, length limits", symptom: `missing`, send: toTopic, subscribe: `id:dead`, history: `SUBSCRIBE.*` + toTopic + `.* x-(max-length|message-ttl)`},
	{name: "can name a dead-letter queue only if it is durable", symptom: refused + `only a durable subscription to a topic has dead letters`},
	{name: "`prefetch-count` on an earlier SUBSCRIBE", symptom: `extra`, history: `SUBSCRIBE.* prefetch-count`, exceptSubscribe: `prefetch-count`},
	{name: "`x-overflow:reject-publish`", symptom: `RECEIPT -> ERROR closed \(queue full`, history: `x-overflow:reject-publish `},
	{name: "Dead-lettering of overflowing messages", symptom: refused + `overflowing messages are not dead-lettered`},
	{name: "Stream queues", symptom: refused + `header (x-queue-type|x-stream-offset|x-start) `},
	{name: "The order of requeued messages in a quorum queue", symptom: `order`, history: `x-queue-type:quorum`},
	{name: "`x-queue-name:q`", symptom: `missing|other consumer`, subscribe: `x-queue-name`},
	{name: "`x-queue-name:q`", symptom: refused + `already exists with a different destination`, step: `x-queue-name`},
	{name: "RabbitMQ ignores ActiveMQ's headers", symptom: refused + `header selector is invalid`},
}

// TestKnownKindsAreDocumented checks that the migration guides describe each known kind of difference.
func TestKnownKindsAreDocumented(t *testing.T) {
	for broker, kinds := range knownKinds {
		text, err := os.ReadFile("../../../docs/migrate/" + broker + ".md")
		if err != nil {
			t.Fatal(err)
		}
		guide := strings.Join(strings.Fields(string(text)), " ")
		for _, k := range kinds {
			if !strings.Contains(guide, k.name) {
				t.Errorf("the guide for %s does not say %q", broker, k.name)
			}
		}
	}
}
