package settings

import (
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/textfile"
)

// configFileEnvVar is the environment variable that names the configuration file.
const configFileEnvVar = "NATSTOMP_CONFIG"

// pathsByNATSEnvVar maps the supported variables of the nats command-line tool to setting paths.
func pathsByNATSEnvVar() map[string]string {
	return map[string]string{"NATS_URL": "nats.url", "NATS_CREDS": "nats.creds"} //nolint:gosec // These are variable names, not credentials.
}

// loadEnvVars applies the environment variables whose names start with prefix. For each variable, translate returns
// the path of a setting and its value. If the path is empty, the variable is skipped.
func (l *loader) loadEnvVars(prefix string, translate func(name, text string) (path string, value any)) {
	// Sorting makes the order of errors and warnings deterministic.
	for _, entry := range slices.Sorted(slices.Values(l.environ)) {
		name, text, ok := strings.Cut(entry, "=")
		if !ok || !strings.HasPrefix(name, prefix) {
			continue
		}
		if path, value := translate(name, text); path != "" {
			l.set(path, value, source{kind: sourceKindEnv, name: name})
		}
	}
}

// loadNATSEnv applies the variables of the nats command-line tool. Like that tool, it ignores empty values.
func (l *loader) loadNATSEnv() {
	pathsByVariable := pathsByNATSEnvVar()
	l.loadEnvVars("NATS_", func(name, text string) (string, any) {
		if text == "" {
			return "", nil
		}
		return pathsByVariable[name], text
	})
}

// dropUnusedCreds ignores the NATS_CREDS environment variable, with a warning, if no external NATS server is
// configured. This is not an error, because users often set the variable for other NATS tools.
func (l *loader) dropUnusedCreds() {
	if l.sources["nats.creds"].name != "NATS_CREDS" || l.currentStringValue("nats.url") != "" || l.currentStringValue("nats.context") != "" {
		return
	}
	delete(l.valuesByPath, "nats.creds")
	delete(l.sources, "nats.creds")
	l.warnings = append(l.warnings, "NATS_CREDS is ignored, because neither nats.url nor nats.context is set")
}

// checkNATSURLVariable records an error if NATS_URL would make the node ignore a configured data directory. The
// variable is often set for other NATS tools, and the node would then run without its messages.
func (l *loader) checkNATSURLVariable() {
	urlSource := l.sources["nats.url"]
	dirSource, hasDir := l.sources["nats.embedded.store_dir"]
	if urlSource.name == "NATS_URL" && hasDir {
		l.addError(urlSource, "nats.url", "",
			fmt.Sprintf("selects an external NATS server, but nats.embedded.store_dir (%v) selects the embedded one", dirSource),
			"to use the data directory, unset NATS_URL; to use the external server, remove nats.embedded.store_dir")
	}
}

// loadEnv applies the NATSTOMP_ variables.
func (l *loader) loadEnv() {
	e := &envParser{loader: l, keysByVariable: map[string]settingKey{}, keysByFileVariable: map[string]settingKey{}, variableByPath: map[string]string{}}
	for _, k := range l.keys {
		e.keysByVariable[k.envName()] = k
		e.knownVariableNames = append(e.knownVariableNames, k.envName())
		if k.isSecret {
			e.keysByFileVariable[k.fileEnvName()] = k
			e.knownVariableNames = append(e.knownVariableNames, k.fileEnvName())
		}
	}
	l.loadEnvVars(envPrefix, e.parseVariable)
}

// envParser parses the NATSTOMP_ environment variables.
type envParser struct {
	*loader
	keysByVariable     map[string]settingKey // all settings, by variable name
	keysByFileVariable map[string]settingKey // secrets, by the name of their _FILE variable
	knownVariableNames []string              // all valid variable names, for "did you mean" hints
	variableByPath     map[string]string     // for each setting that is set so far, the variable that set it
}

