package admin

import (
	"cmp"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// inRate returns t.InPerSecond, or -1 if it is null.
func inRate(t *adminapi.Topic) float64 {
	if t.InPerSecond == nil {
		return -1
	}
	return *t.InPerSecond
}

// TopicQuery filters, sorts and pages the topic list.
type TopicQuery struct {
	search string // Case-insensitive substring of the destination.
	host   HostFilter
	// sortKey is one of the keys of topicComparators. Topics are sorted in ascending order for
	// "destination" and in descending order for all other keys.
	sortKey       string
	offset, limit int
}

// topicComparators maps each sort key to its comparison function.
var topicComparators = map[string]func(a, b *adminapi.Topic) int{
	"destination": func(_, _ *adminapi.Topic) int { return 0 },
	"subscribers": func(a, b *adminapi.Topic) int { return cmp.Compare(b.SubscriberCount, a.SubscriberCount) },
	"dropped":     func(a, b *adminapi.Topic) int { return cmp.Compare(b.DroppedMessages, a.DroppedMessages) },
	"in":          func(a, b *adminapi.Topic) int { return cmp.Compare(inRate(b), inRate(a)) },
	"out":         func(a, b *adminapi.Topic) int { return cmp.Compare(b.OutPerSecond, a.OutPerSecond) },
}

// maxTopicsPerPage is the maximum number of topics in one response.
const maxTopicsPerPage = 10_000

func parseTopicQuery(values url.Values) (TopicQuery, error) {
	q := TopicQuery{search: values.Get("search"), host: parseHostFilter(values), sortKey: cmp.Or(values.Get("sort"), "destination")}
	if topicComparators[q.sortKey] == nil {
		return q, &StatusError{http.StatusBadRequest, fmt.Sprintf("invalid sort %q: must be destination, subscribers, dropped, in or out", q.sortKey)}
	}
	var err error
	if q.limit, err = intParam(values, "limit", 100, maxTopicsPerPage); err == nil {
		q.offset, err = intParam(values, "offset", 0, 1_000_000)
	}
	return q, err
}

// Merge combines the topics of all nodes and returns the requested page.
func (q TopicQuery) Merge(topicsByNode [][]adminapi.Topic, unresponsiveNodes []string) adminapi.TopicPage {
	search := strings.ToLower(q.search)
	topicsByChannel := make(map[adminapi.Topic]*adminapi.Topic)
	for _, nodeTopics := range topicsByNode {
		for _, t := range nodeTopics {
			key := adminapi.Topic{Channel: t.Channel, IsStoredTopic: t.IsStoredTopic}
			mergedTopic := topicsByChannel[key]
			if mergedTopic == nil {
				mergedTopic = &adminapi.Topic{Destination: t.Destination, Host: t.Host, Channel: t.Channel, IsStoredTopic: t.IsStoredTopic}
				topicsByChannel[key] = mergedTopic
			}
			mergedTopic.Destination = min(mergedTopic.Destination, t.Destination)
			mergedTopic.SubscriberCount += t.SubscriberCount
			mergedTopic.DroppedMessages += t.DroppedMessages
			mergedTopic.OutPerSecond += t.OutPerSecond
			if inRate(&t) > inRate(mergedTopic) { // Every node receives the same messages, so the rates are not added.
				mergedTopic.InPerSecond = t.InPerSecond
			}
		}
	}
	all := make([]adminapi.Topic, 0, len(topicsByChannel))
	for _, t := range topicsByChannel {
		if q.host.Matches(t.Host) && strings.Contains(strings.ToLower(t.Destination), search) {
			all = append(all, *t)
		}
	}
	slices.SortFunc(all, func(a, b adminapi.Topic) int {
		return cmp.Or(topicComparators[q.sortKey](&a, &b), cmp.Compare(a.Destination, b.Destination), cmp.Compare(a.Channel, b.Channel))
	})
	n := len(all)
	return adminapi.TopicPage{Topics: all[min(q.offset, n):min(q.offset+q.limit, n)], Total: n, UnresponsiveNodes: append([]string{}, unresponsiveNodes...)}
}
