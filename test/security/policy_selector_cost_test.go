package security_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

const allowAllPolicy = "p, *, events, >, *, allow\np, *, queues, >, *, allow\np, *, events_store, >, *, allow\np, *, user, >, *, allow\n"

// longHeader makes each LIKE of slowSelector take about 0.1 ms.
var longHeader = strings.Repeat("a", 30_000)

// slowSelector returns a selector with likeCount LIKE operators that read the whole header "text" and never match.
// Different values of n give different selectors.
func slowSelector(n, likeCount int) string {
	return "n = -" + strconv.Itoa(n+1) + strings.Repeat(" OR text LIKE '%b'", likeCount)
}

// subscribeUntilRefused subscribes up to 256 times, and returns the text of the ERROR or "" if there was none.
func subscribeUntilRefused(t *testing.T, c *rig.Client, headersOf func(i int) (destination string, headerPairs []string)) string {
	t.Helper()
	for i := range 256 {
		destination, headerPairs := headersOf(i)
		c.SendFrame(rig.Subscribe(strconv.Itoa(i), destination, append(headerPairs, "receipt", "asked")...))
		if errorText, _ := readReceiptOrError(t, c); errorText != "" {
			return errorText
		}
	}
	return ""
}

// TestSlowSelectorsDelayOnlyTheirUser gives one user selectors that need minutes for the published messages. Another
// user must get all of its messages in the meantime.
func TestSlowSelectorsDelayOnlyTheirUser(t *testing.T) {
	t.Parallel()
	for _, destination := range []string{"/topic/news", "/user/queue/news"} {
		t.Run(destination, func(t *testing.T) {
			s := startPolicyServer(t, allowAllPolicy, nil)
			for connIndex := range 4 {
				eve := s.loginAs("eve")
				for i := range 16 {
					eve.Subscribe(strconv.Itoa(i), destination, "selector", slowSelector(16*connIndex+i, 100))
				}
			}
			ann, eve := s.loginAs("ann"), s.loginAs("eve")
			ann.Subscribe("1", destination, "selector", "sender = 'ann'")
			for range 200 {
				eve.Publish(destination, "", "text", longHeader)
			}
			eve.SendFrameWithReceipt(rig.Send(destination, ""))
			for i := range 100 {
				ann.Publish(destination, strconv.Itoa(i), "sender", "ann")
			}
			for i := range 100 {
				ann.ExpectMessage(strconv.Itoa(i))
			}
		})
	}
}

// TestSlowSelectorKeepsOrder checks that a subscriber gets all matching messages in order while its selector moves
// between the topic's goroutine and the user's queue.
func TestSlowSelectorKeepsOrder(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		destination string
		headerPairs []string
	}{
		{"/topic/a", nil},
		{"/user/queue/a", nil},
		{"/topic-store/a", nil},
		{"/topic/a", []string{"durable", "true"}},
		{"/queue/a", nil},
	} {
		t.Run(fmt.Sprint(tt), func(t *testing.T) {
			s := startPolicyServer(t, allowAllPolicy, nil)
			subscriber, publisher := s.loginAs("ann"), s.loginAs("ann")
			subscriber.Subscribe("1", tt.destination, append(tt.headerPairs, "selector", slowSelector(0, 50)+" OR n % 2 = 0")...)
			for i := range 100 {
				text := ""
				if i%20 == 5 {
					text = longHeader
				}
				publisher.Publish(tt.destination, strconv.Itoa(i), "n", strconv.Itoa(i), "text", text)
			}
			for i := 0; i < 100; i += 2 {
				subscriber.ExpectMessage(strconv.Itoa(i))
			}
		})
	}
}

// TestSelectorBacklogIsBounded checks that a subscriber whose selectors cannot keep up is closed as a slow consumer.
func TestSelectorBacklogIsBounded(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	for _, destination := range []string{"/topic/news", "/user/queue/news"} {
		t.Run(destination, func(t *testing.T) {
			s := startPolicyServer(t, allowAllPolicy, nil)
			subscriber, publisher := s.loginAs("eve"), s.loginAs("eve")
			for i := range 16 {
				subscriber.Subscribe(strconv.Itoa(i), destination, "selector", slowSelector(i, 100))
			}
			for range 200 {
				publisher.Publish(destination, "", "text", longHeader)
			}
			for range 20 {
				publisher.SendFrameWithReceipt(rig.Send(destination, make([]byte, 4<<20)))
			}
			subscriber.ExpectError("slow consumer, the limit on messages that wait for the selectors")
		})
	}
}

func TestSelectorLimits(t *testing.T) {
	t.Parallel()
	s := startPolicyServer(t, allowAllPolicy, nil)
	inList := "customer IN ('c0'"
	for i := range 500 {
		inList += fmt.Sprintf(", 'c%05d'", i)
	}
	for _, tt := range []struct {
		name, selector string
		count          int // The number of subscriptions with the selector. The others have none.
		wantError      string
	}{
		{"three dozen terms", "a = 1" + strings.Repeat(" OR (b > 2 AND c <> 'x')", 12) + strings.Repeat(" AND d", 11), 128, ""},
		{"short selectors", "kind = 'order' AND amount > 100 AND region IN ('eu', 'us') AND note LIKE 'urgent%'", 256, ""},
		{"long IN lists", inList + ")", 64, ""},
		{"too many LIKEs in one selector", slowSelector(0, 101), 1, "more than 100 LIKE operators"},
		{"too many LIKEs on one connection", slowSelector(0, 100), 256, "limits.selector_bytes is 2097152"},
	} {
		errorText := subscribeUntilRefused(t, s.loginAs("ann"), func(i int) (string, []string) {
			if i >= tt.count {
				return "/topic/a", nil
			}
			return "/topic/a", []string{"selector", tt.selector}
		})
		if (errorText == "") != (tt.wantError == "") || !strings.Contains(errorText, tt.wantError) {
			t.Errorf("%s: got the error %q, want %q", tt.name, errorText, tt.wantError)
		}
	}
	// UNSUBSCRIBE frees the memory of a selector.
	c := s.loginAs("ann")
	for range 100 {
		c.Subscribe("1", "/user/queue/a", "selector", slowSelector(0, 100))
		c.SendWithReceipt("UNSUBSCRIBE", "id", "1")
	}
}
