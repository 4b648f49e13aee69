package session

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/connector/internal/metrics"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// This file responds to requests for the statistics of queues, in the format of ActiveMQ's statistics plugin.

// statisticsQueue starts the name of the queue to which a request is sent. The queues in question follow.
const statisticsQueue = "ActiveMQ.Statistics.Destination"

// parseStatisticsRequest returns the comma-separated queue names that the SEND f asks about. As on ActiveMQ, a SEND
// without reply-to is an ordinary message, so a reply is never a request, even if it goes to the same queue.
func (c *Conn) parseStatisticsRequest(f *frame.Frame, destination []byte) (names []byte, isRequest bool) {
	prefix, names, isRequest := bytes.Cut(destination, []byte(statisticsQueue))
	if !isRequest || headers.ReplyTo(f) == nil {
		return nil, false
	}
	route, err := c.identity.router.Parse(string(prefix)+statisticsQueue, router.Send)
	isRequest = err == nil && route.Pattern == router.Queues && router.LocalName(route.Channel) == statisticsQueue
	return bytes.TrimPrefix(names, []byte(".")), isRequest
}

// sendStatistics handles a request. Each reply is sent like a SEND of the client, with all its checks.
func (c *Conn) sendStatistics(f *frame.Frame, names []byte) error {
	replyTo := headers.ReplyTo(f)
	replyRoute, err := c.parseDestination(replyTo.Value, router.Send)
	if err != nil {
		return err
	}
	if err := c.authorizeWrite(&replyRoute, replyTo.Value); err != nil {
		return err
	}
	if err := c.rewriteReplyTo(f); err != nil {
		return err
	}
	if err := c.waitForBacklog(); err != nil {
		return err
	}
	queues, err := c.readStatistics(names)
	if err != nil {
		return err
	}
	encode, transformation := encodeStatisticsXML, "jms-map-xml"
	if c.wantsJSON(&replyRoute) {
		encode, transformation = encodeStatisticsJSON, "jms-map-json"
	}
	replyHeaders := []frame.Header{
		{Name: []byte("destination"), Value: replyTo.Value},
		{Name: []byte("type"), Value: []byte(headers.StatisticsReplyType)},
		{Name: []byte("transformation"), Value: []byte(transformation)},
	}
	if id, ok := f.Lookup("correlation-id"); ok {
		replyHeaders = append(replyHeaders, frame.Header{Name: []byte("correlation-id"), Value: id})
	}
	bodies, size := make([][]byte, len(queues)), 0
	for i := range queues {
		bodies[i] = encode(statisticsEntries(&queues[i]))
		if size += message.Size(replyHeaders, bodies[i]); size > int(c.env.Limits.PendingBytes) {
			return clienterr.Newf("the replies to the statistics request exceed limits.pending_bytes; ask for fewer queues")
		}
	}
	for _, body := range bodies {
		reply := &frame.Frame{Command: frame.Send, Headers: slices.Clone(replyHeaders), Body: body}
		c.stamp(reply)
		if err := c.sendToOneDestination(reply); err != nil && !errors.Is(err, ErrHandled) {
			return err
		}
	}
	c.sendReceipt(c.receiptIDOf(f))
	return nil
}

