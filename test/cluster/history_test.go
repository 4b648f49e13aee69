package cluster_test

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// sameInstant is how close together two COMMITs must end to count as simultaneous. On a single node, both may then
// consume the same message.
const sameInstant = time.Second

// conflictErrors matches the ERRORs for a client that competes with an earlier one for a session queue or a message.
var conflictErrors = regexp.MustCompile(`has another subscriber|delivered to another consumer`)

// history is what the clients of a load have observed. It is safe for concurrent use.
type history struct {
	// isFinishing tells the consumers to respond to every message at once.
	isFinishing  atomic.Bool
	isSingleNode bool
	// rushCount is the number of messages that some producers still send at full speed, so that a fault finds messages
	// at every stage.
	rushCount atomic.Int64

	mu          sync.Mutex
	flows       []*flow
	messages    map[string]*message // by ID
	receipts    map[*flow][]time.Time
	commits     map[string]*commit // the transactions of forwarders, by name
	unexpected  []string           // misdirected messages, and receipts that are out of order
	disconnects []disconnect
	// These have the time at which the newest receipted and the newest delivered message of each flow were sent.
	newestReceipted, newestDelivered map[*flow]time.Time
	// wildcardCounts has the number of messages that each subscriber of /topic/> has received.
	wildcardCounts map[router.Host]int
}

// message is one SEND, or all SENDs of one transaction.
type message struct {
	flow                *flow
	sentAt, receiptedAt time.Time
	delay               time.Duration
	sendCount           int
	deliveries          []*delivery
	// unsyncedCount is the number of the first deliveries that a power cut may have undone. See recordPowerCut.
	unsyncedCount int
}

type delivery struct {
	output          *output
	id, part, group string
	sequence        int    // differs between two stored copies of a message
	commit          string // the transaction that forwarded the message
	client          *client
	isRedelivered   bool
	receivedAt      time.Time
	respondedAt     time.Time // when the consumer sent its ACK, NACK or COMMIT
}

func (d *delivery) String() string {
	return fmt.Sprintf("{%s node-%d x-seq:%d redelivered:%t response %s %s}",
		clock(d.receivedAt), d.client.node+1, d.sequence, d.isRedelivered, clock(d.respondedAt), d.commit)
}

// commit is the transaction of a forwarder. It ends with its RECEIPT or with its connection.
type commit struct {
	endedAt    time.Time
	hasReceipt bool
}

type disconnect struct {
	at        time.Time
	node      int
	errorText string
}

// purge is an attempt to purge a queue.
type purge struct {
	startedAt, endedAt time.Time
	hasSucceeded       bool
}

// clock formats a time so that it can be found in the logs of the nodes.
func clock(t time.Time) string {
	if t.IsZero() {
		return "never"
	}
	return t.UTC().Format("15:04:05.000")
}

func newHistory() *history {
	return &history{
		messages: map[string]*message{}, receipts: map[*flow][]time.Time{}, commits: map[string]*commit{},
		wildcardCounts: map[router.Host]int{}, newestReceipted: map[*flow]time.Time{}, newestDelivered: map[*flow]time.Time{},
	}
}

func (h *history) update(change func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	change()
}

func (h *history) recordFlow(f *flow) { h.update(func() { h.flows = append(h.flows, f) }) }

func (h *history) recordOutput(f *flow, o *output) {
	h.update(func() { f.outputs = append(f.outputs, o) })
}

func (h *history) recordCreation(o *output) { h.update(func() { o.createdAt = time.Now() }) }

func (h *history) recordPurge(o *output, p purge) {
	h.update(func() { o.purges = append(o.purges, p) })
}

func (h *history) recordResponse(d *delivery) { h.update(func() { d.respondedAt = time.Now() }) }

func (h *history) recordCommitEnd(c *commit, hasReceipt bool) {
	h.update(func() { *c = commit{time.Now(), hasReceipt} })
}

func (h *history) recordCommit() (name string, c *commit) {
	h.update(func() {
		name, c = "commit-"+strconv.Itoa(len(h.commits)), &commit{}
		h.commits[name] = c
	})
	return name, c
}

func (h *history) recordSend(f *flow, number int) {
	h.update(func() {
		id := f.messageID(number)
		if h.messages[id] == nil {
			h.messages[id] = &message{flow: f, sentAt: time.Now(), delay: f.delay(number)}
		}
		h.messages[id].sendCount++
	})
}

func (h *history) recordReceipt(id string) {
	h.update(func() {
		m := h.messages[id]
		m.receiptedAt, h.newestReceipted[m.flow] = time.Now(), m.sentAt
		h.receipts[m.flow] = append(h.receipts[m.flow], m.receiptedAt)
	})
}

// recordPowerCut records that a single node has lost what it had not synced. It delivers a message before the sync, so
// only a RECEIPT shows that a message must survive: its own, a later one of its producer, or that of its forwarder.
func (h *history) recordPowerCut() {
	h.update(func() {
		for _, m := range h.messages {
			isForwarded := slices.ContainsFunc(m.deliveries, func(d *delivery) bool { return d.commit != "" && h.commits[d.commit].hasReceipt })
			if m.sentAt.After(h.newestReceipted[m.flow]) && !isForwarded {
				m.unsyncedCount = len(m.deliveries)
			}
		}
	})
}

