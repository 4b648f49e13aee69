package dataformat

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/router"
)

// This file is the step from format 0 to 1. The hashes in the names of queues grow from 8 to 32 digits, and those of
// durable subscriptions from 16 to 32. Names that are already long stay as they are.

const (
	shortQueueDigits, shortConsumerDigits, longDigits = 8, 16, 32

	markerSubjectPrefix = "_natstomp.once."
	queueChannelKey     = "natstomp_channel"
	topicChannelKey     = "natstomp_topic"
)

var shortConsumerName = regexp.MustCompile(`^d_[0-9a-f]{16}(_[0-9a-f]{16})?$`)

func hash(text string, digits int) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])[:digits]
}

// longStreamName returns the name of a stream in format 1.
func longStreamName(s Stream, r *router.Router) string {
	channels := []string{s.Config.Metadata[queueChannelKey]}
	for _, subject := range s.Config.Subjects { // The stream lacks the metadata if an operator has created it.
		if channel, ok := r.Channel(router.Queues, unescapeOnce(subject)); ok {
			channels = append(channels, channel)
		}
	}
	for _, channel := range channels {
		start, isShort := strings.CutSuffix(s.Config.Name, "_"+hash(channel, shortQueueDigits))
		if isShort && strings.HasPrefix(start, "Q_") {
			return start + "_" + hash(channel, longDigits)
		}
	}
	return s.Config.Name
}

func planLongNames(s Stream, r *router.Router) (change, error) {
	type subscription struct{ name, channel string }
	byOldName, isNewName := make(map[string]subscription), make(map[string]bool)
	for _, cfg := range s.Consumers {
		if !shortConsumerName.MatchString(cfg.Durable) || cfg.Metadata["natstomp_name"] == "" {
			continue
		}
		name, channel := longConsumerName(s.Config.Name, cfg, r)
		if name == "" {
			return change{}, fmt.Errorf("the durable subscription %q reads the subject %s, which belongs to no destination; "+
				"use the destinations.bindings with which it was created", cfg.Metadata["natstomp_name"], firstFilter(cfg))
		}
		byOldName[cfg.Durable] = subscription{name, channel}
		isNewName[name] = true
	}
	c := change{name: longStreamName(s, r)}
	oldMarkerPrefix := markerSubjectPrefix + s.Config.Name + "."
	c.subject = func(subject string) string {
		if id, isMarker := strings.CutPrefix(subject, oldMarkerPrefix); isMarker {
			return markerSubjectPrefix + c.name + "." + id
		}
		return subject
	}
	c.consumer = func(cfg *server.ConsumerConfig) bool {
		sub, isShort := byOldName[cfg.Durable]
		if !isShort {
			// A later version may have created the subscription again. The older one has all of its messages.
			return !isNewName[cfg.Durable]
		}
		cfg.Name, cfg.Durable = sub.name, sub.name
		cfg.Metadata[topicChannelKey] = sub.channel
		return true
	}
	return c, nil
}

func firstFilter(cfg *server.ConsumerConfig) string {
	if len(cfg.FilterSubjects) > 0 {
		return cfg.FilterSubjects[0]
	}
	return cmp.Or(cfg.FilterSubject, ">")
}

// longConsumerName returns the name of a durable subscription in format 1, and the channel of its topic. Format 0 did
// not store the channel, which is part of the name. It is thus derived from the subject, and verified with the old
// name. The results are empty if that fails.
func longConsumerName(streamName string, cfg *server.ConsumerConfig, r *router.Router) (name, channel string) {
	pattern := router.Events
	if streamName == "STORE" {
		pattern = router.Store
	}
	subject, keyFilter := unescapeOnce(firstFilter(cfg)), cfg.Metadata["natstomp_pattern"]
	route := r.StoredTopicRoute(pattern, streamName, subject, keyFilter)
	routes := []router.Route{route}
	// The subject may have a prefix that the settings no longer have.
	tokens := strings.Split(strings.ReplaceAll(firstFilter(cfg), "%20", " "), ".")
	for i := range tokens {
		routes = append(routes, router.Route{Pattern: pattern, Channel: strings.Join(tokens[i:], "."), Filter: keyFilter})
	}
	for _, route := range slices.DeleteFunc(routes, func(route router.Route) bool { return route.Channel == "" }) {
		// The earliest builds had no virtual hosts, and allowed channels that start like one.
		for _, host := range []router.Host{route.Host(), ""} {
			if oldName, name := consumerNames(cfg, route, host); oldName == cfg.Durable {
				return name, route.Channel
			}
		}
	}
	return "", ""
}

// consumerNames returns the names that a durable subscription to route has in the formats 0 and 1.
func consumerNames(cfg *server.ConsumerConfig, route router.Route, host router.Host) (oldName, newName string) {
	name, identity, clientID := cfg.Metadata["natstomp_name"], cfg.Metadata["natstomp_identity"], cfg.Metadata["natstomp_client_id"]
	if virtualQueue := "queue:" + name; cfg.Durable == "d_"+hash(virtualQueue, shortConsumerDigits) {
		return cfg.Durable, "d_" + hash(virtualQueue, longDigits)
	}
	naming := cfg.Metadata["natstomp_naming"]
	if naming == "name" {
		naming = ""
	}
	id := fmt.Sprintf("%s%q%q%q%q", host, naming, identity, clientID, name)
	oldID := id
	if naming == "" && clientID == "" && host == "" {
		oldID = strconv.Itoa(len(identity)) + ":" + identity + name
	}
	oldName, newName = "d_"+hash(oldID, shortConsumerDigits), "d_"+hash(id, longDigits)
	if naming != "id" {
		return oldName, newName
	}
	topic := fmt.Sprintf("%q%q%q", route.Prefix(), route.Channel, route.Filter)
	return oldName + "_" + hash(topic, shortConsumerDigits), newName + "_" + hash(topic, longDigits)
}
