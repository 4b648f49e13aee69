package broker

import (
	"errors"
	"fmt"

	"github.com/natstomp/natstomp/bridge/dataformat"
)

// ErrMigrationPending means that a destination, or any stored data, cannot be used until the data has been migrated.
var ErrMigrationPending = errors.New("the stored data has yet to be migrated to the current format")

// DataFormat returns the state of the stored data. At first it is that of the store directory, or the current format
// with external NATS.
func (b *Broker) DataFormat() dataformat.State {
	if state := b.dataFormat.Load(); state != nil {
		return *state
	}
	return dataformat.State{Format: dataformat.Current}
}

// HadStoredData reports whether there was data in the store directory at the start. If not, the directory of a cluster
// node says nothing about the format of the cluster's data.
func (b *Broker) HadStoredData() bool { return b.hadStoredData }

// SetDataFormat changes the result of DataFormat. It saves a known format in the store directory, if there is one.
func (b *Broker) SetDataFormat(state dataformat.State) error {
	if !b.IsExternal() && state.Format != dataformat.Unknown {
		saved := state
		if b.raftJournal.isAllowed.Load() && !state.IsMigrating { // The node has joined a cluster that is being upgraded.
			saved.Format = dataformat.LatestLike(state.Format)
		}
		if err := dataformat.SaveDirectory(b.storeDir, saved); err != nil {
			return err
		}
	}
	b.dataFormat.Store(&state)
	// Before the server starts, an empty directory says nothing about the format of its cluster.
	if state.Format == dataformat.Current && (b.srv != nil || b.hadStoredData) {
		b.raftJournal.isAllowed.Store(true)
	}
	return nil
}

// CheckDataFormat returns an error if this node must not use a channel or subject yet, because the stored data has an
// older format. With an empty name, it reports whether the node may change any stream. It is fast enough to be called
// for every message.
func (b *Broker) CheckDataFormat(name string) error {
	switch state := b.DataFormat(); {
	case !state.Blocks(name):
		return nil
	case state.Format == dataformat.Unknown:
		return fmt.Errorf("%w: the format of the stored data is not known yet", ErrNotReady)
	}
	return ErrMigrationPending
}
