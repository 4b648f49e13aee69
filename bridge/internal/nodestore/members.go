package nodestore

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
)

const (
	// membersFile holds the addresses of the other members of the cluster, as a JSON object with a key for each name.
	membersFile = "natstomp-members"
	// removedFile is empty. It exists if the node was removed from its cluster.
	removedFile = "natstomp-removed"
)

// ErrRemoved means that a node was removed from its cluster.
var ErrRemoved = errors.New("this node was removed from its cluster, and its data is no longer needed; " +
	"to add it again, start it with an empty data directory")

// MemberAddresses returns what SaveMemberAddresses has saved in the data directory dir, or ErrRemoved after
// RecordRemoval. It ignores a damaged file, because the node learns the addresses again.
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

// RecordRemoval keeps a node from starting again in dir. A service manager would otherwise make it rejoin its cluster.
func RecordRemoval(dir string) error { return fsync.WriteFile(filepath.Join(dir, removedFile), nil) }
