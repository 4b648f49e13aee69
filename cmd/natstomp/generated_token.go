package main

import (
	"log/slog"
	"net"
	"path/filepath"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/auth"
)

// needsGeneratedToken reports whether the admin listener is reachable from other machines but has no credentials
// configured.
func needsGeneratedToken(listener connector.AdminListener) bool {
	host, _, err := net.SplitHostPort(listener.Address)
	if err != nil { // The listener is disabled.
		return false
	}
	isLoopback := host == "localhost" || net.ParseIP(host).IsLoopback()
	return !isLoopback && len(listener.Tokens) == 0 && listener.ClientCAFile == ""
}

// setGeneratedToken sets config.AdminToken to the node's generated token, if the node needs one. It returns a text for
// the startup banner that describes the token, or "" if there is no token.
func setGeneratedToken(config *connector.Config, log *slog.Logger) (description string) {
	if !needsGeneratedToken(config.Listeners.Admin) {
		return ""
	}
	storeDir := config.NATS.Embedded.StoreDir
	if token := auth.DeriveAdminToken(config.Cluster.Token); token != "" {
		config.AdminToken = connector.Secret(token)
		if err := token.Store(storeDir); err != nil {
			log.Warn("failed to store the generated admin token for natstomp admin-token --show-generated", "err", err)
		}
		return "derived from cluster.token, valid on all nodes (to replace it, run natstomp admin-token)"
	}
	token, err := auth.LoadOrCreateAdminToken(storeDir)
	config.AdminToken = connector.Secret(token)
	if err != nil {
		log.Warn("failed to store the generated admin token; it changes at each start", "err", err)
		return "generated, valid until natstomp stops (for a permanent token, run natstomp admin-token)"
	}
	path := auth.StoredAdminTokenPath(storeDir)
	if absolutePath, err := filepath.Abs(path); err == nil {
		path = absolutePath
	}
	return "generated, kept in " + path + " (to replace it, run natstomp admin-token)"
}
