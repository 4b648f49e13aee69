package adminapi

// Topic is the JSON form of a topic that has subscribers.
type Topic struct {
	Destination     string `json:"destination"` // As in one of the topic's SUBSCRIBE frames, unless Host is set.
	Channel         string `json:"channel"`     // The topic's name without its prefix, as in "a.b".
	Host            string `json:"host"`        // The virtual host. Empty for the default host.
	IsStoredTopic   bool   `json:"stored"`      // True for a stored topic (/topic-store).
	SubscriberCount int    `json:"subscribers"`
	DroppedMessages uint64 `json:"dropped"` // Messages dropped because subscribers were too slow.
	// InPerSecond is the rate of the messages that are published to the topic, on any node. It is null if the topic has
	// no live subscriber outside an x-group, because only such a subscriber makes a node receive all live messages.
	InPerSecond *float64 `json:"in_per_second"`
	// OutPerSecond is the rate of MESSAGE frames, summed over all subscribers.
	OutPerSecond float64 `json:"out_per_second"`
}

// TopicPage is one page of the topic list.
type TopicPage struct {
	Topics []Topic `json:"topics"`
	Total  int     `json:"total"` // Number of matching topics on all pages.
	// UnresponsiveNodes lists the nodes that did not respond. Their subscribers are not counted.
	UnresponsiveNodes []string `json:"silent_nodes"`
}