// parseVariable returns the path of the setting that an environment variable sets, and the parsed value. The path is
// empty if the variable is ignored or invalid. For an invalid variable, parseVariable also records an error.
func (e *envParser) parseVariable(name, text string) (string, any) {
	if name == configFileEnvVar || cli.IsClientEnvVar(name) || isKubernetesServiceVariable(name, text) {
		return "", nil
	}
	s := source{kind: sourceKindEnv, name: name}
	k, ok := e.keysByVariable[name]
	if !ok {
		if k, ok = e.keysByFileVariable[name]; !ok {
			e.addError(s, "", "", "unknown environment variable", e.suggestVariable(name))
			return "", nil
		}
		if text == "" {
			// A variable that ends in _FILE names a file that holds a secret. Treat the variable as unset if its value
			// is empty.
			return "", nil
		}
		if text, ok = e.readSecretFile(s, k, text); !ok {
			return "", nil
		}
	}
	if otherVariable, isDuplicate := e.variableByPath[k.path]; isDuplicate {
		e.addError(s, k.path, "", "is also set by "+otherVariable, "remove one of the variables")
		e.errs[len(e.errs)-1].isDuplicate = true
		return "", nil
	}
	e.variableByPath[k.path] = name
	if isStructList(k.typ) {
		e.addError(s, k.path, "", "can only be set in the configuration file", "")
		return "", nil
	}
	value, err := parseText(k.typ, text)
	if err != nil {
		e.addError(s, k.path, quoteValue(text, k.isSecret), err.Error(), "")
		return "", nil
	}
	if isProtection(k.path) && isEmptyValue(value) && !isEmptyValue(e.valuesByPath[k.path]) {
		e.addError(s, k.path, "", "is empty, which would remove the value that the configuration file sets",
			"give the variable a value or unset it; to do without the setting, remove it from the file")
		return "", nil
	}
	return k.path, value
}

// isProtection reports whether a setting keeps someone out, or records who got in. An empty variable must not remove
// such a setting, because Compose and shells turn a missing variable into an empty one.
func isProtection(path string) bool {
	switch path {
	case "auth.jwt.audience", "auth.jwt.issuer", "auth.jwt.roles_claim", "auth.ldap.user_filter", "auth.ldap.group_base",
		"authz.policy", "authz.model", "listeners.admin.tokens", "listeners.ws.origins", "cluster.token",
		"nats.embedded.users", "nats.embedded.config_file", "log.audit":
		return true
	}
	return strings.HasSuffix(path, "ca_file") || strings.HasSuffix(path, ".cert_file")
}

// isEmptyValue reports whether value, which is a string, a list or nil, has no content.
func isEmptyValue(value any) bool { return value == nil || reflect.ValueOf(value).Len() == 0 }

func (e *envParser) suggestVariable(name string) string {
	if k, ok := e.keysByVariable[strings.TrimSuffix(name, "_FILE")]; ok {
		return "only secrets have a _FILE variable; use " + k.envName()
	}
	return suggestName(name, e.knownVariableNames)
}

// readSecretFile returns the secret in a file. If the setting is a list, line ends in the file separate items just as
// commas do. On failure readSecretFile records an error and returns false.
func (e *envParser) readSecretFile(s source, k settingKey, fileName string) (string, bool) {
	text, err := textfile.ReadSecret(fileName)
	switch {
	case err != nil:
		e.addError(s, k.path, quoteValue(fileName, false), "cannot be read: "+cli.FileErrorReason(err), "")
		return "", false
	case text == "":
		e.addError(s, k.path, quoteValue(fileName, false), "is an empty file", "")
		return "", false
	}
	if k.typ == reflect.TypeFor[[]string]() {
		text = strings.Join(strings.FieldsFunc(text, func(r rune) bool { return r == '\r' || r == '\n' }), ",")
	}
	return text, true
}

// These patterns match the environment variables that Kubernetes injects for every service in the namespace. For a
// service named natstomp, those variables start with NATSTOMP_ and would be mistaken for settings.
var (
	serviceHostPattern = regexp.MustCompile(`_(SERVICE_HOST|SERVICE_PORT(_[A-Z0-9_]+)?)$`)
	servicePortPattern = regexp.MustCompile(`_PORT(_[0-9]+_(TCP|UDP|SCTP)(_(PROTO|PORT|ADDR))?)?$`)
	serviceURLPattern  = regexp.MustCompile(`^(tcp|udp|sctp)://`)
)

// isKubernetesServiceVariable reports whether a variable was injected by Kubernetes and must be ignored.
func isKubernetesServiceVariable(name, text string) bool {
	if serviceHostPattern.MatchString(name) {
		return true
	}
	m := servicePortPattern.FindStringSubmatch(name)
	return m != nil && (m[1] != "" || serviceURLPattern.MatchString(text))
}