// readStatistics returns the existing queues that match one of the names. A wildcard skips the queues that the client
// may not read. Any other name needs the permission even if there is no such queue.
func (c *Conn) readStatistics(nameList []byte) (matches []metrics.Queue, _ error) {
	names, err := headers.SplitDestinations(frame.Send, nameList, c.env.Limits.Destination)
	if err != nil {
		return nil, err
	}
	patterns := make([]router.Route, len(names))
	for i, name := range names {
		destination := "/queue/" + string(name)
		if patterns[i], err = c.identity.router.Parse(destination, router.Match); err != nil {
			return nil, err
		}
		if patterns[i].Wildcard {
			continue
		}
		if err := c.authorizeRead(&patterns[i], []byte(destination)); err != nil {
			return nil, err
		}
		if c.env.Backend.ResolveQueue(patterns[i]).IsSessionQueue {
			return nil, clienterr.Newf("%s is a session queue, which has no statistics; use the admin API", clienterr.Sanitize(destination))
		}
	}
	// The figures must include the client's earlier SENDs.
	slot := c.reserveReceipt("", 0, nil)
	c.waitForEarlierFrames()
	c.completeReceipt(slot, nil)
	ctx := c.hookContext()
	queues, err := c.env.ReadQueueStatistics(ctx, slices.ContainsFunc(patterns, router.Route.MayMatchVirtualQueue))
	if ctx.Err() != nil {
		return nil, errAlreadyFailed
	}
	for _, q := range queues {
		i := slices.IndexFunc(patterns, func(p router.Route) bool { return router.CoversWithParent(p.Channel, q.Name) })
		target := exchange.Target{Route: router.Route{Pattern: router.Queues, Channel: q.Name}}
		if i >= 0 && (!patterns[i].Wildcard || c.isPermitted(authz.Read, target)) {
			matches = append(matches, q)
		}
	}
	return matches, err
}

// wantsJSON reports whether the client has a subscription to replyRoute whose transformation header asks for JSON.
func (c *Conn) wantsJSON(replyRoute *router.Route) bool {
	for s := range c.subs.all() {
		if s.wantsJSON && s.route.Pattern == replyRoute.Pattern && router.Covers(s.route.Channel, replyRoute.Channel) {
			return true
		}
	}
	return false
}

// statisticsEntry is one figure of a reply. javaType is "string", "int" or "long".
type statisticsEntry struct {
	key, javaType string
	value         any
}

// statisticsEntries returns the figures of a queue, in ActiveMQ's order.
func statisticsEntries(q *metrics.Queue) []statisticsEntry {
	var stored, removed, percentFull uint64
	for _, counts := range q.Counts {
		stored, removed = stored+counts.Stored, removed+counts.Removed
	}
	if q.MaxBytes > 0 {
		percentFull = 100 * q.Bytes / q.MaxBytes
	}
	return []statisticsEntry{
		{"dequeueCount", "long", removed},
		{"memoryUsage", "long", q.Bytes},
		{"consumerCount", "long", q.ConsumerCount},
		{"memoryPercentUsage", "int", percentFull},
		{"inflightCount", "long", q.Unacked},
		{"size", "long", q.Messages},
		{"destinationName", "string", "queue://" + router.RestoreEmptyTokens(router.LocalName(q.Name))},
		{"memoryLimit", "long", q.MaxBytes},
		{"enqueueCount", "long", stored},
	}
}

func encodeStatisticsXML(entries []statisticsEntry) []byte {
	body := []byte("<map>\n")
	for _, e := range entries {
		body = fmt.Appendf(body, "  <entry>\n    <string>%s</string>\n    <%s>%s</%[2]s>\n  </entry>\n",
			e.key, e.javaType, html.EscapeString(fmt.Sprint(e.value)))
	}
	return append(body, "</map>"...)
}

// encodeStatisticsJSON writes the JSON form of the XML, in which two elements with the same name become an array.
func encodeStatisticsJSON(entries []statisticsEntry) []byte {
	objects := make([]string, len(entries))
	for i, e := range entries {
		value, _ := json.Marshal(e.value) // Strings and integers cannot fail.
		if e.javaType == "string" {
			objects[i] = fmt.Sprintf(`{"string":[%q,%s]}`, e.key, bytes.ReplaceAll(value, []byte("/"), []byte(`\/`)))
		} else {
			objects[i] = fmt.Sprintf(`{"string":%q,%q:%s}`, e.key, e.javaType, value)
		}
	}
	return []byte(`{"map":{"entry":[` + strings.Join(objects, ",") + "]}}")
}
