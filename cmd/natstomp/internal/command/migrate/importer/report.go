package importer

import (
	"fmt"
	"regexp"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// report lists what was not carried over.
type report struct {
	access, settings section
}

// section is a part of the report. It groups the places in the input by reason.
type section struct {
	reasons        []string
	placesByReason map[string][]string
}

func (s *section) add(n *node, reason string) {
	if s.placesByReason == nil {
		s.placesByReason = map[string][]string{}
	}
	places, isKnown := s.placesByReason[reason]
	if !isKnown {
		s.reasons = append(s.reasons, reason)
	}
	if n != nil {
		if place := n.use().describe(); len(places) == 0 || places[len(places)-1] != place {
			places = append(places, place)
		}
	}
	s.placesByReason[reason] = places
}

// reportAccess adds an entry about logins or permissions. n is nil for a general remark.
func (r *report) reportAccess(n *node, reason string) { r.access.add(n, reason) }

// reportSetting adds any other entry. n is nil for a general remark.
func (r *report) reportSetting(n *node, reason string) { r.settings.add(n, reason) }

// skip marks n and all its descendants as used, because one entry of the report covers them. It returns n.
func skip(n *node) *node {
	n.use().walk(func(m *node) { m.isUsed = true })
	return n
}

// accessNames matches the names of the nodes that are about logins or permissions.
var accessNames = regexp.MustCompile(`(?i)auth[eo_]|user|permission|group|login|default_pass`)

// commonReasons explains why an unused node was not carried over. The first expression that matches its name applies.
var commonReasons = []struct {
	names  *regexp.Regexp
	reason string
}{
	{regexp.MustCompile(`^tags$`), "Tags give no access to natstomp's web UI. See listeners.admin.roles."},
	{regexp.MustCompile(`^tempDestinationAuth`), "In natstomp, temporary destinations need no permission."},
	{
		regexp.MustCompile(`^(persistence.*|dataDirectory|useJmx|brokerName|shutdownHooks|rabbit.*_version|product_.*|global_parameters|metadata)$`),
		"This applies only to the old broker. natstomp stores its messages in nats.embedded.store_dir.",
	},
	{regexp.MustCompile(`^management`), "natstomp has its own web UI and admin API. See listeners.admin."},
	{
		regexp.MustCompile(`^(systemUsage|memoryLimit|producerFlowControl|limits|vm_memory.*|disk_free.*)$`),
		"natstomp limits memory and storage differently. See https://natstomp.github.io/natstomp/reference/limits/.",
	},
	{
		regexp.MustCompile(`^(networkConnectors|ha-.*|cluster_.*|x-queue-type|x-quorum.*)$`),
		"A natstomp cluster replicates all queues. " +
			"See https://natstomp.github.io/natstomp/guides/high-availability/.",
	},
	{regexp.MustCompile(`^parameters$`), "natstomp has no shovels, federation, operator policies or limits for one virtual host."},
	{
		regexp.MustCompile(`^(x-expires|expires|auto_delete|gcInactiveDestinations|inactiveTime?outBeforeGC)$`),
		"Unused queues are not deleted, because moved messages may still be waiting for their consumers. See queues.expires.",
	},
	{
		regexp.MustCompile(`^(composite(Queue|Topic)|virtualTopic|destinationInterceptors|mirroredQueue|alternate-exchange)$`),
		"Messages are not forwarded as on the old broker. natstomp has exchanges, and virtual topics with the default names.",
	},
	{regexp.MustCompile(`^sslContext$`), "natstomp cannot read Java key stores. Export PEM files, and set listeners.tls."},
	{regexp.MustCompile(``), "natstomp has no such setting, or this command does not translate it."},
}

// reportUnused reports each unused node below n whose parent is used.
func (r *report) reportUnused(n *node) {
	if n.isUsed {
		for _, child := range n.children {
			r.reportUnused(child)
		}
		return
	}
	if n.parent == nil {
		r.reportAccess(n, "The file was not used, because the configuration does not refer to it or the command does not know its name.")
		return
	}
	s := &r.settings
	for m := n; m.parent != nil; m = m.parent {
		if accessNames.MatchString(m.name) {
			s = &r.access
		}
	}
	for _, common := range commonReasons {
		if common.names.MatchString(n.name) {
			s.add(n, common.reason)
			return
		}
	}
}

func (r *report) formatReport() []byte {
	var text []byte
	for i, s := range []section{r.access, r.settings} {
		text = fmt.Appendf(text, "%s\n\n", []string{"LOGINS AND PERMISSIONS", "OTHER SETTINGS"}[i])
		for _, reason := range s.reasons {
			text = fmt.Appendln(text, cli.SanitizeForTerminal(reason))
			for _, place := range s.placesByReason[reason] {
				text = fmt.Appendln(text, "   ", cli.SanitizeForTerminal(place))
			}
			text = append(text, '\n')
		}
	}
	return text
}
