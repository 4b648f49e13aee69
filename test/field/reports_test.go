package field_test

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"testing"
)

// bugReport is a problem seen with real STOMP software, with the tests that show how natstomp handles it. The ids are
// defined by the list in this file, and tests cite them in their comments:
//
//   - Q1, Q2 and so on are quirks of client libraries, observed in recordings of their traffic.
//   - FR-001, FR-003 and so on are field reports: bugs and requests that users filed for other brokers or clients. The
//     comment on each entry names its source, usually a GitHub issue as owner/repository#number.
type bugReport struct {
	id string
	// testNames is a space-separated list of conformance scripts ("group/name") and Go tests
	// ("bridge/internal/nodestore.TestName").
	testNames string
	// noTestReason explains why a report has no tests.
	noTestReason string
}

var bugReports = []bugReport{
	// Some clients put the message-id into the id header of an ACK, or send only message-id, even in STOMP 1.2.
	{id: "Q1", testNames: "ack/by-message-id client/perl-net-stomp client/php-extension client/stomp-php"},
	// The stompit client crashes on an ERROR whose content-type is exactly text/plain.
	{id: "Q2", testNames: "error/shape reports/q02-error-content-type"},
	// Many clients send CONNECT without a host header.
	{id: "Q3", testNames: "client/stomp-py connect/host-absent"},
	// Many clients do not escape colons in header values.
	{id: "Q4", testNames: "frame/raw-colons client/gozirra client/php-extension"},
	// Some clients write an unescaped line feed in a header value, which produces a line without a colon.
	{id: "Q5", testNames: "frame/header-without-colon client/raw-line-feed"},
	// Some clients do not escape backslashes, which produces undefined escape sequences.
	{id: "Q6", testNames: "client/backslash"},
	// The webstomp client offers the oldest WebSocket subprotocol first, so the server must pick the highest.
	{id: "Q7", testNames: "test/field.TestReportSubprotocols"},
	// Chromium closes the WebSocket unless the server selects exactly one of the offered subprotocols.
	{id: "Q8", testNames: "test/field.TestReportSubprotocols"},
	// Some clients write a frame in many small pieces.
	{id: "Q9", testNames: "frame/byte-by-byte client/ruby-stomp client/stompit"},
	// Many clients write several frames at once.
	{id: "Q10", testNames: "frame/many-in-one-write"},
	// The stompit client writes a line ending after every frame.
	{id: "Q11", testNames: "client/stompit"},
	// The stompjs client mixes text and binary WebSocket messages on one connection.
	{id: "Q12", testNames: "test/field.TestReportWebSocketMessages"},
	// The Ruby client sends content-length:0 and content-type on frames without a body.
	{id: "Q13", testNames: "connect/empty-body-headers client/ruby-stomp"},
	// The syslog-ng client uses the same receipt id for every SEND.
	{id: "Q14", testNames: "receipt/same-id client/syslog-ng"},
	// The gozirra client uses the same id for every subscription.
	{id: "Q15", testNames: "subscribe/duplicate-id client/gozirra"},
	// Many clients send DISCONNECT without a receipt header and close the socket immediately.
	{id: "Q16", testNames: "ack/then-disconnect frame/end-between-frames client/perl-net-stomp"},
	// Some clients reconnect immediately after an ERROR and repeat the rejected frame.
	{id: "Q17", testNames: "reports/q17-reconnect-loop test/field.TestReportReconnectLoop"},
	// Some clients keep sending frames after their CONNECT was rejected.
	{id: "Q18", testNames: "client/sends-after-rejection"},
	// Clients disconnect if the server's heart-beats are later than the negotiated interval.
	{id: "Q19", testNames: "reports/fr-039-server-beats"},
	// The go-stomp client cannot ack a MESSAGE that has no ack header.
	{id: "Q20", testNames: "ack/header-in-client-modes client/go-stomp"},
	// The stomper client sends DISCONNECT without the blank line before the NUL.
	{id: "Q21", testNames: "frame/no-blank-line"},
	// Some clients show only the body of an ERROR, and others only its message header.
	{id: "Q22", testNames: "error/shape reports/q02-error-content-type"},

	// The following reports are about frame parsing.

	// An ACK was ignored because the client had copied content-length from the MESSAGE (rabbitmq/rabbitmq-stomp#18).
	{id: "FR-001", testNames: "frame/content-length-on-bodyless reports/fr-001-copied-length"},
	// A body was cut at its first NUL although content-length was larger (pcan/node-stomp-protocol#5).
	{id: "FR-003", testNames: "frame/body-with-nul reports/fr-003-nul-in-body"},
	// Gzip bodies arrived truncated at a NUL (stomp-php/stomp-php#53).
	{id: "FR-005", testNames: "frame/body-all-bytes reports/fr-005-gzip-body"},
	// Line feeds between frames broke the connection (mozes/stompest#2).
	{id: "FR-006", testNames: "frame/eols-between reports/fr-006-line-feeds-behind"},
	// A broker chose the type of a message depending on whether the frame had a content-length header
	// (easternbloc/node-stomp-client#66).
	{id: "FR-008", testNames: "frame/body-to-nul reports/fr-008-no-length"},
	// Clients counted the final NUL in content-length (stomp/stomp-spec#83).
	{id: "FR-009", testNames: "frame/content-length-counts-nul frame/content-length-too-small reports/fr-009-length-with-nul"},
	// A body without content-length was rejected if it was split over two packets (netty/netty#4248).
	{id: "FR-011", testNames: "frame/cut-anywhere test/field.TestReplayAgainstTheServer"},
	// A body was cut at its first blank line (benjaminws/stomp-js#14).
	{id: "FR-013", testNames: "frame/body-to-nul reports/fr-013-blank-lines"},
	// A line feed in a body was mistaken for a heart-beat if it arrived alone (jasonrbriggs/stomp.py#94).
	{id: "FR-015", testNames: "reports/fr-015-lone-line-feed"},
	// A server mishandled CRLF line endings and escape sequences. Escape sequences must not be decoded in a CONNECT
	// frame (emqx/emqx#18504).
	{id: "FR-017", testNames: "connect/crlf connect/not-unescaped reports/fr-017-connect-as-it-is"},
	// ACKs failed because the server's message ids contained colons (eclipse-ee4j/openmq#1522).
	{id: "FR-018", testNames: "reports/fr-018-ids-with-colons"},
	// An unescaped colon in a header value closed the connection (rabbitmq/rabbitmq-stomp#3).
	{id: "FR-020", testNames: "frame/raw-colons reports/fr-020-raw-colon-in-selector"},
	// URLs in headers arrived corrupted at clients that do not decode escape sequences (openSUSE/libzypp#584).
	{id: "FR-021", testNames: "reports/fr-021-urls"},
	// A client dropped messages because a colon in the subscription id came back escaped (stomp-js/stomp-websocket#16).
	{id: "FR-022", testNames: "escape/subscription-id"},
	// A STOMP 1.2 client never escaped backslashes or colons (JSteunou/webstomp-client#80).
	{id: "FR-024", testNames: "escape/undefined client/backslash"},
	// A parser did not reset its byte count between frames, so eventually every frame exceeded the size limit
	// (vert-x3/vertx-stomp#19).
	{id: "FR-025", testNames: "reports/fr-025-limits-per-frame"},

	// The following reports are about version negotiation.

	// A valid login was rejected because of its host header (stomp-php/stomp-php#105).
	{id: "FR-030", testNames: "connect/host-any"},
	// A client blocked forever because the connection stayed open after a rejected CONNECT (DaveSenn/Stomp.Net#5).
	{id: "FR-032", testNames: "reports/fr-032-closed-after-refusal"},
	// A client started to send a host header after an upgrade, and brokers rejected it
	// (spring-projects/spring-framework#36907).
	{id: "FR-034", testNames: "connect/host-any connect/host-absent reports/fr-034-host-or-none"},
	// A broker ignored the STOMP command (spring-projects/spring-framework#22722).
	{id: "FR-035", testNames: "connect/stomp-command reports/fr-035-stomp-command"},
	// Users did not know that their client speaks STOMP 1.0 by default (stompgem/stomp#94).
	{id: "FR-037", testNames: "connect/version-absent reports/fr-037-no-version"},

	// The following reports are about heart-beats.

	// Browsers slow down the timers of hidden tabs, which delays heart-beats (stomp-js/stompjs#335).
	{id: "FR-038", testNames: "reports/fr-038-slow-timers"},
	// A server sent no heart-beats. It also disconnected clients whose heart-beats were slightly late
	// (emqx/emqx#12911).
	{id: "FR-039", testNames: "reports/fr-039-late-beats reports/fr-039-server-beats"},
	// A broker disconnected a client whose heart-beats came exactly at the interval (jjeffery/stomp#11).
	{id: "FR-041", testNames: "reports/fr-039-late-beats"},
	// Network latency made heart-beats arrive later than the negotiated interval, which caused disconnects
	// (mokshaproject/moksha#64).
	{id: "FR-043", testNames: "reports/fr-039-late-beats"},
	// A broker's heart-beat timer kept running after its connection had closed (apache/artemis#979).
	{id: "FR-044", testNames: "test/field.TestReportHeartbeatsEndWithTheirConnection"},
	// A client without heart-beats was disconnected after 60 s of inactivity (rucio/rucio#8653).
	{id: "FR-046", testNames: "heartbeat/not-asked"},
	// A broken network connection went unnoticed for a long time (stomp-js/stompjs#247).
	{id: "FR-049", testNames: "heartbeat/dead-client-returns reports/fr-049-half-open"},
	// A load balancer closed the idle connections of a client without heart-beats
	// (NaikSoftware/StompProtocolAndroid#18).
	{id: "FR-050", noTestReason: "natstomp sends no WebSocket pings; a client behind such a load balancer must enable heart-beats"},
	// A connection could close while heart-beats were being set up (rabbitmq/rabbitmq-server#15607).
	{id: "FR-054", testNames: "connect/abandoned test/field.TestReportHeartbeatsEndWithTheirConnection"},
	// A broker's heart-beat timers kept running after the connection had closed. The broker also did not count ordinary
	// frames as a sign that the client was alive (hozn/coilmq#36).
	{id: "FR-056", testNames: "heartbeat/frames-count test/field.TestReportHeartbeatsEndWithTheirConnection"},

	// The following reports are about acknowledgements.

	// One consumer received all messages because there was no prefetch limit (dejanb/stomp-php#9).
	{id: "FR-058", testNames: "subscribe/prefetch-count subscribe/prefetch-size reports/fr-058-fair-share reports/fr-058-default-is-finite"},
	// ACKs were lost if an UNSUBSCRIBE followed immediately (gmallard/stompngo#25).
	{id: "FR-060", testNames: "ack/then-unsubscribe reports/fr-060-ack-then-unsubscribe"},
	// An UNSUBSCRIBE with the wrong id silently left the subscription active (JSteunou/webstomp-client#79).
	{id: "FR-063", testNames: "unsubscribe/unknown-id reports/fr-063-wrong-unsubscribe"},
	// A quick UNSUBSCRIBE and SUBSCRIBE caused duplicate messages (spring-projects/spring-framework#23104).
	{id: "FR-064", testNames: "subscribe/id-again reports/fr-064-subscribe-again"},
	// A client was disconnected without a reason whenever it sent an ACK (kuraydev/StompClientLib#21).
	{id: "FR-066", testNames: "ack/by-message-id reports/fr-066-either-ack test/field.TestReportCloseReason"},

	// The following reports are about redelivery.

	// NACK behaved like ACK (jasonrbriggs/stomp.py#315).
	{id: "FR-067", testNames: "nack/redelivers nack/individual"},
	// Redelivery settings in SUBSCRIBE headers were silently ignored (stomp-js/stompjs#635).
	{id: "FR-068", testNames: "unsupported/maximum-redeliveries"},
	// Users asked for a header that marks redelivered messages (rabbitmq/rabbitmq-stomp#21).
	{id: "FR-069", testNames: "nack/redelivers"},
	// Users asked for a header with the number of deliveries (rabbitmq/rabbitmq-server#2569).
	{id: "FR-070", testNames: "nack/redelivers"},
	// Messages were lost when a client closed without UNSUBSCRIBE (hornetq/hornetq#1148).
	{id: "FR-071", testNames: "requeue/drop reports/fr-071-closed-without-unsubscribe"},
	// Redeliveries came late under heavy load (nats-io/nats-server#2898).
	{id: "FR-074", testNames: "ack/late"},
	// A message was dropped because it reused the id of an already acked message (nats-io/nats-server#2921).
	{id: "FR-075", testNames: "queue/same-message-id reports/fr-075-same-id-consumed"},
	// A work queue delivered duplicates after a restart (nats-io/nats-server#3758).
	{id: "FR-076", testNames: "lifecycle/kill"},
	// The number of pending messages never fell to zero after a consumer died (nats-io/nats-server#6093).
	{id: "FR-077", testNames: "reports/fr-071-closed-without-unsubscribe test/field.TestReportPendingFallsToZero"},

	// The following reports are about destinations.

	// A SUBSCRIBE with an empty destination got no ERROR (apache/activemq#334).
	{id: "FR-081", testNames: "subscribe/empty-destination"},
	// Publishing failed because no stream existed for the subject (nats-io/nats.java#708).
	{id: "FR-082", testNames: "queue/stored-first reports/fr-082-queue-created-by-send"},
	// Names with spaces were rejected without an explanation (nats-io/nats-server#4836).
	{id: "FR-083", testNames: "destination/spaces"},
	// Dots in names collided with the NATS token separator (nats-io/nats-server#4243).
	{id: "FR-084", testNames: "topic/spelling-dots reports/fr-084-dot-and-slash"},
	// Programs that forward messages between brokers published to destination names that contain wildcard characters
	// (vogler75/monster-mq#144).
	{id: "FR-086", testNames: "destination/wildcard-send reports/fr-086-names-with-wildcards"},
	// A broker rejected destinations with more than two segments (spring-guides/gs-messaging-stomp-websocket#35).
	{id: "FR-089", testNames: "topic/deep-channel reports/fr-089-three-segments"},
	// A user could neither see nor subscribe to the replies on a /temp-queue (stomp-js/ng2-stompjs#85).
	{id: "FR-090", testNames: "temp/queue temp/subscribed-under-its-name"},
	// Users wanted to choose the name of the reply queue (rabbitmq/rabbitmq-stomp#135).
	{id: "FR-091", testNames: "reply/subscribe reports/fr-091-named-replies"},
	// When two processes used the same durable subscription name, the second one failed and retried forever
	// (stompgem/stomp#101).
	{id: "FR-094", testNames: "durable/shared reports/fr-094-durable-twice"},
	// A durable subscription could not be deleted (apache/artemis#653).
	{id: "FR-096", testNames: "durable/plain-unsubscribe durable/delete reports/fr-096-delete-durable"},
	// A selector matched either no message or all messages (gdaws/stompit#94).
	{id: "FR-097", testNames: "selector/refused reports/fr-097-selector"},
	// The priority header had no effect (gdaws/stompit#118).
	{id: "FR-099", testNames: "queue/persistent-and-priority"},
	// Users of a public data feed identify their durable subscriptions with the headers client-id and
	// activemq.subscriptionName (wiki.openraildata.com).
	{id: "FR-101", testNames: "durable/by-client-id durable/activemq-name reports/fr-101-feed-user"},

	// The following reports are about authentication and authorization.

	// The connection stayed open after an ERROR, so the client never retried (spring-projects/spring-framework#23039).
	{id: "FR-103", testNames: "reports/fr-103-refused-login test/security.TestReportExpiredTokenInALoop"},
	// One denied subscription closed all other subscriptions of the connection (stomp-js/stompjs#435).
	{id: "FR-104", testNames: "test/security.TestReportDeniedSubscription"},
	// A token could not be renewed on an open connection (stomp-js/stompjs#560).
	{id: "FR-106", testNames: "test/security.TestExpiry test/security.TestRefresh"},
	// A browser that kept reconnecting with an expired token flooded the log (Talent-Catalog/talentcatalog#3128).
	{id: "FR-107", testNames: "test/security.TestLoginThrottle test/security.TestReportExpiredTokenInALoop"},
	// It was unclear which token algorithms are rejected by default (golang-jwt/jwt#392).
	{id: "FR-108", testNames: "connector/auth.TestAllRefusalsHaveSameText"},
	// An aud claim in list form bypassed the audience check (CVE-2020-26160) (shellhub-io/shellhub#1157).
	{id: "FR-109", testNames: "connector/auth.TestAudienceList"},
	// After the token issuer changed its signing key, users were rejected until the server fetched the key set again
	// (openfga/openfga#3099).
	{id: "FR-111", testNames: "connector/auth.TestKeyRotation test/security.TestUnknownKeyID"},
	// A policy reload blocked all permission checks for 3 s (apache/casbin#1109).
	{id: "FR-114", testNames: "authz.TestDecisionsDoNotWaitForLoad"},
	// An authorization rule for one path also matched longer paths with the same prefix (apache/casbin#199).
	{id: "FR-117", testNames: "authz.TestChannelMatching"},
	// A wildcard in the middle of a rule matched the whole rest of the path (argoproj/argo-cd#3966).
	{id: "FR-119", testNames: "authz.TestChannelMatching"},
	// Users asked how to reload a policy on many instances (apache/casbin#40).
	{id: "FR-121", testNames: "authz.TestFileChanges test/external.TestPolicyPush"},
	// The operator of a public data feed asks clients to open few connections and not to retry failed logins
	// (wiki.openraildata.com).
	{id: "FR-122", testNames: "limits/subscriptions-default connector/auth.TestLoginRetryLoopIsThrottled test/security.TestLoginThrottle test/security.TestReportConnectionsPerUser"},

	// The following reports are about TLS.

	// Users wanted the client certificate to provide the identity (apache/artemis#622).
	{id: "FR-123", testNames: "connector/auth.TestCertificateIdentity test/security.TestClientCertificate"},
	// Users asked for mutual TLS (stomp/stomp-spec#40).
	{id: "FR-124", testNames: "connector/internal/listen.TestClientCertificates test/interop.TestReportCertificatesOfClients cmd/natstomp.TestSecurityGuide"},

	// The following reports are about WebSocket.

	// Chrome rejected the WebSocket because the server selected no subprotocol (rabbitmq/rabbitmq-web-stomp#53).
	{id: "FR-125", testNames: "test/field.TestReportSubprotocols"},
	// The handshake failed on a subprotocol that the server did not know (hornetq/hornetq#661).
	{id: "FR-126", testNames: "test/field.TestReportSubprotocols"},
	// A React Native app offered invalid subprotocols and could not connect (stomp-js/stompjs#633).
	{id: "FR-129", testNames: "test/field.TestReportSubprotocols"},
	// React Native drops the NUL at the end of text messages, so the server waited forever (stomp-js/stompjs#55).
	{id: "FR-130", testNames: "reports/fr-130-no-nul test/field.TestReportWebSocketMessages"},
	// A client could not read a frame that was split over several WebSocket messages (jmesnil/stomp-websocket#55).
	{id: "FR-131", testNames: "test/field.TestReportWebSocketMessages"},

	// The following reports are about limits.

	// A server buffered input without limit until a NUL arrived, even before login (traffic-hunter/titan#128).
	{id: "FR-134", testNames: "connect/endless-command connect/endless-header reports/fr-134-no-nul test/soak.TestStatedLengths"},
	// A body of 136 KB was rejected because the default limit was 64 KiB (TencentBlueKing/bk-repo#2829).
	{id: "FR-135", testNames: "frame/content-length-above-limit limits/body reports/fr-135-large-body"},
	// A large OAuth token exceeded the frame limit of the handshake (rabbitmq/rabbitmq-server#13535).
	{id: "FR-137", testNames: "connect/passcode-long connect/passcode-too-long limits/passcode test/security.TestReportLargeToken"},
	// Users asked for limits on frame size, header count and header length (rabbitmq/rabbitmq-server#2567).
	{id: "FR-138", testNames: "limits/headers limits/headers-default limits/header-line limits/header-line-default reports/fr-138-many-headers"},
	// The frame size limit also has to apply before login (rabbitmq/rabbitmq-server#17116).
	{id: "FR-139", testNames: "connect/frame-too-long limits/frame-before-connect reports/fr-139-before-connect"},

	// The following reports are about slow consumers.

	// A dead consumer whose socket was still open kept receiving half of a queue's messages
	// (node-red/node-red-nodes#143).
	{id: "FR-141", testNames: "heartbeat/dead-client-returns reports/fr-141-dead-consumer test/field.TestKeepAlive"},
	// A consumer stalled when its unacked messages reached the limit (nats-io/nats-server#4112).
	{id: "FR-142", testNames: "limits/unacked subscribe/prefetch-refill reports/fr-142-at-the-cap test/field.TestReportConsumerAtPrefetchLimit"},
	// Delivery to a slow consumer stopped without an error (nats-io/nats-server#2488).
	{id: "FR-143", testNames: "test/field.TestReportSlowSubscriber test/soak.TestSlowTopicReader test/soak.TestSlowQueueReader test/soak.TestReplay"},
	// Users asked for a bounded backlog and counters per slow consumer (traffic-hunter/titan#129).
	{id: "FR-145", testNames: "limits/slow-consumer-close limits/slow-consumer-drop test/field.TestReportSlowSubscriber test/soak.TestSlowTopicReader"},
	// Clients blocked in send because the broker had stopped reading (DIRACGrid/DIRAC#7851).
	{id: "FR-149", testNames: "test/external.TestPublishTimeout test/external.TestSessionOverAnOutage"},

	// The following reports are about memory use.

	// Unthrottled publishers filled gigabytes of buffers within a minute (rabbitmq/rabbitmq-web-stomp#58).
	{id: "FR-153", testNames: "test/soak.TestMemoryLimit"},
	// Dead connections held memory for months without TCP keep-alive (rabbitmq/rabbitmq-stomp#124).
	{id: "FR-154", testNames: "test/field.TestKeepAlive connector.TestKeepAliveOnWrappedSocket"},
	// Memory leaked as thousands of clients connected and disconnected (spring-projects/spring-boot#5810).
	{id: "FR-155", testNames: "test/soak.TestChurn test/soak.TestChurnGoroutines test/soak.TestClientRoundsDoNotLeak"},

	// The following reports are about reconnecting.

	// A client waited two minutes for the server to close after DISCONNECT (node-red/node-red-nodes#112).
	{id: "FR-156", testNames: "disconnect/without-receipt reports/fr-156-close-at-once"},
	// A client sent CONNECT again on an open connection and looped (kookster/activemessaging#36).
	{id: "FR-157", testNames: "connect/second-connect connect/second-stomp reports/fr-157-connect-again"},
}

