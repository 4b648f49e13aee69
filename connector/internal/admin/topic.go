package admin

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// Topic is the JSON form of a topic that has subscribers.
type Topic struct {
	Destination     string `json:"destination"` // The destination, spelled as in one of the topic's SUBSCRIBE frames.
	Channel         string `json:"channel"`     // The topic's name without its prefix, as in "a.b".
	IsStoredTopic   bool   `json:"stored"`      // True for a stored topic (/topic-store).
	SubscriberCount int    `json:"subscribers"`
	DroppedMessages uint64 `json:"dropped"` // Messages dropped because subscribers were too slow.
	// InPerSecond is the rate of the messages that are published to the topic, on any node. It is null if the topic has
	// no live subscriber outside an x-group, because only such a subscriber makes a node receive all live messages.
	InPerSecond *float64 `json:"in_per_second"`
	// OutPerSecond is the rate of MESSAGE frames, summed over all subscribers.
	OutPerSecond float64 `json:"out_per_second"`
}

// inRate returns InPerSecond, or -1 if it is null.
func (t *Topic) inRate() float64 {
	if t.InPerSecond == nil {
		return -1
	}
	return *t.InPerSecond
}

// TopicPage is one page of the topic list.
type TopicPage struct {
	Topics []Topic `json:"topics"`
	Total  int     `json:"total"` // Number of matching topics on all pages.
	// UnresponsiveNodes lists the nodes that did not respond. Their subscribers are not counted.
	UnresponsiveNodes []string `json:"silent_nodes"`
}

// TopicQuery filters, sorts and pages the topic list.
type TopicQuery struct {
	Search string // Case-insensitive substring of the destination.
	// SortKey is the sort key, one of the keys of topicComparators. Topics are sorted in ascending order for
	// "destination" and in descending order for all other keys.
	SortKey       string
	Offset, Limit int
}

// topicComparators maps each sort key to its comparison function.
var topicComparators = map[string]func(a, b *Topic) int{
	"destination": func(_, _ *Topic) int { return 0 },
	"subscribers": func(a, b *Topic) int { return cmp.Compare(b.SubscriberCount, a.SubscriberCount) },
	"dropped":     func(a, b *Topic) int { return cmp.Compare(b.DroppedMessages, a.DroppedMessages) },
	"in":          func(a, b *Topic) int { return cmp.Compare(b.inRate(), a.inRate()) },
	"out":         func(a, b *Topic) int { return cmp.Compare(b.OutPerSecond, a.OutPerSecond) },
}

// maxTopicsPerPage is the maximum number of topics in one response.
const maxTopicsPerPage = 10_000

func parseTopicQuery(values url.Values) (TopicQuery, error) {
	q := TopicQuery{Search: values.Get("search"), SortKey: cmp.Or(values.Get("sort"), "destination")}
	if topicComparators[q.SortKey] == nil {
		return q, &StatusError{http.StatusBadRequest, fmt.Sprintf("invalid sort %q: must be destination, subscribers, dropped, in or out", q.SortKey)}
	}
	var err error
	if q.Limit, err = intParam(values, "limit", 100, maxTopicsPerPage); err == nil {
		q.Offset, err = intParam(values, "offset", 0, 1_000_000)
	}
	return q, err
}

// Merge combines the topics of all nodes and returns the requested page.
func (q TopicQuery) Merge(topicsByNode [][]Topic, unresponsiveNodes []string) TopicPage {
	search := strings.ToLower(q.Search)
	topicsByChannel := make(map[Topic]*Topic)
	for _, nodeTopics := range topicsByNode {
		for _, t := range nodeTopics {
			key := Topic{Channel: t.Channel, IsStoredTopic: t.IsStoredTopic}
			mergedTopic := topicsByChannel[key]
			if mergedTopic == nil {
				mergedTopic = &Topic{Destination: t.Destination, Channel: t.Channel, IsStoredTopic: t.IsStoredTopic}
				topicsByChannel[key] = mergedTopic
			}
			mergedTopic.Destination = min(mergedTopic.Destination, t.Destination)
			mergedTopic.SubscriberCount += t.SubscriberCount
			mergedTopic.DroppedMessages += t.DroppedMessages
			mergedTopic.OutPerSecond += t.OutPerSecond
			if t.inRate() > mergedTopic.inRate() { // Every node receives the same messages, so the rates are not added.
				mergedTopic.InPerSecond = t.InPerSecond
			}
		}
	}
	all := make([]Topic, 0, len(topicsByChannel))
	for _, t := range topicsByChannel {
		if strings.Contains(strings.ToLower(t.Destination), search) {
			all = append(all, *t)
		}
	}
	slices.SortFunc(all, func(a, b Topic) int {
		return cmp.Or(topicComparators[q.SortKey](&a, &b), cmp.Compare(a.Destination, b.Destination), cmp.Compare(a.Channel, b.Channel))
	})
	n := len(all)
	return TopicPage{Topics: all[min(q.Offset, n):min(q.Offset+q.Limit, n)], Total: n, UnresponsiveNodes: append([]string{}, unresponsiveNodes...)}
}

func handleTopics(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (TopicPage, error) {
		q, err := parseTopicQuery(r.URL.Query())
		if err != nil {
			return TopicPage{}, err
		}
		return s.Topics(ctx, q)
	})
}
