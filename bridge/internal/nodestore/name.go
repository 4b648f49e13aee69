package nodestore

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/natstomp/natstomp/bridge/internal/fsync"
	"github.com/natstomp/natstomp/connector/config"
)

const (
	// nameFile holds the name of the node. Only the data directory of a cluster node has this file.
	nameFile = "natstomp-node"
	// usualPort is the usual port of cluster.listen, which default names omit.
	usualPort = "6222"
)

// Name returns the name of the cluster node that owns the data directory dir, and saves the name at the first start.
// For a single node it returns "". It returns an error if dir belongs to a node with another name, or if cfg and dir
// disagree on whether the node is part of a cluster.
func Name(dir string, cfg config.Cluster) (string, error) {
	data, err := os.ReadFile(filepath.Join(dir, nameFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", fmt.Errorf("reading the node name: %w", err)
	}
	savedName := strings.TrimSpace(string(data))
	switch {
	case savedName == "" && !cfg.Enabled():
		return "", nil
	case savedName == "":
		return nameNewNode(dir, cfg)
	case !cfg.Enabled():
		return "", fmt.Errorf("the data directory %s belongs to the cluster node %q; set cluster.listen and cluster.routes, "+
			"or use another directory to start without its messages", dir, savedName)
	case cfg.Name != "" && cfg.Name != savedName:
		return "", fmt.Errorf("cluster.name is %q, but the data directory %s belongs to the node %q; a node cannot be renamed",
			cfg.Name, dir, savedName)
	}
	return savedName, nil
}

func nameNewNode(dir string, cfg config.Cluster) (string, error) {
	// NATS would delete the streams of a single node, because the cluster has no record of them.
	if len(streamDirs(dir)) > 0 {
		return "", fmt.Errorf("the data directory %s holds the messages of a single node, which cannot join a cluster; "+
			`run "natstomp backup" on that node, start the cluster with empty directories, and run "natstomp restore"`, dir)
	}
	name := cfg.Name
	if name == "" {
		hostname, err := os.Hostname()
		if err != nil {
			return "", fmt.Errorf("choosing a node name: %w; set cluster.name", err)
		}
		name = defaultName(hostname, cfg.Listen)
	}
	if err := fsync.WriteFile(filepath.Join(dir, nameFile), []byte(name+"\n")); err != nil {
		return "", fmt.Errorf("saving the node name: %w", err)
	}
	return name, nil
}

var invalidNameCharacters = regexp.MustCompile(`[^A-Za-z0-9_-]`)

// defaultName derives a node name from the first label of the host name. The port distinguishes nodes on one host.
func defaultName(hostname, listenAddress string) string {
	name, _, _ := strings.Cut(hostname, ".")
	if _, port, err := net.SplitHostPort(listenAddress); err == nil && port != usualPort {
		name += "-" + port
	}
	return invalidNameCharacters.ReplaceAllString(name, "-")
}

// streamDirs returns the directories of natstomp's streams in the data directory dir.
func streamDirs(dir string) []string {
	return subdirs(filepath.Join(dir, "jetstream", "$G", "streams"))
}

// StreamNames returns the names of the streams that have files in the data directory dir.
func StreamNames(dir string) []string { return baseNames(streamDirs(dir)) }

func baseNames(paths []string) (names []string) {
	for _, path := range paths {
		names = append(names, filepath.Base(path))
	}
	return names
}

// subdirs returns the paths of the directories in dir. It returns nil if dir cannot be read; NATS reports that error.
func subdirs(dir string) (paths []string) {
	entries, _ := os.ReadDir(dir)
	for _, entry := range entries {
		if entry.IsDir() {
			paths = append(paths, filepath.Join(dir, entry.Name()))
		}
	}
	return paths
}
