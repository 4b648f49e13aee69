package warning

import (
	"context"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// This file rewrites the errors of NATS and JetStream for operators. Each explanation says what happened and what
// to do. Logs keep the original errors, and STOMP clients get the texts of package clienterr.
//
// It works on texts, because many errors are formatted into other errors or warnings before they are shown.

const checkCluster = `run "natstomp cluster status" and "natstomp status" to see what is down`

// explanation holds the text that replaces the errors in errs and the JetStream errors listed in codes.
type explanation struct {
	codes []int
	errs  []error
	text  string
}

var explanations = []explanation{
	{codes: []int{10008, 10009}, text: "the cluster has no leader, because it is electing one or fewer than a majority of its servers are running; " +
		"try again in a few seconds, or " + checkCluster},
	{
		errs: []error{context.DeadlineExceeded, nats.ErrTimeout},
		text: "NATS did not respond in time, because it is overloaded, is electing a leader or has too few servers running; " +
			"try again, or " + checkCluster,
	},
	{
		errs: []error{nats.ErrNoResponders, jetstream.ErrNoStreamResponse},
		text: "no NATS server responded, because JetStream is not running or the stream has no leader; try again in a few seconds, or " + checkCluster,
	},
	{codes: []int{10118, 10119}, text: "the servers that store this data are down; start them, or " + checkCluster},
	{codes: []int{10004}, text: "some NATS servers did not respond, so the result is incomplete; " + checkCluster},
	{codes: []int{10005, 10023, 10075}, text: "too few servers are running or have room for the replicas; " +
		"start the missing servers, free up storage, or lower queues.max_bytes or store.max_bytes"},
	{codes: []int{10074}, text: "the NATS server is not part of a cluster, so it can store only one replica; set nats.replicas to 1 or auto"},
	{codes: []int{10120}, text: "the NATS account has no tier for this number of replicas; " +
		"add the tier, which is R1 for a subscription to a stored topic, or change nats.replicas"},
	{codes: []int{10028, 10047}, text: "NATS has no storage left; " +
		"delete or purge queues, lower queues.max_bytes or store.max_bytes, or give the NATS servers more storage"},
	{codes: []int{10113}, text: "the NATS account has max_bytes_required; turn that off, or set queues.max_bytes and store.max_bytes"},
	{codes: []int{10002, 10026, 10027}, text: "the NATS account has reached its limit on storage, streams or consumers; " +
		"delete unused queues and durable subscriptions, or raise the account's limits"},
	{codes: []int{10039, 10076}, text: "JetStream is not enabled; enable it on the NATS server and for natstomp's account"},
	{codes: []int{10014, 10059, 10096}, text: "the queue or subscription no longer exists in NATS; check whether it has just been deleted"},
	{codes: []int{10058, 10065}, text: "another NATS stream already uses this name or these subjects; choose another name, or see destinations.bindings"},
	{codes: []int{10202}, text: "another node is just joining or leaving the cluster; try again in a few seconds"},
	{
		codes: []int{10054}, errs: []error{nats.ErrMaxPayload},
		text: "the message is larger than NATS accepts; send a smaller one, or raise max_payload on the NATS servers",
	},
	{
		errs: []error{nats.ErrConnectionClosed, nats.ErrConnectionReconnecting, nats.ErrDisconnected, nats.ErrReconnectBufExceeded, nats.ErrNoServers},
		text: "this node is not connected to NATS; check that NATS is running and that nats.url is correct",
	},
}

// apiErrorPattern matches the text of a *jetstream.APIError. The description runs to the end of the text, or to a
// closing parenthesis that belongs to the surrounding text.
var apiErrorPattern = regexp.MustCompile(`(?:nats: )+API error: code=\d+ err_code=(\d+) description=((?:[^()\n]|\([^()\n]*\))*)`)

// ExplainText returns text with each error of NATS replaced by its explanation. For a JetStream error that has no
// explanation, it keeps JetStream's own description. The text must not contain timeouts of anything other than NATS.
func ExplainText(text string) string {
	text = apiErrorPattern.ReplaceAllStringFunc(text, func(apiError string) string {
		match := apiErrorPattern.FindStringSubmatch(apiError)
		code, _ := strconv.Atoi(match[1]) // A number that is out of range has no explanation.
		for _, e := range explanations {
			if slices.Contains(e.codes, code) {
				return e.text
			}
		}
		return "NATS refused the request: " + match[2]
	})
	for _, e := range explanations {
		for _, err := range e.errs {
			text = strings.ReplaceAll(text, err.Error(), e.text)
		}
	}
	return text
}

// Explain returns an error that wraps err and whose text is the result of ExplainText. It returns nil if err is nil.
func Explain(err error) error {
	if err == nil {
		return nil
	}
	return explainedError{err}
}

type explainedError struct{ cause error }

func (e explainedError) Error() string { return ExplainText(e.cause.Error()) }

func (e explainedError) Unwrap() error { return e.cause }
