package settings

import (
	"slices"
	"strings"
)

// temporaryFlag is the name of the flag that turns the configuration into that of a throwaway broker.
const temporaryFlag = "temporary"

// AddTemporaryFlag adds --temporary. With that flag, the caller of Load must provide the data directory.
func (s *Source) AddTemporaryFlag() {
	s.command.Flags().Bool(temporaryFlag, false, "run a throwaway broker for tests, and print its addresses as JSON")
}

func (l *loader) isTemporary() bool {
	isSet, _ := l.flags.GetBool(temporaryFlag) // Most commands do not have the flag.
	return isSet
}

// belongsToInstallation reports whether a setting ties a node to the data, files or servers of an installation.
func belongsToInstallation(path string) bool {
	if isDescendantPath(path, "nats") {
		return path != "nats.publish_timeout" && path != "nats.embedded.users" && path != "nats.embedded.listen"
	}
	return isDescendantPath(path, "cluster") || path == "log.audit" || path == "tracing.endpoint"
}

// loadTemporary applies --temporary. It overrides the file and the environment, which may describe a production node,
// but not the other flags.
func (l *loader) loadTemporary() {
	for _, path := range []string{"nats.url", "nats.context", "nats.embedded.store_dir", "cluster.listen"} {
		if s := l.sources[path]; s.kind == sourceKindFlag {
			l.addError(s, path, "", "cannot be combined with --temporary", "")
		}
	}
	var ignored []string
	override := source{kind: sourceKindProfile, name: "--" + temporaryFlag}
	for _, k := range l.keys {
		_, isSet := l.valuesByPath[k.path]
		isAddress := k.path == "nats.embedded.listen" || isDescendantPath(k.path, "listeners") && strings.HasSuffix(k.path, ".address")
		switch {
		case l.sources[k.path].kind == sourceKindFlag:
		case isAddress && !slices.Contains([]string{"", "off"}, l.currentStringValue(k.path)):
			l.set(k.path, "127.0.0.1:0", override)
		case isSet && belongsToInstallation(k.path):
			ignored = append(ignored, k.path)
			delete(l.valuesByPath, k.path)
			delete(l.sources, k.path)
		}
	}
	natsUsers, _ := l.valuesByPath["nats.embedded.users"].([]string)
	hasNATSLogin := len(natsUsers) > 0 || l.currentStringValue("nats.embedded.config_file") != ""
	requiresLogin := l.currentStringValue("auth.mode") != "none" ||
		l.currentStringValue("listeners.tls.client_ca_file") != "" || l.currentStringValue("listeners.nats.client_ca_file") != ""
	if requiresLogin && !hasNATSLogin && l.sources["nats.embedded.listen"].kind != sourceKindFlag {
		l.set("nats.embedded.listen", "off", override) // An address would be invalid.
	}
	if _, isSet := l.valuesByPath["nats.embedded.durability"]; !isSet {
		l.set("nats.embedded.durability", "memory", override)
	}
	if len(ignored) > 0 {
		l.warn("--temporary ignores %s", strings.Join(ignored, ", "))
	}
}