func (h *history) recordUnexpected(receiver string, f stompclient.Frame) {
	h.update(func() { h.unexpected = append(h.unexpected, receiver+": "+f.String()) })
}

func (h *history) recordDelivery(o *output, c *client, f stompclient.Frame) *delivery {
	id, part := messageID(f.Body)
	sequence, err := strconv.Atoi(f.Get("x-seq"))
	d := &delivery{
		output: o, id: id, part: part, group: f.Get("JMSXGroupID"), sequence: sequence, commit: f.Get("commit"), client: c,
		isRedelivered: f.Get("redelivered") == "true", receivedAt: time.Now(),
	}
	h.update(func() {
		if m := h.messages[id]; m != nil && err == nil && string(f.Body) == m.flow.body(id, part) {
			m.deliveries = append(m.deliveries, d)
			if m.sentAt.After(h.newestDelivered[m.flow]) {
				h.newestDelivered[m.flow] = m.sentAt
			}
		} else {
			h.unexpected = append(h.unexpected, o.String()+": "+f.String())
		}
	})
	return d
}

func (h *history) recordWildcardDelivery(host router.Host, f stompclient.Frame) {
	id, _ := messageID(f.Body)
	h.update(func() {
		h.wildcardCounts[host]++
		if m := h.messages[id]; m == nil || m.flow.host != host || !strings.HasPrefix(m.flow.destinations[0], "/topic/") {
			h.unexpected = append(h.unexpected, "/topic/"+host.Channel(">")+": "+f.String())
		} else if len(m.flow.outputs) == 0 {
			h.newestDelivered[m.flow] = m.sentAt
		}
	})
}

// recordDisconnect records that a node has ended a connection. errorText is empty if it sent no ERROR.
func (h *history) recordDisconnect(node int, errorText string) {
	if !conflictErrors.MatchString(errorText) {
		h.update(func() { h.disconnects = append(h.disconnects, disconnect{time.Now(), node, errorText}) })
	}
}

// checkDisconnects returns an error if a node has ended a connection after the given time.
func (h *history) checkDisconnects(since time.Time, onlyWithError bool) (err error) {
	h.update(func() {
		for _, d := range h.disconnects {
			if d.at.After(since) && (d.errorText != "" || !onlyWithError) {
				err = errors.Join(err, fmt.Errorf("%s node-%d disconnected a client: %q", clock(d.at), d.node+1, d.errorText))
			}
		}
	})
	return err
}

// checkProgress returns an error unless each flow has a time after since in newest, which is a field of h.
func (h *history) checkProgress(what string, newest map[*flow]time.Time, since time.Time, flows ...*flow) (err error) {
	h.update(func() {
		for _, f := range flows {
			if !newest[f].After(since) {
				err = errors.Join(err, fmt.Errorf("the flow %s gets no %s", f, what))
			}
		}
	})
	return err
}

// longestPause returns the longest time between two receipts of one of the flows that ended after start.
func (h *history) longestPause(flows []*flow, start time.Time) (longest time.Duration, flowName string) {
	h.update(func() {
		for _, f := range flows {
			times := h.receipts[f]
			for i := len(times) - 1; i > 0 && times[i].After(start); i-- {
				if pause := times[i].Sub(times[i-1]); pause > longest {
					longest, flowName = pause, f.String()
				}
			}
		}
	})
	return longest.Round(10 * time.Millisecond), flowName
}

// findings collects broken promises, by kind and output.
type findings map[string][]string

func (f findings) add(kind string, o *output, id string, m *message, deliveries []*delivery) {
	key := kind + " in " + o.String()
	f[key] = append(f[key], fmt.Sprintf("%s sent %s, receipt %s, deliveries %v", id, clock(m.sentAt), clock(m.receiptedAt), deliveries))
}

func (f findings) err() (err error) {
	for _, key := range slices.Sorted(maps.Keys(f)) {
		examples := slices.Sorted(slices.Values(f[key]))
		err = errors.Join(err, fmt.Errorf("%s: %d, such as\n\t%s", key, len(examples), strings.Join(examples[:min(len(examples), 5)], "\n\t")))
	}
	return err
}

// forEachPart calls visit with the deliveries of each part of each message to each of its outputs.
func (h *history) forEachPart(visit func(id string, m *message, o *output, deliveries []*delivery)) {
	h.update(func() {
		for id, m := range h.messages {
			for _, o := range m.flow.outputs {
				for part := range m.flow.partCount() {
					visit(id, m, o, slices.DeleteFunc(slices.Clone(m.deliveries), func(d *delivery) bool {
						return d.output != o || d.part != strconv.Itoa(part)
					}))
				}
			}
		}
	})
}

