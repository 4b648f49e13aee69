package stream

import (
	"testing"
	"time"
)

func TestChoosePull(t *testing.T) {
	t.Parallel()
	const maxMessages, maxBytes = 256, 100_000
	none := pullRequest{}
	replaying := pullState{isReplay: true, openPulls: openPulls{replayPull, 10, 1_000}}
	for _, tt := range []struct {
		name                     string
		state                    pullState
		messages, bytes, largest int // the arguments of choosePull
		want                     pullRequest
	}{
		{"no message credit", pullState{hasBacklog: true}, 0, 1_000, 100, none},
		{"no byte credit", pullState{hasBacklog: true}, 10, 0, 0, none},
		{"one pull at a time", pullState{hasBacklog: true, openPulls: openPulls{noWaitPull, 1, 100}}, 10, 1_000, 100, none},
		{"the last status is missing", pullState{hasBacklog: true, openPulls: openPulls{noPull, 0, 100}}, 10, 1_000, 100, none},

		{"idle", pullState{}, 10, 1_000, 100, pullRequest{waitForOnePull, 1, 1_000, pullExpiry}},
		{"backlog of unknown sizes", pullState{hasBacklog: true}, 10, 1_000, 0, pullRequest{waitForOnePull, 1, 1_000, pullExpiry}},
		{"backlog", pullState{hasBacklog: true}, 5, 1_000, 100, pullRequest{noWaitPull, 5, 1_000, 0}},
		{"room for the largest message", pullState{hasBacklog: true}, 10, 1_000, 300, pullRequest{noWaitPull, 3, 1_000, 0}},
		{"limits of one pull", pullState{hasBacklog: true}, 1_000, 1 << 30, 100, pullRequest{noWaitPull, maxMessages, maxBytes, 0}},

		{"trickle", pullState{mayLinger: true}, 20, 1_000, 100, pullRequest{lingerPull, 10, 1_000, lingerTime}},
		{"trickle with credit for one", pullState{mayLinger: true}, 1, 1_000, 100, pullRequest{waitForOnePull, 1, 1_000, pullExpiry}},
		{"trickle with a backlog", pullState{mayLinger: true, hasBacklog: true}, 1, 1_000, 100, pullRequest{lingerPull, 1, 1_000, lingerTime}},

		{"a message did not fit", pullState{minNextMessageBytes: 1}, 10, 1_000, 100, pullRequest{largePull, 1, 0, largePullExpiry}},
		{"it did not come", pullState{minNextMessageBytes: 1, emptyLargePullCount: 2}, 10, 1_000, 100, pullRequest{largePull, 1, 0, 80 * time.Millisecond}},
		{"it never comes", pullState{minNextMessageBytes: 1, emptyLargePullCount: 99}, 10, 1_000, 100, pullRequest{largePull, 1, 0, 1_280 * time.Millisecond}},
		{"a message may not fit", pullState{}, 10, 1_000, 1_001, pullRequest{largePull, 1, 0, 0}},
		{"a message just fits", pullState{hasBacklog: true}, 10, 1_000, 1_000, pullRequest{noWaitPull, 1, 1_000, 0}},
		{"there was no large message", pullState{wasLastLargePullEmpty: true, hasBacklog: true}, 10, 1_000, 1_001, pullRequest{noWaitPull, 1, 1_000, 0}},

		{"replay", pullState{isReplay: true}, 10, 1_000, 0, pullRequest{replayPull, 10, 1_000, pullExpiry}},
		{"replay adds a pull", replaying, 10, 2_000, 0, pullRequest{replayPull, 10, 1_000, pullExpiry}},
		{"replay counts its open pulls", replaying, 1_000, 2_000, 0, pullRequest{replayPull, maxMessages - 10, 1_000, pullExpiry}},
		{"replay waits for more messages", replaying, 9, 2_000, 0, none},
		{"replay waits for more bytes", replaying, 10, 1_999, 0, none},
		{"replay has room now", pullState{isReplay: true, minNextMessageBytes: 999}, 10, 1_000, 0, pullRequest{replayPull, 10, 1_000, pullExpiry}},
		{"replay still has no room", pullState{isReplay: true, minNextMessageBytes: 1_000}, 10, 1_000, 0, pullRequest{largePull, 1, 0, largePullExpiry}},
		{"replay waits for its large pull", pullState{isReplay: true, openPulls: openPulls{largePull, 1, 0}}, 10, 1_000, 0, none},
	} {
		tt.state.maxOutstandingMessages, tt.state.maxBytesPerPull = maxMessages, maxBytes
		if got := tt.state.choosePull(tt.messages, tt.bytes, tt.largest); got != tt.want {
			t.Errorf("%s: got %+v, want %+v", tt.name, got, tt.want)
		}
	}
}
