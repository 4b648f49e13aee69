package broker

import (
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
)

const (
	// diskAlarmSubject carries the name of a cluster node whose disk is full. It is in the system account, so clients
	// cannot publish to it.
	diskAlarmSubject = "_natstomp.disk_full"
	// diskAlarmDuration is how long an alarm lasts unless the node repeats it.
	diskAlarmDuration = 2 * time.Second
)

// diskAlarm reports that the disk of a cluster node is full. All nodes then reject new messages, because the full node
// cannot refuse to replicate them, and NATS would stop using that node after a failed write.
type diskAlarm struct {
	nodeName  string
	expiresAt time.Time
}

// raiseDiskAlarmIfFull tells all nodes if this node's free disk space is down to the reserve. A disk that has failed in
// another way raises no alarm, because the other nodes can continue without this one.
func (b *Broker) raiseDiskAlarmIfFull() {
	freeBytes, totalBytes, err := b.disk.measure(0)
	if err == nil && freeBytes <= reservedDiskBytes(totalBytes) {
		_ = b.SystemConn.Publish(diskAlarmSubject, []byte(b.NodeName())) // This fails only during shutdown.
	}
}

func (c *embeddedCluster) handleDiskAlarm(m *nats.Msg) {
	c.diskAlarm.Store(&diskAlarm{nodeName: string(m.Data), expiresAt: time.Now().Add(diskAlarmDuration)})
}

// checkDiskAlarm returns an error that wraps ErrStoreUnavailable while the disk of a cluster node is full.
func (b *Broker) checkDiskAlarm() error {
	if !b.IsCluster() {
		return nil
	}
	if alarm := b.cluster.diskAlarm.Load(); alarm != nil && time.Now().Before(alarm.expiresAt) {
		return fmt.Errorf("%w: the disk of the node %s is full", ErrStoreUnavailable, alarm.nodeName)
	}
	return nil
}