// checkComplete returns an error unless each output that isIncluded has acknowledged all the messages that it must get.
func (h *history) checkComplete(isIncluded func(*output) bool) error {
	found := findings{}
	h.forEachPart(func(id string, m *message, o *output, deliveries []*delivery) {
		ackedCopies := map[int]bool{}
		for _, d := range deliveries {
			if !d.respondedAt.IsZero() {
				ackedCopies[d.sequence] = true
			}
		}
		switch {
		case len(ackedCopies) > m.flow.repeats || o.mayHavePurged(m) || m.sentAt.Before(o.createdAt) || !isIncluded(o):
		case !m.receiptedAt.IsZero():
			if m.flow.forwarder != nil {
				deliveries = m.deliveries // They show whether the message has reached the forwarder.
			}
			found.add("receipted messages lost or stuck", o, id, m, deliveries)
		case len(m.deliveries) > 0 && m.flow.isAtomic():
			found.add("transactions half applied", o, id, m, deliveries)
		case len(m.deliveries) == m.unsyncedCount:
		case len(deliveries) > 0 || m.flow.forwarder != nil:
			found.add("delivered messages lost or stuck", o, id, m, m.deliveries)
		}
	})
	return found.err()
}

// checkDeliveries returns an error if a message has arrived that should not have.
func (h *history) checkDeliveries() error {
	const noRedelivery = "runs that prove nothing"
	found := findings{noRedelivery: {"this one, in which no message was delivered twice"}}
	h.forEachPart(func(id string, m *message, o *output, deliveries []*delivery) {
		if len(deliveries) > 1+m.flow.repeats {
			delete(found, noRedelivery)
		}
		if kind := h.judge(m, o, deliveries); kind != "" {
			found.add(kind, o, id, m, deliveries)
		}
	})
	h.update(func() {
		for id, m := range h.messages {
			for _, d := range m.deliveries {
				if d.output != m.flow.forwarder && !slices.Contains(m.flow.outputs, d.output) {
					found.add("messages of another host or destination", d.output, id, m, m.deliveries)
				}
			}
		}
		for _, host := range wildcardReaderHosts {
			if h.wildcardCounts[host] == 0 {
				found["subscribers without any message"] = append(found["subscribers without any message"], "/topic/"+host.Channel(">"))
			}
		}
		if len(h.unexpected) > 0 {
			found["unexpected frames"] = h.unexpected
		}
	})
	return found.err()
}

// judge returns the promise that the deliveries of one part of a message to one output break, or "".
func (h *history) judge(m *message, o *output, deliveries []*delivery) string {
	// The deliveries of different nodes can overtake each other, so the one without the header need not come first.
	unflaggedCount, sequences, commits := 0, map[int]bool{}, map[string]bool{}
	for _, d := range deliveries {
		if !d.isRedelivered {
			unflaggedCount++
		}
		sequences[d.sequence], commits[d.commit] = true, true
	}
	wasPurged := slices.ContainsFunc(o.purges, func(p purge) bool {
		return p.hasSucceeded && !m.receiptedAt.IsZero() && m.receiptedAt.Before(p.startedAt)
	})
	// Recovery may store a flagged copy of a message if the transaction was interrupted and the message was consumed.
	mayBeRecovered := len(o.consumers) > 0 && (m.flow.forwarder != nil || m.receiptedAt.IsZero() || m.sendCount > 1)
	if len(deliveries) > 0 && deliveries[0].commit != "" {
		mayBeRecovered = len(o.consumers) > 0 && !h.commits[deliveries[0].commit].hasReceipt
	}
	switch {
	case len(commits) > 1:
		if !h.isSingleNode || !h.areSimultaneous(commits) {
			return "messages consumed by two transactions"
		}
	case len(deliveries) > 0 && deliveries[0].receivedAt.Sub(m.sentAt) < m.delay:
		return "delayed messages that came early"
	case unflaggedCount > 1+m.flow.repeats:
		return "duplicates without redelivered:true"
	case len(sequences) > 1+m.flow.repeats && !mayBeRecovered && o.pinFlow == nil: // A redrive stores a pin again.
		return "messages stored twice"
	case len(deliveries) > 0 && len(o.consumers) == 0 && wasPurged:
		return "purged messages that came back"
	}
	return ""
}

func (h *history) areSimultaneous(commitNames map[string]bool) bool {
	var ends []time.Time
	for name := range commitNames {
		ends = append(ends, h.commits[name].endedAt)
	}
	return slices.MaxFunc(ends, time.Time.Compare).Sub(slices.MinFunc(ends, time.Time.Compare)) < sameInstant
}

// summary counts what the clients have observed.
func (h *history) summary() (text string) {
	h.update(func() {
		var receipts, deliveries, redeliveries int
		for _, m := range h.messages {
			if !m.receiptedAt.IsZero() {
				receipts++
			}
			deliveries += len(m.deliveries)
			for _, d := range m.deliveries {
				if d.isRedelivered {
					redeliveries++
				}
			}
		}
		text = fmt.Sprintf("%d receipts, %d deliveries (%d flagged), messages on /topic/> by host: %v", receipts, deliveries, redeliveries, h.wildcardCounts)
	})
	return text
}
