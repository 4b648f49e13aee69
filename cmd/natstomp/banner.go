package main

import (
	"context"
	"fmt"
	"io"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/connector"
)

// formatStartupBanner returns the summary that serve prints after starting: the version, the sources of the
// configuration, the listeners, the web UI, NATS, durability, authentication and readiness.
func formatStartupBanner(build buildInfo, config settings.LoadedConfig, status connector.Status, generated tokenBanner) string {
	var text strings.Builder
	addLine := func(name, value string) { fmt.Fprintf(&text, "  %-14s %s\n", name, value) }
	fmt.Fprintf(&text, "natstomp %s\n", build.version)
	addLine("configuration", config.DescribeFile())
	if len(config.EnvVarNames) > 0 {
		addLine("environment", strings.Join(config.EnvVarNames, ", "))
	}
	if len(config.FlagNames) > 0 {
		addLine("flags", strings.Join(config.FlagNames, ", "))
	}
	hasGateway := false
	for _, l := range status.Listeners {
		hasGateway = hasGateway || l.Name == "nats"
		addLine(strings.Replace(l.Name, "nats", "nats gateway", 1), l.Address)
		if l.Name == "admin" {
			addLine("web UI", webUIURL(l.Address, config.Config, generated.token))
			if generated.description != "" {
				addLine("admin token", generated.description)
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(status.FailedListeners)) {
		addLine("warning", status.FailedListeners[name])
	}
	natsStatus := status.NATS
	if natsStatus.Mode != "external" {
		addLine("nats", "embedded nats-server "+natsStatus.ServerVersion+", data directory "+natsStatus.StoreDir)
		addLine("nats clients", describeNATSListener(natsStatus.ClientAddress, config.Config.NATS.Embedded.Listen, hasGateway))
	} else {
		addLine("nats", describeExternalNATS(natsStatus))
	}
	if cluster := config.Config.Cluster; cluster.Enabled() {
		addLine("cluster", fmt.Sprintf("node %s, listening on %s", natsStatus.ServerName, cluster.Listen))
	}
	if status.Durability != "" {
		addLine("durability", describeDurability(status.Durability))
	}
	if limit := config.Config.MemoryLimit; limit != 0 {
		addLine("memory limit", limit.String())
	}
	addLine("auth", describeAuthMode(status.AuthMode))
	if status.NotReadyReason == "" {
		text.WriteString("ready\n")
	} else {
		fmt.Fprintf(&text, "not ready, retrying: %s\n", status.NotReadyReason)
	}
	return text.String()
}

// printWhenReady prints line as soon as the server is ready, unless ctx is done first.
func printWhenReady(ctx context.Context, w io.Writer, s server, line string) {
	const pollInterval = 100 * time.Millisecond
	for s.Ready() != nil {
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return
		}
	}
	_ = cli.WriteWithTimeout(w, line) // The log reports readiness too.
}

// webUIURL returns the URL at which a browser on this machine reaches the web UI. A generated token is in the URL's
// fragment, which browsers do not send to servers or proxies.
func webUIURL(adminAddress string, config connector.Config, token connector.Secret) string {
	u := url.URL{Scheme: "http", Host: cli.DialAddress(adminAddress), Path: "/"}
	if config.Listeners.Admin.CertFile != "" {
		u.Scheme = "https"
	}
	if token != "" {
		u.Fragment = "token=" + token.Reveal()
	}
	return u.String()
}

// describeNATSListener returns the banner text for the direct port. setting is the value of nats.embedded.listen.
func describeNATSListener(address, setting string, hasGateway bool) string {
	switch {
	case address != "":
		return "nats://" + address
	case hasGateway:
		return "only through the gateway (the direct port is closed)"
	case setting == "auto":
		return "off (logins close the direct port; listeners.nats admits NATS clients with the same logins)"
	}
	return "off"
}

// describeExternalNATS returns the banner text for an external NATS server or cluster.
func describeExternalNATS(natsStatus connector.NATSStatus) string {
	if natsStatus.ServerVersion == "" {
		return "external NATS at " + natsStatus.Address + ", not connected"
	}
	text := "external nats-server " + natsStatus.ServerVersion + " " + natsStatus.ServerName
	if natsStatus.Cluster != "" {
		text += " in cluster " + natsStatus.Cluster
	}
	text += " at " + natsStatus.Address
	if natsStatus.Replicas > 0 {
		text += ", " + cli.FormatCount(natsStatus.Replicas, "replica") + " for new streams"
	}
	return text
}

// describeDurability explains what a RECEIPT for a stored message guarantees at the given durability level.
func describeDurability(level string) string {
	receiptGuarantee := "stored by NATS"
	if strings.HasPrefix(level, "nats;r=") {
		receiptGuarantee = "stored by NATS with this number of replicas"
	} else if strings.HasPrefix(level, "fsync;r=") {
		receiptGuarantee = "synced to disk on a majority of this number of replicas"
	}
	switch level {
	case "fsync":
		receiptGuarantee = "synced to disk"
	case "os":
		receiptGuarantee = "written, and is synced to disk within about a second"
	case "memory":
		receiptGuarantee = "stored in memory only"
	}
	return level + " (a receipt confirms that a queue message is " + receiptGuarantee + ")"
}

// describeAuthMode explains how clients log in with the given auth.mode.
func describeAuthMode(mode string) string {
	switch mode {
	case "none":
		return "none (any login and passcode are accepted)"
	case "users":
		return "users (clients log in with a name and password from auth.users_file)"
	case "ldap":
		return "ldap (clients log in with a name and password from the directory)"
	case "jwt":
		return "jwt (clients log in with a JWT)"
	}
	return mode
}
