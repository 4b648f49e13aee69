package main

import (
	"fmt"
	"strings"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/connector"
)

// formatStartupBanner returns the summary that serve prints after starting: the version, the sources of the
// configuration, the listeners, NATS, durability, authentication and readiness.
func formatStartupBanner(build buildInfo, config settings.LoadedConfig, status connector.Status) string {
	var text strings.Builder
	addLine := func(name, value string) { fmt.Fprintf(&text, "  %-14s %s\n", name, value) }
	fmt.Fprintf(&text, "natstomp %s\n", build.version)
	addLine("configuration", config.DescribeFile())
	if len(config.EnvVarNames) > 0 {
		addLine("variables", strings.Join(config.EnvVarNames, ", "))
	}
	if len(config.FlagNames) > 0 {
		addLine("flags", strings.Join(config.FlagNames, ", "))
	}
	for _, l := range status.Listeners {
		addLine(l.Name, l.Address)
	}
	natsStatus := status.NATS
	if natsStatus.Mode == "embedded" {
		addLine("nats", "embedded nats-server "+natsStatus.ServerVersion+", store "+natsStatus.StoreDir)
		addLine("nats clients", describeNATSListener(natsStatus.ClientAddress))
	} else {
		addLine("nats", describeExternalNATS(natsStatus))
	}
	if status.Durability != "" {
		addLine("durability", describeDurability(status.Durability))
	}
	addLine("identity", describeAuthMode(status.AuthMode))
	if status.NotReadyReason == "" {
		text.WriteString("ready\n")
	} else {
		fmt.Fprintf(&text, "not ready, trying on: %s\n", status.NotReadyReason)
	}
	return text.String()
}

func describeNATSListener(address string) string {
	if address == "" {
		return "off"
	}
	return "nats://" + address
}

// describeExternalNATS returns the banner text for an external NATS server or cluster.
func describeExternalNATS(natsStatus connector.NATSStatus) string {
	if natsStatus.ServerVersion == "" {
		return "external, at " + natsStatus.Address + ", not connected"
	}
	text := "external nats-server " + natsStatus.ServerVersion + " " + natsStatus.ServerName
	if natsStatus.Cluster != "" {
		text += " of the cluster " + natsStatus.Cluster
	}
	text += ", at " + natsStatus.Address
	if natsStatus.Replicas > 0 {
		text += fmt.Sprintf(", new streams with replicas: %d", natsStatus.Replicas)
	}
	return text
}

// describeDurability explains what a RECEIPT for a stored message guarantees at the given durability level.
func describeDurability(level string) string {
	receiptGuarantee := "stored by NATS as this says"
	if strings.HasPrefix(level, "nats;r=") {
		receiptGuarantee = "stored by NATS with these replicas"
	}
	switch level {
	case "fsync":
		receiptGuarantee = "on disk"
	case "os":
		receiptGuarantee = "written to the operating system, which puts it on disk within about a second"
	case "memory":
		receiptGuarantee = "in memory only"
	}
	return level + ": a RECEIPT means that a stored message is " + receiptGuarantee
}

// describeAuthMode explains how clients log in with the given auth.mode.
func describeAuthMode(mode string) string {
	switch mode {
	case "none":
		return "none: anyone may connect, every login and passcode is accepted"
	case "users":
		return "users: clients log in with a name and passcode of the users file"
	case "jwt":
		return "jwt: clients log in with a signed token"
	}
	return mode
}
