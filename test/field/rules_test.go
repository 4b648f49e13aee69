package field_test

import (
	"os"
	"path"
	"strings"
	"testing"
)

// behaviorRule is one rule of natstomp's behavior, with the tests that check it.
type behaviorRule struct {
	text string
	// testNames is a space-separated list of conformance scripts ("group/name") and Go tests
	// ("bridge/internal/nodestore.TestName"). Go tests cover the rules that a script cannot express, such as those
	// about concurrency, several nodes or memory.
	testNames string
}

var rulesByTopic = map[string][]behaviorRule{
	"destination syntax": {
		{"A destination has at most 512 bytes.", "destination/length"},
		{"A destination must be valid UTF-8.", "destination/invalid-utf8"},
		{"A destination must not contain control characters or DEL.", "destination/control-characters destination/line-feed-1.1"},
		{"Spaces around a destination are trimmed; a segment that starts or ends with a space is rejected.", "destination/spaces-at-the-ends frame/whitespace-destination-value"},
		{"A space inside a segment becomes %20 in the NATS subject, and a literal %20 is escaped.", "destination/spaces destination/spaces-escaped queue/spaces durable/spaces responder/spaces router.TestSpaceEscaping"},
		{"Exactly one leading slash is removed.", "topic/spelling-no-slash destination/empty-segments"},
		{"Empty segments are rejected.", "destination/empty-segments"},
		{"The first segment selects the pattern and is case-sensitive.", "topic/prefix-case topic/separate-from-queue store/separate-from-topic-and-queue"},
		{"Dots and slashes are equivalent token separators.", "topic/spelling-dots queue/spelling rpc/aliases reports/fr-084-dot-and-slash"},
		{"An empty token next to a dot is part of the name.", "destination/empty-tokens"},
		{"A channel has at most 32 tokens.", "topic/deep-channel destination/depth"},
		{"A prefix without a channel is rejected.", "destination/no-channel"},
		{"Tokens are passed to NATS unchanged.", "topic/odd-tokens topic/other-channels"},
		{"By default, a destination without any slash names a queue.", "destination/bare-names"},
		{"The setting destinations.bare_names makes such a name a topic, a stored topic or an error instead.", "destination/bare-events destination/bare-none router.TestBareNames"},
		{"By default, a destination with an unknown prefix is a topic named by the whole path.", "topic/default-pattern"},
		{"The setting destinations.default_pattern makes such a destination a queue, a stored topic or an error instead.", "destination/default-queues destination/default-store destination/default-none"},
		{"The first SEND to such a destination causes a compatibility warning that names the setting.", "connector.TestDefaultPatternWarning"},
		{"Unsupported destination types of other brokers are rejected with an error that names them.", "destination/foreign destination/foreign-both-ways"},
		{"RabbitMQ's exchanges amq.topic and amq.direct are supported.", "destination/exchange test/security.TestExchangePermissions"},
		{"A destination with a question mark is rejected.", "destination/options"},
		{"The error for an invalid destination names the destination and the reason.", "destination/spaces-at-the-ends destination/empty-segments destination/length"},
	},
	"destination prefixes": {
		{"The prefixes /topic and /events select a topic.", "topic/spelling-alias topic/fan-out"},
		{"The prefixes /topic-store, /store and /events-store select a stored topic.", "store/aliases store/first"},
		{"The prefixes /queue and /queues select a queue.", "queue/spelling"},
		{"The prefixes /command, /commands, /query and /queries select request-reply.", "rpc/aliases"},
		{"A SEND to /reply is allowed only as the reply to a request.", "reply/subscribe reply/send-refused"},
		{"The prefixes /temp-queue and /temp-topic select a temporary destination.", "temp/queue temp/topic temp/explicit"},
		{"Each pattern maps to a documented NATS subject.", "native/topic-out native/store-out native/queue-out rpc/query rpc/command"},
		{"The spellings /topic_store and /eventstore are not prefixes.", "topic/not-prefixes store/not-prefixes"},
	},
	"wildcards": {
		{"The wildcard * matches exactly one token.", "topic/wildcard-star store/wildcards"},
		{"A trailing >, ** or # matches any number of tokens, including zero if the client may read the parent channel.", "test/security.TestWildcardParentNeedsPermission topic/wildcard-tail-headers topic/wildcard-tail-first store/wildcard-above durable/wildcard-above stored/above-tail topic/wildcard-tail topic/wildcard-double-star topic/wildcard-hash"},
		{"A * or > inside a token is rejected.", "destination/wildcard-in-token"},
		{"A # inside a token is literal text.", "topic/wildcard-hash"},
		{"The wildcards >, ** and # are allowed only as the last token.", "destination/wildcard-not-last"},
		{"A SEND to a destination with a wildcard is rejected.", "destination/wildcard-send store/wildcard-send"},
		{"A wildcard subscribes to all matching queues, except dead-letter queues.", "several-queues/wildcard several-queues/dead-letters"},
		{"Commands, queries and connection-private destinations do not allow wildcards.", "rpc/wildcard-refused responder/wildcard destination/wildcard-local"},
	},
	"NATS subjects and bindings": {
		{"The subject prefixes are configurable.", "destination/other-subjects destination/other-subjects-all"},
		{"A topic that maps to a reserved subject is rejected with an error that names the setting.", "destination/reserved destination/reserved-only-first destination/reserved-unprefixed"},
		{"A wildcard subscription never receives messages on reserved subjects.", "topic/wildcard-all-topics topic/wildcard-first-token"},
		{"A subscription that starts with a wildcard uses a separate NATS connection.", "test/soak.TestLeadingWildcard"},
		{"Client input is validated before it is written to a NATS protocol line.", "destination/control-characters topic/group-bad router.TestExhaustive"},
		{"A destination can be bound to an existing subject, stream or durable consumer.", "binding/queue binding/queue-subject binding/topic binding/store binding/store-consumer binding/request"},
		{"A binding can apply to all destinations with a given prefix.", "binding/prefix binding/store-prefix"},
		{"The server never creates the stream or consumer that a binding names.", "binding/missing binding/unusable"},
		{"A topic listed in destinations.stored_topics is stored under its own subject, including messages from native clients.", "stored/topic stored/durable stored/native stored/live stored/transaction"},
		{"On other topics, x-start is rejected with an error that names the setting.", "stored/topic-not-stored"},
	},
	"the destination header of a MESSAGE": {
		{"The header has the primary prefix, even if the sender used an alias.", "topic/spelling-alias store/aliases queue/spelling rpc/aliases responder/command"},
		{"For a subscription without wildcards, the channel is spelled as in the SUBSCRIBE.", "topic/spelling-dots queue/spelling store/aliases"},
		{"For a wildcard subscription, the tokens are joined with slashes.", "topic/wildcard-destination store/wildcards native/wildcard"},
		{"For a STOMP 1.0 subscription without an id, the header repeats the subscribed destination exactly.", "subscribe/exact-destination-1.0 subscribe/exact-destination-1.0-non-topic store/exact-destination-1.0 rpc/1.0-without-id"},
	},
	"native NATS clients": {
		{"Native clients can publish and subscribe to topics with core NATS.", "native/topic-in native/topic-out native/topic-large native/topic-order"},
		{"Native clients can publish with JetStream to a queue that exists or is declared.", "native/queue-in native/queue-plain-publish lifecycle/declared-queue"},
		{"Native clients can consume from a queue by sharing its durable consumer.", "native/queue-out native/queue-shared requeue/to-native"},
		{"Native clients can write to and read from stored topics.", "native/store-in native/store-out"},
		{"Native clients can send and reply to requests.", "rpc/query rpc/command responder/native-request temp/native-request temp/native-responder"},
		{"A NATS micro service can reply to requests, and its errors reach the STOMP client.", "rpc/service-error test/interop.TestMicroServiceAnswers"},
		{"Different queues and durable subscriptions always get different stream and consumer names.", "queue/similar-names queue/long-name bridge/queue.TestQueueStreamNames bridge/storedtopic.TestDurableNamesAreScopedByOwner"},
	},
	"connecting": {
		{"The server picks the highest common version, regardless of the order in accept-version.", "connect/version-highest-falling connect/version-highest-mixed connect/version-highest-rising connect/version-one connect/version-newer-offered connect/version-near-misses"},
		{"Spaces in accept-version are ignored.", "connect/version-spaces"},
		{"A missing or empty accept-version means STOMP 1.0.", "connect/version-absent connect/version-empty connect/stomp-without-version"},
		{"If there is no common version, the ERROR lists the supported versions.", "connect/version-none-common"},
		{"Both CONNECT and STOMP open a session.", "connect/stomp-command client/stomp-py"},
		{"The host header is optional.", "connect/host-absent connect/host-any"},
		{"CONNECTED has the documented headers.", "connect/connected-headers heartbeat/offered limits/body"},
	},
	"header escaping and line endings": {
		{"Headers are escaped in both directions as each STOMP version specifies.", "escape/all-1.2 escape/all-1.1 escape/none-1.0 escape/cross-1.1-to-1.2 escape/cross-1.0-to-1.2"},
		{"An undefined escape sequence causes an ERROR.", "escape/undefined escape/undefined-in-name escape/undefined-elsewhere escape/trailing-backslash escape/cr-in-1.1"},
		{"A header that the receiver's version cannot represent is omitted.", "escape/cross-1.2-to-1.0 escape/cross-1.2-to-1.1 escape/cross-1.1-to-1.0 escape/no-injection"},
		{"A header line is split at its first colon.", "frame/raw-colons connect/raw-colons"},
		{"If a header is repeated, the first value is used.", "frame/repeated-header connect/version-repeated-header frame/content-length-repeated"},
		{"Header values are not trimmed, except for spaces after the colon in STOMP 1.0.", "frame/no-trimming frame/spaces frame/spaces-in-all"},
		{"Lines may end in CRLF, and line endings in a body are not changed.", "frame/crlf frame/crlf-mixed connect/crlf frame/lone-cr"},
		{"Any number of line endings may appear between frames.", "frame/eols-between frame/endless-eols connect/leading-eols connect/many-leading-eols"},
		{"A frame may arrive byte by byte, and hundreds of frames may arrive in one read.", "frame/byte-by-byte frame/cut-anywhere frame/many-in-one-write test/field.TestReplayAgainstTheServer"},
	},
	"message bodies": {
		{"Every MESSAGE and ERROR has a content-length header.", "frame/body-empty frame/body-to-nul error/shape"},
		{"A body may contain any bytes.", "frame/body-all-bytes frame/body-1mib frame/body-4mib"},
		{"A body that contains a NUL needs a content-length header.", "frame/body-with-nul"},
		{"A wrong, negative or too large content-length causes an ERROR.", "frame/content-length-too-small frame/content-length-counts-nul frame/content-length-negative frame/content-length-huge frame/content-length-no-number frame/content-length-above-limit"},
		{"The server does not allocate memory for a content-length before the body arrives.", "connector/frame.TestDeclaredLengthDoesNotAllocate test/soak.TestStatedLengths"},
		{"A frame type that has no body is read up to its NUL, regardless of content-length.", "frame/content-length-on-bodyless frame/body-on-bodyless connect/content-length-ignored"},
		{"The server ends every frame with a NUL and one LF. All scripts check this.", "frame/body-empty"},
	},
	"acknowledgements": {
		{"The message-id header is unique and equal to the ack header.", "ack/header-in-client-modes ack/same-ids-on-two-connections"},
		{"An ACK may use id or message-id, with or without a subscription header.", "ack/by-id ack/by-message-id ack/id-before-1.2"},
		{"A MESSAGE has an ack header exactly if the ack mode is client or client-individual.", "ack/header-in-client-modes ack/auto"},
		{"In client mode, ACK and NACK are cumulative.", "ack/client-cumulative ack/client-in-steps ack/client-covered-id nack/cumulative"},
		{"A cumulative ACK affects only its own subscription.", "ack/client-own-subscription"},
		{"In client-individual mode, ACK and NACK affect exactly one message.", "ack/individual nack/individual"},
		{"In auto mode, no ACK is needed.", "ack/auto ack/auto-is-default ack/auto-acked"},
		{"An unknown ack mode causes an ERROR.", "subscribe/bad-ack-mode"},
		{"An ACK after the ack timeout is accepted and counted.", "ack/late test/field.TestLateRepliesAndAcksAreCounted"},
		{"An ACK or NACK for an unknown or already acknowledged id causes an ERROR.", "ack/unknown-id ack/twice ack/foreign-id ack/topic-unknown-id nack/unknown-id nack/old-id store/ack-unknown transaction/ack-unknown-id"},
	},
	"receipts": {
		{"Every frame with a receipt header gets a RECEIPT.", "receipt/send receipt/subscribe receipt/unsubscribe receipt/ack receipt/nack receipt/transaction receipt/disconnect receipt/not-requested"},
		{"Receipts arrive in the order of their frames.", "receipt/order-kinds receipt/order-many receipt/before-error"},
		{"A RECEIPT is sent only after its frame has taken effect.", "receipt/send receipt/ack store/receipt receipt/without-subscriber"},
		{"The RECEIPT for a SUBSCRIBE arrives before the subscription's first MESSAGE.", "receipt/subscribe-first"},
		{"After the RECEIPT for a SUBSCRIBE, the subscription receives every newly published message.", "receipt/subscribe store/new"},
		{"The RECEIPT for a DISCONNECT is the last frame before the connection closes.", "receipt/disconnect rpc/then-disconnect"},
		{"Complete frames take effect even if the client then closes without DISCONNECT.", "frame/end-between-frames ack/then-disconnect frame/end-in-frame"},
	},
	"errors": {
		{"The server closes the connection after every ERROR.", "error/shape reports/fr-157-connect-again"},
		{"An ERROR has a message header, a body, a content-type and, if requested, a receipt-id.", "error/shape error/without-receipt error/receipt-escaped reports/q02-error-content-type"},
		{"The error text names the problem and the header or limit involved.", "error/send-without-destination limits/headers limits/header-line limits/id escape/undefined"},
		{"The error text reveals no internal details. All scripts check this.", "error/shape frame/hostile-command"},
		{"Exceeding the connection limit causes the error 'connection limit reached'.", "limits/connections"},
		{"By default, a SUBSCRIBE to a command or query causes an ERROR.", "rpc/subscribe-refused"},
		{"A subscriber that falls too far behind gets the error 'slow consumer'.", "limits/slow-consumer-close"},
		{"A SEND to a full queue causes the error 'queue full'.", "limits/queue-full"},
		{"After an ERROR, the server reads and discards further input, so that the client can read the ERROR.", "error/read-while-sending client/sends-after-rejection error/later-frames"},
		{"A failed request or a full prefetch window does not cause an ERROR.", "rpc/receipt rpc/no-responder subscribe/prefetch-count limits/unacked"},
		{"A duplicate subscription id causes an ERROR.", "subscribe/duplicate-id subscribe/duplicate-id-same-destination"},
		{"An UNSUBSCRIBE for an unknown subscription causes an ERROR.", "unsubscribe/unknown-id unsubscribe/twice unsubscribe/unknown-destination"},
		{"Beginning an open transaction or using an unknown transaction causes an ERROR.", "transaction/begin-twice transaction/unknown transaction/unknown-1.0 transaction/ended"},
		{"A second CONNECT causes an ERROR.", "connect/second-connect connect/second-stomp"},
		{"An unknown command causes an ERROR.", "error/receipt-of-unknown-command frame/unknown-command frame/server-command frame/command-case"},
		{"A missing required header causes an ERROR.", "error/send-without-destination subscribe/without-destination unsubscribe/without-id-or-destination ack/without-id nack/without-id transaction/without-header"},
		{"A header line without a colon or without a name causes an ERROR.", "frame/header-without-colon frame/header-without-name frame/nul-in-header"},
	},
	"heart-beats": {
		{"The interval is the larger of the two sides' values, or 0 if either is 0.", "heartbeat/server-beats heartbeat/server-beats-small heartbeat/dead-client-larger heartbeat/one-direction heartbeat/zero heartbeat/server-off"},
		{"A malformed heart-beat header is treated as 0,0.", "heartbeat/malformed"},
		{"CONNECTED mirrors the client's intervals, raised to at least limits.heartbeat.", "heartbeat/offered connect/connected-headers"},
		{"A client that is silent for twice the interval is disconnected.", "heartbeat/dead-client heartbeat/live-client reports/fr-039-late-beats"},
		{"A heart-beat timeout is logged.", "test/field.TestSilentClientIsLogged"},
		{"Any received byte counts as a heart-beat.", "heartbeat/any-byte-counts heartbeat/frames-count"},
		{"The server sends a line ending when it has been idle for half the interval.", "heartbeat/server-beats reports/fr-039-server-beats"},
		{"STOMP 1.0 has no heart-beats.", "heartbeat/none-in-1.0"},
		{"TCP keep-alive is enabled on every socket.", "test/field.TestKeepAlive"},
	},
	"headers set by the broker": {
		{"Headers that only the broker may set are removed from a SEND.", "headers/broker-owned-topic headers/broker-owned-queue headers/broker-owned-case store/headers rpc/forged-error rpc/headers-out"},
		{"The sender's timestamp is passed on. So is expires, unless the broker sets it.", "headers/timestamp expiry/none"},
		{"Headers that only the broker may set are also removed from messages of native clients.", "native/broker-owned native/broker-owned-packed test/field.TestNativeHeadersAreHarmless"},
	},
	"WebSocket (in addition to the scripts, which run over both transports)": {
		{"The server selects the highest STOMP subprotocol that the client offers.", "test/field.TestReportSubprotocols connector/stompws.TestSubprotocols"},
		{"Frames may be split over or combined in text and binary messages of any size.", "frame/body-4mib frame/byte-by-byte frame/many-in-one-write test/field.TestReportWebSocketMessages"},
		{"The server sends one frame per message, as text if the frame is valid UTF-8.", "test/field.TestReportWebSocketMessages connector/stompws.TestOneFramePerMessage"},
		{"The RECEIPT for a DISCONNECT arrives before the close frame.", "receipt/disconnect"},
		{"Compression is never negotiated.", "test/field.TestReportSubprotocols"},
		{"Only allowed origins can connect.", "connector/internal/listen.TestOrigins test/security.TestDefaultOrigins connector/internal/listen.TestRefusedOriginGets403 test/interop.TestOrigin"},
	},
	"topics": {
		{"Each node has one NATS subscription per subject.", "bridge/topic.TestFanoutSharesOneSubscription"},
		{"Each subscription receives each message once.", "topic/fan-out subscribe/two-on-one-topic topic/wildcard-overlap topic/to-itself"},
		{"The outbox of a subscriber is bounded; on overflow the server disconnects it or drops messages.", "limits/slow-consumer-close limits/slow-consumer-drop"},
		{"A slow subscriber does not delay other subscribers.", "test/soak.TestSlowTopicReader"},
		{"A SUBSCRIBE waits if the NATS subscription for its topic is still being created.", "bridge/topic.TestSecondSubscriberWaitsForPendingSubscription"},
		{"Subscribers with the same x-group share the messages.", "topic/group topic/group-with-native topic/group-bad disconnect/subscriptions-end"},
		{"A subscription with no-local does not receive the messages of its own connection.", "topic/no-local topic/no-local-false topic/no-local-origin"},
		{"On a topic, ACK and NACK only free space in the prefetch window.", "ack/topic-modes ack/topic-unacked"},
		{"Durable topic subscriptions work with the headers of ActiveMQ and RabbitMQ.", "topic-durable/activemq topic-durable/rabbitmq topic-durable/restart topic-durable/virtual"},
		{"If a topic cannot have a durable subscription, the ERROR explains what to do.", "topic-durable/refused topic-durable/foreign-stream"},
		{"Messages are delivered at most once, in order, and only to current subscribers.", "topic/no-earlier-messages topic/order"},
	},
	"selectors": {
		{"A selector uses the JMS syntax and is evaluated on the message's headers.", "router/selector.TestCases selector/topic selector/wildcard selector/store selector/hidden selector/native"},
		{"JMS header names refer to the corresponding STOMP headers.", "selector/jms-names"},
		{"Each distinct selector is evaluated once per message.", "selector/same-selector bridge/topic.TestSelectorIsEvaluatedOnce"},
		{"The selector is part of the definition of a durable subscription.", "selector/durable selector/durable-change bridge.TestDurableSelectorOnTwoNodes"},
		{"Selectors are rejected on temporary destinations and together with x-group.", "selector/refused"},
		{"A message that no selector matches stays in its queue.", "dispatch/selector dispatch/selector-backlog browse/selector"},
		{"An invalid selector causes an ERROR that gives the position of the mistake.", "selector/bad router/selector.TestSyntaxErrors"},
		{"Messages that do not match do not use the client's prefetch window.", "selector/ack-modes bridge.TestDurableSelectorSkipsWithoutUsingPrefetch"},
	},
	"stored topics": {
		{"Stored topics use the stream STORE, with the documented defaults.", "native/store-out bridge/storedtopic.TestStoreSettings"},
		{"The RECEIPT for a SEND follows JetStream's acknowledgement.", "store/receipt"},
		{"The x-start header accepts new, first, last and last-per-channel.", "store/new store/first store/last store/last-per-channel"},
		{"The x-start header accepts a sequence number, a time or an age.", "store/seq store/seq-ahead store/time store/age"},
		{"RabbitMQ's x-stream-offset header is supported.", "store/stream-offset"},
		{"A start sequence refers to x-seq; replay begins with the first message at or after it.", "store/seq"},
		{"An invalid start position is rejected with an error that quotes it.", "store/bad-start"},
		{"Delivery pauses while the client's outbox is full.", "store/full-queue-pauses"},
		{"Without a durable name, ACK and NACK only free space in the prefetch window.", "store/ack-moves-window store/ack-none-needed store/independent-positions"},
		{"Several different headers can name a durable subscription.", "durable/resume durable/name durable/activemq-name durable/activemq-misspelt durable/id-or-name-header durable/without-id"},
		{"A durable subscription belongs to the client-id, or else the login, or else the empty identity.", "durable/by-client-id durable/without-identity"},
		{"A durable subscription resumes where it stopped, on any node.", "durable/resume durable/restart bridge/storedtopic.TestDurableResumesOnAnotherNode"},
		{"An UNSUBSCRIBE with the durable name deletes the durable subscription.", "durable/delete durable/delete-by-name durable/delete-detached durable/delete-other durable/deleted-elsewhere durable/plain-unsubscribe"},
		{"Changing the destination or start position of a durable subscription is rejected.", "durable/filter-change durable/start-change durable/start"},
		{"Two clients that attach to one durable subscription share its messages.", "durable/shared"},
		{"Messages have x-seq and timestamp headers.", "store/first stored/topic"},
	},
	"queues": {
		{"The expires and expiration headers set a time to live, which is rounded up; expired messages are not delivered.", "expiry/expires expiry/expiration expiry/rounded-up expiry/none expiry/past expiry/bad expiry/very-late"},
		{"The x-delay header and its ActiveMQ equivalent delay a message, which is never early, even after a restart.", "delay/x-delay delay/amq delay/none delay/restart delay/kill delay/not-early-after-kill delay/many delay/bad"},
		{"The x-dedup-id header and its Artemis equivalent suppress duplicates per destination within a time window.", "dedup/suppressed dedup/artemis dedup/scope dedup/window dedup/consumed"},
		{"A SEND to a full queue causes an ERROR.", "limits/queue-full"},
		{"The persistent and priority headers are passed on unchanged.", "queue/persistent-and-priority"},
		{"A browser subscription shows the messages without consuming them.", "browse/all-messages browse/snapshot browse/empty browse/consumers-unaffected browse/odd-headers"},
		{"Queues can be deleted automatically, requested by the auto-delete header or by a name pattern.", "autodelete/unsubscribe autodelete/pattern"},
		{"The x-expires header and the setting queues.expires delete unused queues.", "autodelete/x-expires autodelete/existing autodelete/last-of-many autodelete/drop autodelete/restart autodelete/expires"},
		{"A queue that is in use is never deleted automatically.", "autodelete/last-of-many bridge/queue.TestDeletionSparesSubscribedQueues bridge/queue.TestDeletionSparesSubscribedQueuesExternal bridge/queue.TestQueuesExpire"},
		{"At the queue limit, an empty queue is deleted to make room, unless it is declared.", "autodelete/limit autodelete/declared bridge/queue.TestQueueLimit"},
		{"A stream that was deleted externally is recreated.", "bridge/queue.TestDeletedStreamIsRecreated bridge/queue.TestStreamMissingAtStartupIsReported"},
		{"RabbitMQ's durable and exclusive headers are accepted.", "foreign/rabbitmq"},
		{"Exclusive and prioritized consumption are requested by headers or by settings of the queue.", "settings/exclusive settings/exclusive-full settings/prioritized dispatch/exclusive dispatch/consumer-priority"},
		{"The activemq.maximumRedeliveries header is rejected.", "unsupported/maximum-redeliveries"},
		{"A MESSAGE from a queue has the documented headers.", "queue/out-headers expiry/expires"},
	},
	"request-reply": {
		{"A /reply destination is private to its connection and needs no ACKs.", "reply/subscribe reply/ack-modes reply/again reply/twice"},
		{"A request is a SEND whose reply-to names an active /reply subscription.", "rpc/query rpc/several-reply-destinations"},
		{"A reply has a correlation-id only if the request had one.", "rpc/correlation rpc/correlation-odd rpc/correlation-on-errors"},
		{"The timeout header is capped at rpc.timeout.", "rpc/timeout rpc/timeout-capped rpc/timeout-bad rpc/timeout-order"},
		{"A request gets exactly one MESSAGE as its reply.", "rpc/query rpc/bodies rpc/headers-back rpc/single-use"},
		{"A timeout, a missing responder, a service error or an overload is reported in place of the reply.", "rpc/timeout rpc/no-responder rpc/service-error rpc/overload rpc/overload-is-per-connection"},
		{"Each request gets exactly one response, also under load.", "test/soak.TestEachRequestIsAnsweredOnce bridge/rpc.TestRepliesRaceTheDeadline"},
		{"The x-executed header says whether the request was executed.", "rpc/command rpc/no-responder rpc/service-error rpc/overload rpc/timeout"},
		{"A missing reply-to, or one that is not an active subscription of the sender, causes an ERROR.", "rpc/reply-to-missing rpc/reply-to-foreign rpc/reply-to-inactive"},
		{"Reply inboxes cannot be guessed, accept one reply, and are then removed.", "rpc/inbox-unguessable rpc/single-use rpc/late bridge/rpc.TestInboxIsNotGuessed"},
		{"Late replies are counted.", "test/field.TestLateRepliesAndAcksAreCounted"},
		{"Pending requests do not delay other traffic.", "rpc/topics-not-delayed test/soak.TestRequestsInFlightDelayNoTopic"},
		{"A SUBSCRIBE to a command or query is rejected unless STOMP responders are enabled.", "rpc/subscribe-refused responder/off"},
		{"Responders share the requests as a NATS queue group.", "responder/queue-group bridge/rpc.TestRespondersShareAcrossNodes"},
		{"A responder receives the reply-to and x-deadline headers.", "responder/response responder/deadline responder/token-form"},
		{"A responder replies with a SEND to the reply-to address, which works only once.", "responder/second-response responder/foreign-token responder/altered-token responder/late-response"},
		{"If a responder disconnects, its pending requests fail immediately.", "responder/leaves-disconnect responder/leaves-drop responder/leaves-error responder/leaves-reset responder/leaves-unsubscribe responder/leaves-after-response"},
	},
	"temporary destinations": {
		{"A SEND with reply-to:/temp-queue/... creates an implicit subscription.", "temp/queue temp/topic temp/on-request"},
		{"A temporary destination is private to its connection.", "temp/private temp/send-to-own"},
		{"A temporary destination can also be subscribed to explicitly, as in ActiveMQ.", "temp/explicit temp/taken-over temp/subscribed-under-its-name"},
		{"The consumer sees an opaque reply address and replies with a SEND to it.", "temp/opaque temp/forged temp/several-responses"},
		{"The reply address works from any node.", "bridge/rpc.TestAddressReachesItsNode"},
		{"A native client's reply subject is shown only as an opaque address.", "temp/native-request native/reply-subject-hidden temp/native-reply-reserved temp/ack-subject-hidden"},
	},
	"application headers": {
		{"Headers keep their names, including content-type.", "headers/custom headers/case headers/no-default-content-type native/topic-in native/topic-out"},
		{"Headers that NATS cannot carry are packed into the Stomp-Headers header.", "native/odd-headers-out headers/odd-names headers/odd-values headers/line-ends headers/not-utf8"},
		{"Every header arrives unchanged on every pattern.", "test/field.TestHeadersSurviveEveryPath bridge/message.TestEveryHeaderSurvives"},
		{"A Stomp-Headers header sent by a client is treated as ordinary data.", "headers/stomp-headers-name native/malformed-packed native/hostile-packed"},
		{"Headers that only the broker may set are also removed after unpacking.", "native/broker-owned-packed"},
		{"NATS never interprets a header of a STOMP client.", "headers/nats-names headers/nats-names-queue headers/status dedup/native"},
		{"A message without headers has no NATS header block.", "native/topic-out"},
		{"Headers that NATS adds, which start with Nats-, are not shown to STOMP clients.", "native/broker-owned native/queue-transaction-clean browse/native"},
		{"The traceparent and tracestate headers are passed on.", "headers/trace-context"},
	},
}

