package rights_test

import (
	"strconv"
	"testing"

	"github.com/natstomp/natstomp/test/rig"
)

// TestDispatchHeadersOnSharedDeadLetterQueue checks that a consumer cannot use any header to get another user's dead
// letters, or to keep that user from receiving them.
func TestDispatchHeadersOnSharedDeadLetterQueue(t *testing.T) {
	t.Parallel()
	for _, header := range [][]string{
		{"selector", "kind = 'job'"},
		{"selector", "kind LIKE 'j%'"},
		{"activemq.exclusive", "true"},
		{"activemq.exclusive", "true", "selector", "x = 1 OR owner = 'eve'"},
		{"x-priority", "100"},
		{"x-max-priority", "9"},
	} {
		t.Run(header[0], func(t *testing.T) {
			t.Parallel()
			s := startServer(t, tenantPolicy, useSharedDLQ)
			s.deadLetter("/queue/bob/jobs", "earlier", "kind", "job")
			eve, bob := s.loginAs("eve"), s.loginAs("bob")
			eve.Subscribe("1", sharedDLQ, header...)
			s.deadLetter("/queue/eve/jobs", "her own", "kind", "job", "owner", "eve")
			eve.ExpectMessage("her own")
			bob.Subscribe("1", sharedDLQ)
			bob.ExpectMessage("earlier")
			s.deadLetter("/queue/bob/jobs", "later", "kind", "job")
			bob.ExpectMessage("later")
			eve.ExpectIdle()
		})
	}
}

// TestGroupOnSharedDeadLetterQueue checks that a user cannot get or block another user's dead letters by taking a
// message group of the same name.
func TestGroupOnSharedDeadLetterQueue(t *testing.T) {
	t.Parallel()
	s := startServer(t, tenantPolicy, useSharedDLQ)
	eve, bob := s.loginAs("eve"), s.loginAs("bob")
	eve.Subscribe("1", sharedDLQ, "ack", "client", "prefetch-count", "1")
	s.deadLetter("/queue/eve/jobs", "unacked", "JMSXGroupID", "g")
	unacked := eve.ExpectMessage("unacked")
	s.deadLetter("/queue/eve/jobs", "waiting", "JMSXGroupID", "g")
	bob.Subscribe("1", sharedDLQ)
	for i := range 3 {
		s.deadLetter("/queue/bob/jobs", strconv.Itoa(i), "JMSXGroupID", "g")
		bob.ExpectMessage(strconv.Itoa(i))
	}
	eve.SendCommand("ACK", "id", unacked.Get("ack"))
	eve.ExpectMessage("waiting")
	eve.ExpectIdle()
	bob.ExpectIdle()
}

// TestBrowseSharedDeadLetterQueueWithSelector checks that a browser's selector and x-limit see only the dead letters
// that the user may read.
func TestBrowseSharedDeadLetterQueueWithSelector(t *testing.T) {
	t.Parallel()
	s := startServer(t, tenantPolicy, useSharedDLQ)
	s.deadLetter("/queue/bob/jobs", "secret", "kind", "job")
	s.deadLetter("/queue/eve/jobs", "other kind")
	s.deadLetter("/queue/eve/jobs", "her own", "kind", "job")
	eve := s.loginAs("eve")
	eve.Subscribe("1", sharedDLQ, "browser", "true", "selector", "kind = 'job'", "x-limit", "1")
	eve.ExpectMessage("her own")
	if end := eve.ExpectMessage(""); end.Get("browser") != "end" {
		t.Errorf("got %s, want the end of the queue", end)
	}
}

// TestSlowBrowsersDelayOnlyTheirUser gives one user browsers whose selectors need minutes for a queue. Another user
// must be able to browse in the meantime.
func TestSlowBrowsersDelayOnlyTheirUser(t *testing.T) {
	t.Parallel()
	s := startServer(t, allowAllPolicy, nil)
	eve, ann := s.loginAs("eve"), s.loginAs("ann")
	for range 200 {
		eve.Publish("/queue/long", "", "text", longHeader)
	}
	eve.SendFrameWithReceipt(rig.Send("/queue/long", ""))
	for range 4 {
		browser := s.loginAs("eve")
		for i := range 16 {
			browser.Subscribe(strconv.Itoa(i), "/queue/long", "browser", "true", "selector", slowSelector(i, 100))
		}
	}
	for i := range 500 {
		ann.Publish("/queue/short", strconv.Itoa(i), "n", strconv.Itoa(i))
	}
	ann.Subscribe("1", "/queue/short", "browser", "true", "selector", "n = 499")
	ann.ExpectMessage("499")
}
