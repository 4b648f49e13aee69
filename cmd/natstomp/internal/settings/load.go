package settings

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/auth"
)

// Loaded is a configuration that may be served.
type Loaded struct {
	Config   connector.Config
	File     string   // The configuration file, empty if there is none.
	Warnings []string // What the operator should change some day.

	Variables, Flags []string // The names of those that settings come from, sorted.

	sources map[string]source // where each value came from, by path
}

// loader puts the layers of the configuration together: defaults, file, environment, flags.
type loader struct {
	environ     []string       // "NAME=value", as os.Environ has them.
	searchPaths []string       // Files to look for when none is named.
	flags       *pflag.FlagSet // Made by addSettingFlags.

	keys     []key
	values   map[string]any    // parsed values by path; later layers overwrite earlier ones
	sources  map[string]source // Of the values in layers, by path; of entries also what is inside.
	errs     Errors
	warnings []string
}

// defaultSearchPaths are where the configuration is looked for when it is not named.
func defaultSearchPaths() []string {
	return []string{"natstomp.yaml", "/etc/natstomp/natstomp.yaml"}
}

func newLoader(environ []string, flags *pflag.FlagSet) *loader {
	return &loader{
		environ:     environ,
		searchPaths: defaultSearchPaths(),
		flags:       flags,
		keys:        configKeys(),
		values:      map[string]any{},
		sources:     map[string]source{},
	}
}

// load returns the configuration, or faults with all that is wrong with it. named is the file that the command line
// names, if any.
func (l *loader) load(named string) (Loaded, error) {
	config, file, err := l.merge(named)
	if err != nil {
		return Loaded{}, err
	}
	l.validate(config)
	if len(l.errs) > 0 {
		l.errs.sort()
		return Loaded{}, l.errs
	}
	return Loaded{config, file, l.warnings, l.sourceNames(fromEnv), l.sourceNames(fromFlag), l.sources}, nil
}

// sourceNames returns the names of all sources of a rank whose values are in force.
func (l *loader) sourceNames(rank int) []string {
	var names []string
	for _, s := range l.sources {
		if s.kind == rank {
			names = append(names, s.name)
		}
	}
	slices.Sort(names)
	return names
}

// merge reads all layers and returns what they amount to, and the name of the file. What is wrong inside a layer is
// among the faults then.
func (l *loader) merge(named string) (connector.Config, string, error) {
	config := connector.DefaultConfig()
	file, err := l.loadFile(named)
	if err != nil {
		return config, "", err
	}
	l.loadKubeMQ()
	l.loadNATSEnv()
	l.loadEnv()
	l.loadFlags()
	l.dropUnusedCreds()
	for _, k := range l.keys {
		if value, ok := l.values[k.path]; ok {
			k.fieldIn(&config).Set(reflect.ValueOf(value))
		}
	}
	return config, file, nil
}

// loadFile finds and reads the configuration file and returns its name.
func (l *loader) loadFile(named string) (string, error) {
	name, err := l.findFile(named)
	if err != nil || name == "" {
		return "", err
	}
	f := readFile(name, l.keys)
	l.errs = append(l.errs, f.errs...)
	maps.Copy(l.sources, f.sources)
	maps.Copy(l.values, f.values)
	return name, nil
}

func (l *loader) findFile(named string) (string, error) {
	if named == "" {
		named = cli.Process{Environ: l.environ}.Getenv(configVariable)
	}
	if named != "" {
		return named, nil
	}
	for _, name := range l.searchPaths {
		switch _, err := os.Stat(name); {
		case err == nil:
			return name, nil
		case !errors.Is(err, fs.ErrNotExist):
			return "", fmt.Errorf("looking for a configuration file: %w", err)
		}
	}
	return "", nil
}

// addError notes what is wrong with the value that s gives to path.
func (l *loader) addError(s source, path, value, reason, hint string) {
	l.errs = append(l.errs, settingError{source: s, Fault: connector.Fault{Path: path, Value: value, Reason: reason, Hint: hint}})
}

// validate notes the faults that show only when all layers are merged.
func (l *loader) validate(config connector.Config) {
	var invalid connector.Faults
	if errors.As(config.Validate(), &invalid) {
		unread := slices.Clone(l.errs)
		for _, f := range invalid {
			if !unread.covers(f.Path) {
				l.errs = append(l.errs, settingError{source: l.sourceOf(f.Path), Fault: f})
			}
		}
	}
	l.checkListeners(config)
	l.checkFiles(config)
	l.checkAuth(config)
	l.checkPolicy(config)
}