// TestEveryRuleHasTests checks that each rule lists at least one test, and that the listed tests exist.
func TestEveryRuleHasTests(t *testing.T) {
	t.Parallel()
	for topic, rules := range rulesByTopic {
		for _, r := range rules {
			if len(strings.Fields(r.testNames)) == 0 {
				t.Errorf("%s: the rule %q has no test", topic, r.text)
			}
			for _, test := range strings.Fields(r.testNames) {
				if _, err := readTestComment(test); err != nil {
					t.Errorf("%s, %q: %v", topic, r.text, err)
				}
			}
		}
	}
}

// TestScriptsRunOverBothTransports checks that nearly all conformance scripts can run over WebSocket as well as TCP.
func TestScriptsRunOverBothTransports(t *testing.T) {
	t.Parallel()
	scriptCount, tcpOnlyCount := 0, 0
	scriptDirs, err := os.ReadDir("../conformance/testdata")
	if err != nil {
		t.Fatal(err)
	}
	for _, g := range scriptDirs {
		scripts, err := os.ReadDir(path.Join("../conformance/testdata", g.Name()))
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range scripts {
			text, err := os.ReadFile(path.Join("../conformance/testdata", g.Name(), s.Name()))
			if err != nil {
				t.Fatal(err)
			}
			scriptCount++
			if strings.Contains(string(text), "\ntcp only\n") {
				tcpOnlyCount++
			}
		}
	}
	if scriptCount-tcpOnlyCount < 600 || tcpOnlyCount > 10 {
		t.Errorf("got %d scripts, %d of them for TCP only, want at least 600 for both and at most 10", scriptCount, tcpOnlyCount)
	}
}
