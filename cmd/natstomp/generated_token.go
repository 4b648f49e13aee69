package main

import (
	"log/slog"
	"net"
	"path/filepath"

	"github.com/natstomp/natstomp/bridge/dataformat"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/safetext"
)

// needsGeneratedToken reports whether the admin listener must require credentials, but has none configured.
func needsGeneratedToken(config *connector.Config) bool {
	listener := config.Listeners.Admin
	host, _, err := net.SplitHostPort(listener.Address)
	if err != nil { // The listener is disabled.
		return false
	}
	isLoopback := host == "localhost" || net.ParseIP(host).IsLoopback()
	return (config.RequiresLogin() || !isLoopback) && len(listener.Tokens) == 0 && listener.ClientCAFile == ""
}

// checkBeforeStoringToken repeats the server's checks, so that a refused start leaves the data directory as it is.
func checkBeforeStoringToken(config connector.Config) error {
	if !config.NATS.External() {
		if _, _, err := dataformat.ReadDirectory(config.NATS.Embedded.StoreDir); err != nil {
			return err
		}
	}
	return checkServer(config)
}

// tokenBanner is what the startup banner shows of the generated token. Both fields are empty if there is no token.
type tokenBanner struct {
	// token goes into the link to the web UI. It is empty if it must not be printed.
	token       connector.Secret
	description string
}

// setGeneratedToken sets config.AdminToken to the node's generated token, if the node needs one. If clients must log
// in, the result has the token only if the banner goes to a terminal, because the readers of a log may have no login.
func setGeneratedToken(config *connector.Config, isTerminal bool, log *slog.Logger) tokenBanner {
	if !needsGeneratedToken(config) {
		return tokenBanner{}
	}
	storeDir := config.NATS.Embedded.StoreDir
	if absoluteDir, err := filepath.Abs(storeDir); err == nil {
		storeDir = absoluteDir
	}
	token, description, err := obtainToken(config, storeDir)
	config.AdminToken = connector.Secret(token)
	if err != nil {
		log.Warn("failed to store the generated admin token", "err", err)
	}
	switch {
	case isTerminal || !config.RequiresLogin():
		return tokenBanner{config.AdminToken, description}
	case err != nil:
		return tokenBanner{description: "not stored, and printed only to a terminal (to create one, run natstomp admin-token)"}
	}
	return tokenBanner{description: "to show it, run natstomp admin-token --show-generated --nats-embedded-store-dir " + safetext.QuoteForShell(storeDir)}
}

// obtainToken returns the node's generated token and describes it. An error means that the token is not in storeDir.
// A random token that was printed without logins ends when they are turned on.
func obtainToken(config *connector.Config, storeDir string) (token auth.AdminToken, description string, err error) {
	const unstored = "generated, valid until natstomp stops (for a permanent token, run natstomp admin-token)"
	if token = auth.DeriveAdminToken(config.Cluster.Token); token != "" {
		return token, "derived from cluster.token, valid on all nodes (to replace it, run natstomp admin-token)", token.Store(storeDir)
	}
	if config.RequiresLogin() {
		if err := auth.RevokeLoggedAdminToken(storeDir); err != nil {
			return auth.NewAdminToken(), unstored, err
		}
	}
	if token, err = auth.LoadOrCreateAdminToken(storeDir); err != nil {
		return token, unstored, err
	}
	if !config.RequiresLogin() {
		_ = auth.MarkAdminTokenAsLogged(storeDir) // The token must stay usable on a read-only or full disk.
	}
	return token, "generated, kept in " + auth.StoredAdminTokenPath(storeDir) + " (to replace it, run natstomp admin-token)", nil
}