// TestEveryReportHasTests checks the list of bug reports in this file. Each test that is listed for a report must
// exist, and its comment must mention the report's id. Every conformance script in the group "reports" must appear in
// the list.
func TestEveryReportHasTests(t *testing.T) {
	t.Parallel()
	seen := map[string]bool{}
	for _, r := range bugReports {
		if seen[r.id] {
			t.Errorf("%s is in the list twice", r.id)
		}
		seen[r.id] = true
		if (r.testNames == "") == (r.noTestReason == "") {
			t.Errorf("%s: want tests, or else a reason", r.id)
		}
		for _, test := range strings.Fields(r.testNames) {
			text, err := readTestComment(test)
			if err == nil && !mentionsID(text, r.id) {
				err = fmt.Errorf("%s does not mention the id in its comment", test)
			}
			if err != nil {
				t.Errorf("%s: %v", r.id, err)
			}
		}
	}
	scripts, err := os.ReadDir("../conformance/testdata/reports")
	if err != nil {
		t.Fatal(err)
	}
	for _, s := range scripts {
		name := "reports/" + strings.TrimSuffix(s.Name(), ".txt")
		if !slices.ContainsFunc(bugReports, func(r bugReport) bool { return slices.Contains(strings.Fields(r.testNames), name) }) {
			t.Errorf("%s is not listed for any report", name)
		}
	}
}

