package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/auth"
)

const temporaryDirPrefix = "natstomp-temporary-"

// prepareTemporary gives a temporary broker a new data directory, and returns a function that removes it. If the admin
// listener needs credentials, it also generates a token.
func prepareTemporary(config *connector.Config) (remove func() error, err error) {
	removeAbandonedDirs()
	dir, err := os.MkdirTemp("", temporaryDirPrefix)
	if err != nil {
		return nil, fmt.Errorf("creating a temporary data directory: %w", err)
	}
	unlock, _ := tryLockDir(dir) // If locks do not work here, removeAbandonedDirs removes nothing.
	config.NATS.Embedded.StoreDir = dir
	if l := config.Listeners.Admin; needsGeneratedToken(config) || len(l.Tokens) > 0 || config.RequiresLogin() {
		config.AdminToken = connector.Secret(auth.NewAdminToken())
	}
	if config.RequiresLogin() { // Tests kill their brokers, which must leave no file in the home directory.
		config.AdminTokenDirs = auth.AdminTokenDirs(func(string) string { return "" })
	}
	return func() error {
		defer unlock()
		return os.RemoveAll(dir)
	}, nil
}

// removeAbandonedDirs removes the data directories of temporary brokers that were killed, as far as it can. It skips
// an empty directory, because a broker that is starting may not have locked it yet.
func removeAbandonedDirs() {
	dirs, _ := filepath.Glob(filepath.Join(os.TempDir(), temporaryDirPrefix+"[0-9]*"))
	for _, dir := range dirs {
		if entries, _ := os.ReadDir(dir); len(entries) == 0 {
			continue
		}
		if unlock, ok := tryLockDir(dir); ok {
			_ = os.RemoveAll(dir)
			unlock()
		}
	}
}

// formatAddresses returns the line of JSON that a temporary broker prints when it is ready.
func formatAddresses(status connector.Status, adminToken connector.Secret) string {
	fields := map[string]string{}
	for _, l := range status.Listeners {
		name := l.Name
		if name == "nats" {
			name = "nats_gateway" // "nats" is the direct port.
		}
		fields[name] = cli.DialAddress(l.Address)
	}
	if address := status.NATS.ClientAddress; address != "" {
		fields["nats"] = cli.DialAddress(address)
	}
	if adminToken != "" {
		fields["admin_token"] = adminToken.Reveal()
	}
	line, _ := json.Marshal(fields) // A map of strings cannot fail.
	return string(line) + "\n"
}
