package broker

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

// fakeMember is the member a of a Raft group with the members a, b and c.
type fakeMember struct {
	server.RaftNode
	leader                  string
	laggingIDs              []string
	isObserver, hasCampaign bool
}

func (m *fakeMember) ID() string                { return "a" }
func (m *fakeMember) Leader() bool              { return m.leader == "a" }
func (m *fakeMember) GroupLeader() string       { return m.leader }
func (m *fakeMember) QuorumNeeded() int         { return 2 }
func (m *fakeMember) VotingPeerNames() []string { return []string{"a", "b", "c"} }
func (m *fakeMember) Peers() []*server.Peer {
	return []*server.Peer{{ID: m.leader, Current: m.leader != ""}}
}

func (m *fakeMember) IsFollowerCaughtUp(id string) bool { return !slices.Contains(m.laggingIDs, id) }
func (m *fakeMember) IsObserver() bool                  { return m.isObserver }
func (m *fakeMember) SetObserver(isObserver bool)       { m.isObserver = isObserver }

func (m *fakeMember) StepDown(preferred ...string) error {
	m.leader = preferred[0]
	return nil
}

func (m *fakeMember) Campaign() error {
	m.hasCampaign = true
	return nil
}

func TestYieldLeaders(t *testing.T) {
	for name, tt := range map[string]struct {
		member                   fakeMember
		successorIDs             []string
		wantLeader, wantObserver bool
	}{
		"leader":                 {fakeMember{leader: "a"}, []string{"b", "c"}, false, true},
		"follower":               {fakeMember{leader: "b"}, []string{"b", "c"}, false, true},
		"new group":              {fakeMember{}, []string{"b", "c"}, false, false},
		"another node is down":   {fakeMember{leader: "a"}, []string{"b", "d"}, true, false},
		"another replica lags":   {fakeMember{leader: "a", laggingIDs: []string{"c"}}, []string{"b", "c"}, true, false},
		"healthy disk":           {fakeMember{leader: "a"}, nil, true, false},
		"observer of the server": {fakeMember{leader: "b", isObserver: true}, []string{"b", "c"}, false, true},
	} {
		wasObserver := tt.member.isObserver
		nodes := map[string]server.RaftNode{"group": &tt.member}
		y := yieldingMembers{}.update(nodes, tt.successorIDs)
		if tt.member.Leader() != tt.wantLeader || tt.member.isObserver != tt.wantObserver {
			t.Errorf("%s: got %+v", name, tt.member)
		}
		if y = y.update(nodes, nil); tt.member.isObserver != wasObserver || len(y) > 0 {
			t.Errorf("%s: got %+v and %v after the recovery", name, tt.member, y)
		}
	}
}

// TestYieldingMemberLeadsAsLastResort checks a group in which no other member can win an election.
func TestYieldingMemberLeadsAsLastResort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		member := &fakeMember{leader: "b"}
		var y yieldingMembers
		updateUntil := func(isDone func() bool) time.Duration {
			start := time.Now()
			for ; ; time.Sleep(YieldInterval) {
				y = y.update(map[string]server.RaftNode{"group": member}, []string{"b", "c"})
				if isDone() || time.Since(start) > time.Hour {
					return time.Since(start)
				}
			}
		}
		updateUntil(member.IsObserver)
		member.leader = ""
		if got := updateUntil(func() bool { return member.hasCampaign && !member.isObserver }); got != 2*time.Second {
			t.Errorf("the member campaigns after %v", got)
		}
		member.leader = "a"
		if got := updateUntil(func() bool { return !member.Leader() }); got != 30*time.Second+YieldInterval {
			t.Errorf("the member hands the group over after %v", got)
		}
	})
}