// checkListeners wants a listener that clients can reach: the package can do without, the command cannot.
func (l *loader) checkListeners(config connector.Config) {
	c := config.Listeners
	for _, address := range []string{c.TCP.Address, c.TLS.Address, c.WS.Address, c.WSS.Address} {
		if address != "" && address != "off" {
			return
		}
	}
	l.addError(l.sourceOf("listeners.tcp.address"), "listeners.tcp.address", "",
		"is off, and so are all other STOMP listeners", "give one an address, such as 127.0.0.1:61613")
}

// checkFiles opens the files that the configuration names.
func (l *loader) checkFiles(config connector.Config) {
	for _, k := range l.keys {
		var names []string
		switch v := k.fieldIn(&config).Interface().(type) {
		case string:
			names = []string{v}
		case []string:
			names = v
		}
		for _, name := range names {
			if name == "" || !isFileSetting(k, name) {
				continue
			}
			if k.path == "auth.jwt.public_key_files" {
				_, name = auth.CutAlgorithm(name)
			}
			if reason := checkReadable(name); reason != "" {
				l.addError(l.sourceOf(k.path), k.path, quoteValue(name, false), "cannot be read: "+reason, "")
			}
		}
	}
}

// checkAuth reads the files of auth, if nothing else is wrong there.
func (l *loader) checkAuth(config connector.Config) {
	for _, f := range l.errs {
		if isInside(f.Path, "auth") {
			return
		}
	}
	path := map[string]string{"users": "auth.users_file", "jwt": "auth.jwt"}[config.Auth.Mode]
	if err := auth.Check(config.AuthConfig()); err != nil {
		for reason := range strings.SplitSeq(err.Error(), "\n") {
			l.addError(l.sourceOf(path), path, "", reason, "")
		}
	}
}

// checkPolicy reads the policy and its model as a start would.
func (l *loader) checkPolicy(config connector.Config) {
	a := config.Authz
	if a.Policy == "" {
		return
	}
	text, err := os.ReadFile(a.Policy)
	if err == nil {
		err = config.CheckPolicy(a.Policy, text)
	}
	var (
		unread  *fs.PathError
		refused *authz.PolicyError
	)
	switch {
	case err == nil, errors.As(err, &unread): // A file that cannot be read is noted by checkFiles.
	case errors.As(err, &refused):
		for _, f := range refused.Faults {
			at := ""
			if f.Line > 0 {
				at = fmt.Sprintf("line %d: ", f.Line)
			}
			l.addError(l.sourceOf("authz.policy"), "authz.policy", a.Policy, at+f.Text, "")
		}
	default:
		reason := strings.TrimPrefix(err.Error(), "authz.model: ")
		l.addError(l.sourceOf("authz.model"), "authz.model", a.Model, "is no model: "+reason, "")
	}
}

// isFileSetting reports whether the value of k is the name of a file to read.
func isFileSetting(k key, value string) bool {
	switch k.path {
	case "nats.creds", "nats.nkey", "authz.model", "authz.policy":
		return true
	case "auth.jwt.jwks":
		return !strings.Contains(value, "://")
	}
	return strings.HasSuffix(k.path, "_file") || strings.HasSuffix(k.path, "_files")
}

func checkReadable(name string) (reason string) {
	f, err := os.Open(filepath.Clean(name))
	if err != nil {
		return cli.FileErrorReason(err)
	}
	defer func() { _ = f.Close() }()
	if info, err := f.Stat(); err == nil && info.IsDir() {
		return "is a directory"
	}
	return ""
}

// set stores a value and its source. It replaces the value of an earlier layer, including the sources of list items.
func (l *loader) set(path string, value any, s source) {
	l.values[path] = value
	maps.DeleteFunc(l.sources, func(at string, _ source) bool { return isInside(at, path) })
	l.sources[path] = s
}

// sourceOf returns where the value at path comes from. For a default it is the nearest section of the file.
func (l *loader) sourceOf(path string) source {
	if s, ok := l.sources[path]; ok {
		return s
	}
	for at := path; at != ""; {
		at = at[:max(strings.LastIndexAny(at, ".["), 0)]
		if s, ok := l.sources[at]; ok && at != "" {
			return s
		}
	}
	return source{kind: fromDefault}
}

// DescribeFile names the configuration file, or says that there is none.
func (l Loaded) DescribeFile() string {
	if l.File == "" {
		return "no file, defaults"
	}
	return l.File
}

// currentString returns the text at path of the layers merged so far.
func (l *loader) currentString(path string) string {
	if text, ok := l.values[path].(string); ok {
		return text
	}
	config := connector.DefaultConfig()
	for _, k := range l.keys {
		if k.path == path {
			return k.fieldIn(&config).String()
		}
	}
	return ""
}

func (l *loader) warn(format string, args ...any) {
	l.warnings = append(l.warnings, fmt.Sprintf(format, args...))
}
