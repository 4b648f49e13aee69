package broker

import (
	"maps"
	"testing"
	"time"
)

// TestVerdictOnHeldReplica judges the replica "b" of three once a second, and checks its first verdict other than
// mustWait. The replica has removed the messages up to 100.
func TestVerdictOnHeldReplica(t *testing.T) {
	type responses = map[string]gapResponse
	agrees := gapResponse{LastSeq: 200, RemovedCount: 100, LogIndex: 50}
	with := func(r gapResponse, edit func(*gapResponse)) gapResponse {
		edit(&r)
		return r
	}
	checked := func(r gapResponse) gapResponse { return with(r, func(r *gapResponse) { r.IsChecked = true }) }
	objects := gapResponse{HasMessages: true, LastSeq: 200, LogIndex: 50}
	behind := with(objects, func(r *gapResponse) { r.LogIndex = 45 })
	stale := with(objects, func(r *gapResponse) { r.LogIndex = 5 })
	lacksMore := with(objects, func(r *gapResponse) { r.RemovedCount = 150 })
	for name, test := range map[string]struct {
		first, later                     responses // later replaces first after one round, if it is set
		hasLeader, hasLeaderlessConsumer bool
		want                             verdict
		wantSecond                       int
	}{
		"alone":                            {want: mustWait},
		"a checked replica agrees":         {first: responses{"a": checked(agrees)}, want: mayLead},
		"all agree":                        {first: responses{"a": agrees, "c": agrees}, want: mayLead},
		"one agrees, one is down":          {first: responses{"a": agrees}, want: mayLead, wantSecond: 5},
		"one agrees, one objects":          {first: responses{"a": agrees, "c": checked(objects)}, hasLeader: true, want: mustWait},
		"one agrees, one is stale":         {first: responses{"a": agrees, "c": stale}, want: mayLead},
		"the other is empty":               {first: responses{"a": {IsChecked: true}}, want: needsMissingReplica, wantSecond: 10},
		"the other is stale":               {first: responses{"a": checked(stale)}, want: needsMissingReplica, wantSecond: 10},
		"the other cannot be elected":      {first: responses{"a": checked(behind)}, want: mustShareStreamLog, wantSecond: 2},
		"the others can elect one of them": {first: responses{"a": checked(behind), "c": behind}, want: mustShareStreamLog, wantSecond: 10},
		"the objector goes down": {
			first: responses{"a": agrees, "c": checked(objects)}, later: responses{"a": agrees}, hasLeader: true, want: mustWait,
		},
		"a consumer has no leader": {
			first: responses{"a": checked(objects)}, hasLeader: true, hasLeaderlessConsumer: true, want: mustShareConsumerLogs, wantSecond: 10,
		},
		"the others lack more": {
			first: responses{"a": lacksMore, "c": with(lacksMore, func(r *gapResponse) { r.LogIndex = 5 })}, want: mayLead, wantSecond: 20,
		},
	} {
		r := &heldReplica{
			gapRequest: gapRequest{Gaps: [][2]uint64{{1, 100}}}, gapResponse: agrees, id: "b", peers: []string{"a", "c"}, snapshotIndex: 40,
			hasLeader: test.hasLeader, hasLeaderlessConsumer: test.hasLeaderlessConsumer, responseByPeer: maps.Clone(test.first),
		}
		check := newGapCheck(time.Unix(0, 0))
		got, gotSecond := mustWait, 0
		for second := range 60 {
			if got = check.judge(r, time.Unix(int64(second), 0)); got != mustWait {
				gotSecond = second
				break
			}
			if test.later != nil {
				r.responseByPeer = test.later
			}
		}
		if got != test.want || gotSecond != test.wantSecond {
			t.Errorf("%s: got the verdict %d at second %d, want %d at %d", name, got, gotSecond, test.want, test.wantSecond)
		}
	}
}
