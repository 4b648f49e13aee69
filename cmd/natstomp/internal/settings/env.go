package settings

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// Variables that are no settings.
const configVariable = "NATSTOMP_CONFIG"

// natsVariables are those of the nats command line tool that count here too.
func natsVariables() map[string]string {
	return map[string]string{"NATS_URL": "nats.url", "NATS_CREDS": "nats.creds"} //nolint:gosec // Names, no credentials.
}

// loadVariables merges the variables whose names begin with prefix. translate returns the path and the value of one, or
// an empty path if it sets nothing.
func (l *loader) loadVariables(prefix string, translate func(name, text string) (path string, value any)) {
	// Sorting makes the order of errors and warnings deterministic.
	for _, entry := range slices.Sorted(slices.Values(l.environ)) {
		name, text, ok := strings.Cut(entry, "=")
		if !ok || !strings.HasPrefix(name, prefix) {
			continue
		}
		if path, value := translate(name, text); path != "" {
			l.set(path, value, source{kind: fromEnv, name: name})
		}
	}
}

// loadNATSEnv merges the variables of the nats command line tool. Empty ones count as not set there, and here.
func (l *loader) loadNATSEnv() {
	known := natsVariables()
	l.loadVariables("NATS_", func(name, text string) (string, any) {
		if text == "" {
			return "", nil
		}
		return known[name], text
	})
}

// dropUnusedCreds forgets NATS_CREDS where there is no NATS to use them with: they are in many a shell for other tools.
func (l *loader) dropUnusedCreds() {
	if l.sources["nats.creds"].name != "NATS_CREDS" || l.currentString("nats.url") != "" || l.currentString("nats.context") != "" {
		return
	}
	delete(l.values, "nats.creds")
	delete(l.sources, "nats.creds")
	l.warnings = append(l.warnings, "NATS_CREDS has no effect: natstomp embeds its NATS server unless nats.url or nats.context is set")
}

// loadEnv merges the variables of natstomp.
func (l *loader) loadEnv() {
	e := &envLayer{loader: l, keysByVariable: map[string]key{}, keysByFileVariable: map[string]key{}, variableByPath: map[string]string{}}
	for _, k := range l.keys {
		e.keysByVariable[k.envName()] = k
		e.knownNames = append(e.knownNames, k.envName())
		if k.secret {
			e.keysByFileVariable[k.envFileName()] = k
			e.knownNames = append(e.knownNames, k.envFileName())
		}
	}
	l.loadVariables(envPrefix, e.parseVariable)
}

// envLayer reads the variables of natstomp.
type envLayer struct {
	*loader
	keysByVariable     map[string]key    // Settings by their variable,
	keysByFileVariable map[string]key    // secrets by the variable that names their file,
	knownNames         []string          // and all these names.
	variableByPath     map[string]string // Variable that has set a path.
}

// parseVariable returns the path and the value that a variable sets, or notes what is wrong with it.
func (e *envLayer) parseVariable(name, text string) (string, any) {
	if name == configVariable || cli.IsClientVariable(name) || isKubernetesServiceVariable(name, text) {
		return "", nil
	}
	s := source{kind: fromEnv, name: name}
	k, ok := e.keysByVariable[name]
	if !ok {
		if k, ok = e.keysByFileVariable[name]; !ok {
			e.addError(s, "", "", "is not a known variable", e.suggestVariable(name))
			return "", nil
		}
		if text == "" {
			return "", nil // No file is named.
		}
		if text, ok = e.readSecretFile(s, k, text); !ok {
			return "", nil
		}
	}
	if other, twice := e.variableByPath[k.path]; twice {
		e.addError(s, k.path, "", "is also set by "+other, "keep one of the two")
		e.errs[len(e.errs)-1].isDuplicate = true
		return "", nil
	}
	e.variableByPath[k.path] = name
	if isEntryList(k.typ) {
		e.addError(s, k.path, "", "can be set in the configuration file only", "")
		return "", nil
	}
	value, err := parseText(k.typ, text)
	if err != nil {
		e.addError(s, k.path, quoteValue(text, k.secret), err.Error(), "")
		return "", nil
	}
	return k.path, value
}

func (e *envLayer) suggestVariable(name string) string {
	if k, ok := e.keysByVariable[strings.TrimSuffix(name, "_FILE")]; ok {
		return "only secrets have such a variable; set " + k.envName()
	}
	return suggestName(name, e.knownNames)
}

// readSecretFile returns the contents of the file with a secret. One line end after it does not belong to it; in a file
// with a list, line ends separate as commas do.
func (e *envLayer) readSecretFile(s source, k key, name string) (string, bool) {
	content, err := os.ReadFile(name)
	text := strings.TrimSuffix(strings.TrimSuffix(string(content), "\n"), "\r")
	switch {
	case err != nil:
		e.addError(s, k.path, quoteValue(name, false), "cannot be read: "+cli.FileErrorReason(err), "")
		return "", false
	case text == "":
		e.addError(s, k.path, quoteValue(name, false), "is an empty file", "")
		return "", false
	}
	if k.typ == reflect.TypeFor[[]string]() {
		text = strings.NewReplacer("\r\n", ",", "\n", ",").Replace(text)
	}
	return text, true
}

// Kubernetes sets such variables in every container for each service of its namespace; for one called natstomp they
// begin like ours.
var (
	serviceHostPattern = regexp.MustCompile(`_(SERVICE_HOST|SERVICE_PORT(_[A-Z0-9_]+)?)$`)
	servicePortPattern = regexp.MustCompile(`_PORT(_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)?$`)
	serviceURLPattern  = regexp.MustCompile(`^(tcp|udp|sctp)://`)
)

// isKubernetesServiceVariable reports whether a variable comes from Kubernetes and means nothing here.
func isKubernetesServiceVariable(name, text string) bool {
	if serviceHostPattern.MatchString(name) {
		return true
	}
	m := servicePortPattern.FindStringSubmatch(name)
	return m != nil && (m[1] != "" || serviceURLPattern.MatchString(text))
}
