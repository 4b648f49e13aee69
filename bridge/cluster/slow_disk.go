package cluster

import (
	"context"
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/warning"
)

// A disk is slow if it stalls repeatedly, and much longer than the disks of most other nodes. A cluster whose disks are
// all busy gains nothing from moving its leaders. Each node judges its own disk, and reports the verdict.

const (
	// A disk becomes slow if its stalls in the last minute, except the longest, add up to minSlowStalls and to
	// minSlowFactor times the stalls of the other disks.
	minSlowStalls = 300 * time.Millisecond
	minSlowFactor = 4
	// minSlowReports is the number of reports in a row for which that must be so. The other nodes thus have time to
	// report a stall of all disks.
	minSlowReports = 3
)

// diskReport is what a node tells the others about its disk.
type diskReport struct {
	// Stalls is the total of Broker.DiskStalls.
	Stalls time.Duration `json:"stalls"`
	IsSlow bool          `json:"slow"`
}

// diskJudge decides whether this node's disk is slow.
type diskJudge struct{ slowReportCount int }

// judge takes the result of Broker.DiskStalls, and returns the named node's next report about its disk.
func (j *diskJudge) judge(total, longest time.Duration, ownName string, reportByName map[string]*report) *diskReport {
	stalls := total - longest
	if j.slowReportCount >= minSlowReports {
		stalls = 2 * total // A disk near the limit must not change its state again and again.
	}
	otherCount, fasterCount := 0, 0
	for name, r := range reportByName {
		if name != ownName && r.isUp() && r.Disk != nil {
			otherCount++
			if stalls >= minSlowFactor*r.Disk.Stalls {
				fasterCount++
			}
		}
	}
	j.slowReportCount++
	if stalls < minSlowStalls || 2*fasterCount <= otherCount {
		j.slowReportCount = 0
	}
	return &diskReport{Stalls: total, IsSlow: j.slowReportCount >= minSlowReports}
}

func (r *report) hasSlowDisk() bool { return r.Disk != nil && r.Disk.IsSlow }

// yieldWhileSlow keeps this node from leading while its disk is slow, until ctx is done.
func (m *Monitor) yieldWhileSlow(ctx context.Context) {
	for {
		select {
		case <-time.After(broker.YieldInterval):
			m.cfg.Broker.YieldLeaders(m.listSuccessors())
		case <-ctx.Done():
			return
		}
	}
}

// listSuccessors returns the IDs of the nodes that should take this node's leaders, or nil unless its disk is slow.
func (m *Monitor) listSuccessors() (peerIDs []string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.reportByName[m.cfg.Broker.NodeName()].hasSlowDisk() {
		return nil
	}
	for _, r := range m.reportByName {
		if r.isUp() && !r.isRelayed && !r.hasSlowDisk() {
			peerIDs = append(peerIDs, r.Meta.PeerID)
		}
	}
	return peerIDs
}

func (s *Status) findSlowDisks() {
	for _, n := range s.Nodes {
		if n.hasSlowDisk {
			s.addProblem(warning.SlowDisk, n.Name, false, "the disk of node %s is slow, so the node leads only the queues that no other "+
				"node can lead; check the disk and its limits, because it delays all queues if another node stops", n.Name)
		}
	}
}