// readTestComment returns the leading comment of a conformance script ("group/name") or of a Go test
// ("bridge/internal/nodestore.TestName"). It returns an error if the test does not exist.
func readTestComment(testName string) (string, error) {
	if dir, funcName, ok := strings.Cut(testName, ".Test"); ok {
		return readGoTestComment(dir, "Test"+funcName)
	}
	text, err := os.ReadFile(path.Join("../conformance/testdata", testName+".txt"))
	if err != nil {
		return "", err
	}
	comment, _, _ := strings.Cut(string(text), "\nversions:")
	return comment, nil
}

func readGoTestComment(dir, funcName string) (string, error) {
	files, err := os.ReadDir(path.Join("../..", dir))
	if err != nil {
		return "", err
	}
	for _, f := range files {
		if !strings.HasSuffix(f.Name(), "_test.go") {
			continue
		}
		text, err := os.ReadFile(path.Join("../..", dir, f.Name()))
		if err != nil {
			return "", err
		}
		textBeforeFunc, _, ok := strings.Cut(string(text), "\nfunc "+funcName+"(")
		if !ok {
			continue
		}
		return textBeforeFunc[strings.LastIndex(textBeforeFunc, "\n\n")+1:], nil
	}
	return "", fmt.Errorf("no test %s in %s", funcName, dir)
}

// mentionsID reports whether text contains id without a digit after it, so that Q1 does not match Q17.
func mentionsID(text, id string) bool {
	for rest := text; ; {
		_, after, ok := strings.Cut(rest, id)
		if !ok {
			return false
		}
		if after == "" || after[0] < '0' || after[0] > '9' {
			return true
		}
		rest = after
	}
}
