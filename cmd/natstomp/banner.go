package main

import (
	"fmt"
	"strings"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
	"github.com/natstomp/natstomp/connector"
)

// startupBanner is what an operator wants to know after a start.
func startupBanner(b buildInfo, config settings.Loaded, status connector.Status) string {
	var text strings.Builder
	line := func(name, value string) { fmt.Fprintf(&text, "  %-14s %s\n", name, value) }
	fmt.Fprintf(&text, "natstomp %s\n", b.version)
	line("configuration", config.DescribeFile())
	if len(config.Variables) > 0 {
		line("variables", strings.Join(config.Variables, ", "))
	}
	if len(config.Flags) > 0 {
		line("flags", strings.Join(config.Flags, ", "))
	}
	for _, l := range status.Listeners {
		line(l.Name, l.Address)
	}
	n := status.NATS
	if n.Mode == "embedded" {
		line("nats", "embedded nats-server "+n.ServerVersion+", store "+n.StoreDir)
		line("nats clients", describeNATSListener(n.ClientAddress))
	} else {
		line("nats", describeExternalNATS(n))
	}
	if status.Durability != "" {
		line("durability", describeDurability(status.Durability))
	}
	line("identity", describeAuthMode(status.AuthMode))
	if status.NotReady == "" {
		text.WriteString("ready\n")
	} else {
		fmt.Fprintf(&text, "not ready, trying on: %s\n", status.NotReady)
	}
	return text.String()
}

func describeNATSListener(address string) string {
	if address == "" {
		return "off"
	}
	return "nats://" + address
}

// describeExternalNATS says which NATS outside it is.
func describeExternalNATS(n connector.NATSStatus) string {
	if n.ServerVersion == "" {
		return "external, at " + n.Address + ", not connected"
	}
	text := "external nats-server " + n.ServerVersion + " " + n.ServerName
	if n.Cluster != "" {
		text += " of the cluster " + n.Cluster
	}
	text += ", at " + n.Address
	if n.Replicas > 0 {
		text += fmt.Sprintf(", new streams with replicas: %d", n.Replicas)
	}
	return text
}

// describeDurability says what a RECEIPT for a stored message means.
func describeDurability(level string) string {
	meaning := "stored by NATS as this says"
	if strings.HasPrefix(level, "nats;r=") {
		meaning = "stored by NATS with these replicas"
	}
	switch level {
	case "fsync":
		meaning = "on disk"
	case "os":
		meaning = "written to the operating system, which puts it on disk within about a second"
	case "memory":
		meaning = "in memory only"
	}
	return level + ": a RECEIPT means that a stored message is " + meaning
}

// describeAuthMode says who may connect.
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
