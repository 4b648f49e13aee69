package cluster_test

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/sync/errgroup"

	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// natsTimeout limits one request to JetStream, which does not respond during an election.
const natsTimeout = 3 * time.Second

// withJetStream calls use with a new native connection to a node, or to external NATS.
func (c *cluster) withJetStream(node int, use func(jetstream.JetStream) error) error {
	conn, err := nats.Connect(cmp.Or(testserver.NATSURLs(c.servers), c.nodes[node].NATSURL), nats.NoReconnect())
	if err != nil {
		return err
	}
	defer conn.Close()
	js, err := jetstream.New(conn, jetstream.WithDefaultTimeout(natsTimeout))
	if err != nil {
		return err
	}
	return use(js)
}

// forEachStream calls visit with each stream and its durable consumers.
func forEachStream(js jetstream.JetStream, visit func(jetstream.Stream, []*jetstream.ConsumerInfo) error) error {
	return forEachStreamInParallel(js, 1, visit)
}

// forEachStreamInParallel is like forEachStream, but visits up to limit streams at a time.
func forEachStreamInParallel(js jetstream.JetStream, limit int, visit func(jetstream.Stream, []*jetstream.ConsumerInfo) error) error {
	ctx := context.Background()
	visitByName := func(name string) error {
		stream, err := js.Stream(ctx, name)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		var errs []error
		var consumers []*jetstream.ConsumerInfo
		consumerNames := stream.ConsumerNames(ctx)
		for _, consumerName := range collect(consumerNames.Name()) {
			if consumer, err := stream.Consumer(ctx, consumerName); err != nil {
				errs = append(errs, fmt.Errorf("%s/%s: %w", name, consumerName, err))
			} else if info := consumer.CachedInfo(); info.Config.Durable != "" {
				consumers = append(consumers, info)
			}
		}
		return errors.Join(append(errs, consumerNames.Err(), visit(stream, consumers))...)
	}
	streamNames := js.StreamNames(ctx)
	names := collect(streamNames.Name())
	errs := make([]error, len(names))
	var visits errgroup.Group
	visits.SetLimit(limit)
	for i, name := range names {
		visits.Go(func() error { errs[i] = visitByName(name); return nil })
	}
	_ = visits.Wait() // The functions return nil.
	return errors.Join(append(errs, streamNames.Err())...)
}

func collect(names <-chan string) (list []string) {
	for name := range names {
		list = append(list, name)
	}
	return list
}

// moveLeaders asks each stream and consumer to make the node that choose returns its leader. It returns nil only if
// they all had that leader already.
func moveLeaders(js jetstream.JetStream, choose func() string) error {
	const parallelStreams = 6 // Under load, a move takes half a second, and each fault adds queues.
	var mu sync.Mutex
	move := func(subject string, group *jetstream.ClusterInfo) error {
		mu.Lock()
		target := choose()
		mu.Unlock()
		if group != nil && group.Leader == target {
			return nil
		}
		request, _ := json.Marshal(server.JSApiLeaderStepdownRequest{Placement: &server.Placement{Preferred: target}})
		reply, err := js.Conn().Request(subject, request, natsTimeout)
		if err == nil {
			err = errors.New(string(reply.Data))
		}
		return fmt.Errorf("%s, to move the leader to %s: %w", subject, target, err)
	}
	return forEachStreamInParallel(js, parallelStreams, func(stream jetstream.Stream, consumers []*jetstream.ConsumerInfo) error {
		info := stream.CachedInfo()
		err := move(fmt.Sprintf(server.JSApiStreamLeaderStepDownT, info.Config.Name), info.Cluster)
		for _, consumer := range consumers {
			err = errors.Join(err, move(fmt.Sprintf(server.JSApiConsumerLeaderStepDownT, consumer.Stream, consumer.Name), consumer.Cluster))
		}
		return err
	})
}

