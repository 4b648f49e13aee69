package nodestore

import (
	"hash/crc32"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const (
	// SubscriptionPrefix starts the consumer names of durable subscriptions.
	SubscriptionPrefix = "d_"
	// expiryDuration is how long the server may take to remove the files of a consumer that has just expired.
	expiryDuration = time.Second
)

// subscriptionDirs returns the directories of a stream's durable subscriptions.
func subscriptionDirs(streamDir string) []string {
	return slices.DeleteFunc(subdirs(filepath.Join(streamDir, "obs")), func(path string) bool {
		return !strings.HasPrefix(filepath.Base(path), SubscriptionPrefix)
	})
}

// subscriptionChecksum covers the settings of a durable subscription, and whether it has a position. The server would
// load changed settings without a check, and replace a missing position with the end of the stream.
func subscriptionChecksum(dir string) int64 {
	var content []byte
	for _, name := range []string{"meta.inf", "meta.sum", "meta.key"} {
		data, _ := os.ReadFile(filepath.Join(dir, name)) // A missing file changes the checksum.
		content = append(content, data...)
	}
	if fileSize(filepath.Join(dir, "o.dat")) > 0 {
		content = append(content, 1)
	}
	return int64(crc32.ChecksumIEEE(content))
}

// FindUnloaded returns the streams and durable subscriptions in the data directory dir that have messages or a
// position, but that the started server of a single node does not list. The lists must be sorted.
func FindUnloaded(dir string, streams []string, listConsumers func(stream string) ([]string, error)) (damage []Damage, _ error) {
	for _, streamDir := range streamDirs(dir) {
		name, paths := filepath.Base(streamDir), subscriptionDirs(streamDir)
		if _, isLoaded := slices.BinarySearch(streams, name); !isLoaded || len(paths) == 0 {
			if !isLoaded && !strings.HasPrefix(name, ".") && hasData(streamDir) {
				damage = append(damage, Damage{Path: streamDir, Reason: reasonUnloaded, Stream: name, HasSubscription: len(paths) > 0})
			}
			continue
		}
		consumers, err := listConsumers(name)
		if err != nil {
			return nil, err
		}
		for _, path := range paths {
			if _, isLoaded := slices.BinarySearch(consumers, filepath.Base(path)); isLoaded || !hasData(path) {
				continue
			}
			if exists(filepath.Join(streamDir, string(Expiring)+filepath.Base(path))) {
				time.Sleep(expiryDuration)
			}
			if hasData(path) {
				damage = append(damage, Damage{Path: path, Reason: reasonUnloaded, Stream: name, HasSubscription: true})
			}
		}
	}
	return damage, nil
}
