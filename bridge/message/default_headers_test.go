package message_test

import (
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/message"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router/selector"
)

func TestAddedHeaders(t *testing.T) {
	t.Parallel()
	defaults := message.NewDefaultHeaders([]string{"priority:6", "expires:0", "redelivered:false"})
	live, stored := message.Metadata{Timestamp: 7}, message.Metadata{Timestamp: 7, Sequence: 1, Redelivered: true}
	for _, tt := range []struct {
		name     string
		header   nats.Header
		meta     message.Metadata
		want     string // the headers between destination and content-length
		selector string // must match
	}{
		{"no headers", nil, live, "timestamp:7 priority:6 expires:0 redelivered:false", "JMSTimestamp = 7 AND JMSPriority = 6"},
		{
			"the sender's values win",
			nats.Header{"priority": {"1"}, "timestamp": {"2"}, "expires": {"3"}},
			live, "expires:3 priority:1 timestamp:2 redelivered:false", "JMSTimestamp = 2 AND JMSPriority = 1 AND JMSExpiration = 3",
		},
		{
			"form-encoded values win",
			nats.Header{"Stomp-Headers": {"priority=1&timestamp=2"}},
			live, "priority:1 timestamp:2 expires:0 redelivered:false", "timestamp = 2 AND priority = 1",
		},
		{
			"similar names and values do not count",
			nats.Header{"a-timestamp": {"1"}, "priority2": {"1"}, "Stomp-Headers": {"x=%0Apriority"}},
			live, `a-timestamp:1 priority2:1 x:\npriority timestamp:7 priority:6 expires:0 redelivered:false`, "priority = 6",
		},
		{
			"the broker's values win",
			nats.Header{nats.MsgTTLHdr: {"1"}},
			stored, "redelivered:true x-seq:1 timestamp:7 expires:1007 priority:6", "JMSExpiration = 1007 AND JMSTimestamp = 7",
		},
		{
			"a stored message keeps the sender's timestamp, and expires by the time of storage",
			nats.Header{nats.MsgTTLHdr: {"1"}, "timestamp": {"2"}},
			stored, "timestamp:2 redelivered:true x-seq:1 expires:1007 priority:6", "JMSTimestamp = 2",
		},
		{
			"a possible duplicate",
			nats.Header{message.PossibleDuplicateHeader: {"1"}},
			live, "redelivered:true timestamp:7 priority:6 expires:0", "JMSExpiration = 0",
		},
	} {
		m := &nats.Msg{Header: tt.header}
		opts := message.DeliveryOptions{Version: frame.V12, Defaults: defaults}
		// The bytes that are already in the buffer belong to other frames.
		const earlierFrame = "MESSAGE\ntimestamp:1\npriority:1\n\n\x00"
		got := string(message.AppendFrameTail([]byte(earlierFrame), &opts, "d", m, &tt.meta))
		if want := earlierFrame + "destination:d\n" + strings.ReplaceAll(tt.want, " ", "\n") + "\ncontent-length:0\n\n\x00\n"; got != want {
			t.Errorf("%s:\ngot  %q\nwant %q", tt.name, got, want)
		}
		s, err := selector.Parse(tt.selector)
		if err != nil {
			t.Fatal(err)
		}
		if !message.MatchesSelector(s, defaults, m, &tt.meta) {
			t.Errorf("%s: %s does not match", tt.name, tt.selector)
		}
	}
}

func TestAddedHeadersDoNotAllocate(t *testing.T) {
	opts := message.DeliveryOptions{Version: frame.V12, Defaults: message.NewDefaultHeaders([]string{"priority:4"})}
	m, buf := &nats.Msg{Header: nats.Header{"a": {"b"}}}, make([]byte, 0, 1024)
	if got := testing.AllocsPerRun(100, func() { message.AppendFrameTail(buf, &opts, "d", m, new(message.ArrivedNow())) }); got > 0 {
		t.Errorf("got %v allocations, want 0", got)
	}
}

func TestCheckDefaultHeader(t *testing.T) {
	t.Parallel()
	for _, entry := range []string{"priority:4", "expires:0", "redelivered:false", "content-type:text/plain; charset=utf-8"} {
		if err := message.CheckDefaultHeader(entry); err != nil {
			t.Errorf("%q: %v", entry, err)
		}
	}
	for _, entry := range []string{
		"", "a", "a:", ":b", "a: b", "a :b", "a:b ", "a:b:c", `a:b\n`, "a:b\n", "a:b\nack:1", "a:\x00", "a:ü", "a:" + strings.Repeat("b", 255),
		"expires:1", "redelivered:true", "timestamp:1", "destination:x", "content-length:0", "ack:1", "x-seq:1", "browser:end",
		"x-error:timeout", "x-dead-letter-from:x", "reply-to:x", "user-id:root", "JMSXUserID:root", "Nats-Msg-Id:1",
	} {
		if message.CheckDefaultHeader(entry) == nil {
			t.Errorf("%q is accepted", entry)
		}
	}
}