// checkBacklogCount returns an error if more than maxCount consumers and streams without consumers have messages left.
func checkBacklogCount(js jetstream.JetStream, maxCount int) error {
	var left []string
	err := forEachStream(js, func(stream jetstream.Stream, consumers []*jetstream.ConsumerInfo) error {
		if info := stream.CachedInfo(); len(consumers) == 0 && info.State.Msgs > 0 && !isInternal(info.Config.Name) {
			messages, err := readBacklog(js.Conn(), wholeStream(info.Config.Name))
			if err != nil {
				return err
			}
			if len(messages) > 0 {
				left = append(left, fmt.Sprintf("%s has %d messages: %v", info.Config.Name, len(messages), messages[:min(len(messages), 30)]))
			}
		}
		for _, c := range consumers {
			if c.NumPending > 0 || c.NumAckPending > 0 {
				left = append(left, fmt.Sprintf("%s has %d waiting and %d unacked", describe(c), c.NumPending, c.NumAckPending))
			}
		}
		return nil
	})
	if err == nil && len(left) > maxCount {
		err = fmt.Errorf("messages are stuck: got %d backlogs, want at most %d:\n%s", len(left), maxCount, strings.Join(left, "\n"))
	}
	return err
}

// wholeStream returns the state of an imaginary consumer whose backlog is all messages of a stream.
func wholeStream(name string) *jetstream.ConsumerInfo {
	return &jetstream.ConsumerInfo{Stream: name, Config: jetstream.ConsumerConfig{FilterSubject: ">"}}
}

func isInternal(stream string) bool { return strings.Contains(stream, "natstomp_") }

func describe(c *jetstream.ConsumerInfo) string {
	return strings.TrimSpace(c.Stream + "/" + c.Name + " " + c.Config.Metadata["natstomp_name"])
}

// backlogs has, for each consumer, the sequences and the IDs of the stored messages above its ack floor. For a stream
// without consumers, it has all messages.
type backlogs map[string][]string

// readBacklogs asks the current leaders for their messages. It skips natstomp's internal streams.
func readBacklogs(js jetstream.JetStream) (backlogs, error) {
	all := backlogs{}
	return all, forEachStream(js, func(stream jetstream.Stream, consumers []*jetstream.ConsumerInfo) error {
		name := stream.CachedInfo().Config.Name
		if isInternal(name) {
			return nil
		}
		if len(consumers) == 0 {
			consumers = []*jetstream.ConsumerInfo{wholeStream(name)}
		}
		for _, consumer := range consumers {
			key := describe(consumer)
			var err error
			if all[key], err = readBacklog(js.Conn(), consumer); err != nil {
				return fmt.Errorf("%s: %w", key, err)
			}
		}
		return nil
	})
}

func readBacklog(conn *nats.Conn, consumer *jetstream.ConsumerInfo) (messages []string, err error) {
	if consumer.Name != "" && consumer.NumPending == 0 && consumer.NumAckPending == 0 {
		return nil, nil
	}
	// A new subscription has an ack floor of 0, but counts the earlier messages of its stream as delivered.
	next := server.JSApiMsgGetRequest{Seq: consumer.AckFloor.Stream + 1, NextFor: consumer.Config.FilterSubject}
	if consumer.NumAckPending == 0 {
		next.Seq = consumer.Delivered.Stream + 1
	}
	for {
		// The jetstream package would use a Direct Get, which any replica may answer.
		request, _ := json.Marshal(next)
		reply, err := conn.Request(fmt.Sprintf(server.JSApiMsgGetT, consumer.Stream), request, natsTimeout)
		if err != nil {
			return nil, err
		}
		var response server.JSApiMsgGetResponse
		switch err := json.Unmarshal(reply.Data, &response); {
		case err != nil:
			return nil, err
		case response.Error == nil:
			// The marker of a transaction has no body. It is deleted at any time, or stays if its node was killed.
			if id, _ := messageID(response.Message.Data); id != "" {
				messages = append(messages, fmt.Sprint(response.Message.Sequence, ":", id))
			}
			next.Seq = response.Message.Sequence + 1
		case server.IsNatsErr(response.Error, server.JSNoMessageFoundErr):
			return messages, nil
		default:
			return nil, response.Error
		}
	}
}

// missingFrom returns an error that lists the messages of b which other lacks.
func (b backlogs) missingFrom(other backlogs) (err error) {
	for _, key := range slices.Sorted(maps.Keys(b)) {
		present := map[string]bool{}
		for _, message := range other[key] {
			present[message] = true
		}
		missing := slices.DeleteFunc(slices.Clone(b[key]), func(message string) bool { return present[message] })
		if len(missing) > 0 {
			err = errors.Join(err, fmt.Errorf("%s: %d of %d messages, such as %v", key, len(missing), len(b[key]), missing[:min(len(missing), 8)]))
		}
	}
	return err
}
