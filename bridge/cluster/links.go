package cluster

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/natstomp/natstomp/bridge/warning"
)

// NATS forwards no message from one route to another. Two nodes without a link therefore get none of each other's
// reports, and each would take the other for down. A node that hears both passes their reports on inside its own.

// maxClockDifference is how far the clocks of two nodes may differ.
const maxClockDifference = 2 * time.Second

// link is what a node knows about another node whose reports it receives directly.
type link struct {
	// ClockLead is how far the other node's clock is ahead at least, or 0. A delayed report can only lower it.
	ClockLead time.Duration `json:"clock_lead,omitempty"`
}

// describeLinks returns the LinkByName and the Relayed of the named node's next report.
func describeLinks(ownName string, reportByName map[string]*report) (linkByName map[string]link, relayed []report) {
	linkByName = map[string]link{}
	for name, r := range reportByName {
		if name != ownName && r.isUp() && !r.isRelayed {
			linkByName[name] = link{ClockLead: max(0, r.SentAt.Sub(r.receivedAt))}
		}
	}
	for name := range linkByName {
		r := reportByName[name]
		for otherName := range linkByName {
			// An older report may be the last one of a node that has failed.
			if r.missedCount <= 1 && reportByName[otherName].lacksLinkTo(name) {
				relayed = append(relayed, *r)
				break
			}
		}
	}
	return linkByName, relayed
}

// saveRelayed saves the relayed reports of the nodes that the named node does not hear itself.
func saveRelayed(ownName string, reportByName map[string]*report, relayed []report) {
	for _, r := range relayed {
		previous := reportByName[r.Name]
		if r.Name != ownName && (previous == nil || previous.isRelayed || previous.missedCount > maxMissedReports) {
			r.isRelayed = true
			r.receivedAt = time.Now()
			r.missedCount = 1
			reportByName[r.Name] = &r
		}
	}
}

// lacksLinkTo reports whether r says that its node does not hear another node. An older version says nothing.
func (r *report) lacksLinkTo(name string) bool {
	_, isLinked := r.LinkByName[name]
	return r.LinkByName != nil && r.Name != name && !isLinked
}

// findMissingLinks adds a problem for each pair of running nodes that do not hear each other. Both must say so,
// because a node that has failed still counts as running for a few seconds.
func (s *Status) findMissingLinks(running []*report) {
	for i, a := range running {
		for _, b := range running[i+1:] {
			if a.lacksLinkTo(b.Name) && b.lacksLinkTo(a.Name) {
				s.addProblem(warning.MissingLink, a.Name+" "+b.Name, true, "nodes %s and %s are running, but do not reach each other, "+
					"so topic messages do not pass between them; check the firewall, and that cluster.advertise is an address "+
					"at which all other nodes reach the node", a.Name, b.Name)
			}
		}
	}
}

// findWrongClocks adds a warning for each node whose clock differs from those of most other nodes.
func (s *Status) findWrongClocks(running []*report) {
	for _, r := range running {
		leadByName := map[string]time.Duration{}
		for _, other := range running {
			lead := cmp.Or(other.LinkByName[r.Name].ClockLead, -r.LinkByName[other.Name].ClockLead)
			if lead.Abs() > maxClockDifference {
				leadByName[other.Name] = lead
			}
		}
		if 2*len(leadByName) <= len(running)-1 {
			continue
		}
		otherName := slices.Min(slices.Collect(maps.Keys(leadByName)))
		direction := "ahead of"
		if leadByName[otherName] < 0 {
			direction = "behind"
		}
		s.addWarning(warning.WrongClock, r.Name, "the clock of node %s is %v %s that of node %s, so messages can expire or return "+
			"at the wrong time; synchronize the clocks with NTP", r.Name, leadByName[otherName].Abs().Round(time.Second), direction, otherName)
	}
}
