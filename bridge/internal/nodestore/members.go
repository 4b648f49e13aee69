package nodestore

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

const (
	// membersFile holds the addresses of the other members of the cluster, as a JSON object with a key for each name.
	membersFile = "natstomp-members"
	// identityFile holds an Identity as JSON.
	identityFile = "natstomp-cluster"
	// removedFile is empty. It exists if the node was removed from its cluster.
	removedFile = "natstomp-removed"
)

// ErrRemoved means that a node was removed from its cluster.
var ErrRemoved = errors.New("this node was removed from its cluster, and its data is no longer needed; " +
	"to add it again, start it with an empty data directory")

// MemberAddresses returns what SaveMemberAddresses has saved in the data directory dir, or ErrRemoved after
// RecordRemoval. The map is nil if there is no file. It ignores a damaged file, because the node learns the addresses
// again.
func MemberAddresses(dir string) (addressByName map[string]string, err error) {
	if exists(filepath.Join(dir, removedFile)) {
		return nil, fmt.Errorf("%w (the directory is %s)", ErrRemoved, dir)
	}
	data, err := os.ReadFile(filepath.Join(dir, membersFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("reading the addresses of the other nodes: %w", err)
	}
	_ = json.Unmarshal(data, &addressByName)
	return addressByName, nil
}

// SaveMemberAddresses saves the host:port of each other member.
func SaveMemberAddresses(dir string, addressByName map[string]string) error {
	data, _ := json.Marshal(addressByName) // Strings can always be encoded.
	return fsync.WriteFile(filepath.Join(dir, membersFile), data)
}

// Identity says to which cluster a data directory belongs.
type Identity struct {
	// ClusterID is empty until the node has heard of its cluster's ID.
	ClusterID string `json:"cluster"`
	// Routes is the sorted cluster.routes of the node's latest start.
	Routes []string `json:"routes"`
	// OwnRoute is the one of Routes that has led to the node itself, if they could found a cluster.
	OwnRoute string `json:"own_route,omitempty"`
	// OwnIP is the node's address to which a name in OwnRoute has resolved.
	OwnIP netip.Addr `json:"own_ip,omitzero"`
}

// ReadIdentity returns what SaveIdentity has saved in the data directory dir, or the zero value if there is no file.
func ReadIdentity(dir string) (identity Identity, _ error) {
	path := filepath.Join(dir, identityFile)
	data, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(data, &identity)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return identity, fmt.Errorf("reading %s: %w; if the file is damaged, check cluster.routes and delete the file", path, err)
	}
	return identity, nil
}

// SaveIdentity replaces the saved Identity.
func SaveIdentity(dir string, identity Identity) error {
	data, _ := json.Marshal(identity) // The type can always be encoded.
	return fsync.WriteFile(filepath.Join(dir, identityFile), data)
}

// RecordRemoval keeps a node from starting again in dir. A service manager would otherwise make it rejoin its cluster.
func RecordRemoval(dir string) error { return fsync.WriteFile(filepath.Join(dir, removedFile), nil) }
