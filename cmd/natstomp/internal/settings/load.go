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
	"github.com/natstomp/natstomp/connector/resolve"
	"github.com/natstomp/natstomp/connector/textfile"
)

// LoadedConfig is a valid configuration, with information about where it came from.
type LoadedConfig struct {
	Config   connector.Config
	File     string   // the configuration file, or "" if there is none
	Warnings []string // problems that do not prevent a start

	IsTemporary bool // --temporary was given

	EnvVarNames, FlagNames []string // the sorted names of the variables and flags that are in effect

	profile string            // the value of the setting profile
	sources map[string]source // where each value came from, by path
}

// loader merges the layers of the configuration: defaults, profile, file, environment and flags. It can be used only
// once.
type loader struct {
	environ      []string       // "NAME=value" entries, as returned by os.Environ
	searchPaths  []string       // files to try if none is specified
	flags        *pflag.FlagSet // populated by addSettingFlags
	cgroupMemory uint64         // see cli.Process
	isLenient    bool           // use the readable parts of a broken configuration file

	keys         []settingKey
	valuesByPath map[string]any    // parsed values by path; later layers overwrite earlier ones
	sources      map[string]source // where each value, section and list item came from, by path
	errs         Errors
	warnings     []string
}

// defaultSearchPaths returns the files to try, in order, if no configuration file is specified.
func defaultSearchPaths() []string {
	return []string{"natstomp.yaml", "/etc/natstomp/natstomp.yaml"}
}

func newLoader(p cli.Process, flags *pflag.FlagSet) *loader {
	return &loader{
		environ:      p.Environ,
		cgroupMemory: p.CgroupMemory,
		searchPaths:  defaultSearchPaths(),
		flags:        flags,
		keys:         configKeys(),
		valuesByPath: map[string]any{},
		sources:      map[string]source{},
	}
}

// load merges and validates the configuration. If it is invalid, the error is of type Errors. explicitFile is the file
// given on the command line, if any.
func (l *loader) load(explicitFile string) (LoadedConfig, error) {
	config, file, err := l.merge(explicitFile)
	if err != nil {
		return LoadedConfig{}, err
	}
	l.validate(config)
	if len(l.errs) > 0 {
		l.errs.sort()
		return LoadedConfig{}, l.errs
	}
	return LoadedConfig{
		Config: config.Config, File: file, Warnings: l.warnings, profile: config.Profile, sources: l.sources,
		EnvVarNames: l.sourceNames(sourceKindEnv), FlagNames: l.sourceNames(sourceKindFlag), IsTemporary: l.isTemporary(),
	}, nil
}

// Check validates the text of a configuration file and the files that it names, without the environment and flags. If
// the configuration is invalid, the error is of type Errors.
func Check(text []byte) error {
	l := newLoader(cli.Process{}, &pflag.FlagSet{})
	f := newFileParser("", l.keys)
	f.parse(string(text))
	l.searchPaths, l.errs, l.sources, l.valuesByPath = nil, f.errs, f.sources, f.values
	_, err := l.load("")
	return err
}

// sourceNames returns the sorted names of the variables (kind sourceKindEnv) or flags (kind sourceKindFlag) whose
// values are in effect.
func (l *loader) sourceNames(sourceKind int) []string {
	var names []string
	for _, s := range l.sources {
		if s.kind == sourceKind {
			names = append(names, s.name)
		}
	}
	slices.Sort(names)
	return names
}

// merge applies all layers and returns the resulting configuration and the name of its file. Invalid values are skipped
// and recorded in l.errs.
func (l *loader) merge(explicitFile string) (commandConfig, string, error) {
	config := defaultCommandConfig()
	file, err := l.loadFile(explicitFile)
	if err != nil {
		return config, "", err
	}
	l.loadKubeMQ()
	l.loadNATSEnv()
	l.loadEnv()
	l.loadFlags()
	if l.isTemporary() {
		l.loadTemporary()
	}
	l.dropUnusedCreds()
	l.loadProfile()
	l.loadMemoryLimit()
	for _, k := range l.keys {
		if value, ok := l.valuesByPath[k.path]; ok {
			k.fieldInConfig(&config).Set(reflect.ValueOf(value))
		}
	}
	return config, file, nil
}

// loadFile finds and applies the configuration file. It returns the file's name, or "" if there is none.
func (l *loader) loadFile(explicitFile string) (string, error) {
	name, err := l.findFile(explicitFile)
	if err != nil && l.isLenient {
		l.addError(source{kind: sourceKindFile}, "", "", err.Error(), "")
		return "", nil
	}
	if err != nil || name == "" {
		return "", err
	}
	f := readFile(name, l.keys)
	if l.isLenient && len(f.values) == 0 {
		f.parseSectionsSeparately()
	}
	l.errs = append(l.errs, f.errs...)
	maps.Copy(l.sources, f.sources)
	maps.Copy(l.valuesByPath, f.values)
	return name, nil
}

func (l *loader) findFile(explicitFile string) (string, error) {
	if explicitFile == "" {
		explicitFile = cli.Process{Environ: l.environ}.Getenv(configFileEnvVar)
	}
	if explicitFile != "" || l.isTemporary() { // A test must not depend on the files that a machine happens to have.
		return explicitFile, nil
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

// addError records an error in the value that source s gives for path.
func (l *loader) addError(s source, path, value, reason, hint string) {
	l.errs = append(l.errs, settingError{source: s, FieldError: connector.FieldError{Path: path, Value: value, Reason: reason, Hint: hint}})
}

// validate records the errors that can only be found after all layers are merged.
func (l *loader) validate(config commandConfig) {
	var fieldErrs connector.FieldErrors
	if errors.As(config.Validate(), &fieldErrs) {
		invalidPaths := l.errs.invalidPaths()
		for _, f := range fieldErrs {
			if !hasRelatedPath(invalidPaths, f.Path) {
				l.errs = append(l.errs, settingError{source: l.sourceOf(f.Path), FieldError: f})
			}
		}
	}
	l.checkNATSURLVariable()
	l.checkListeners(config)
	l.checkFiles(config)
	l.checkAuth(config)
	l.checkPolicy(config)
}

// checkListeners records an error if all STOMP listeners and the NATS gateway are disabled. The validation of
// connector.Config does not check this, because a Go program that embeds natstomp may run it without listeners.
func (l *loader) checkListeners(config commandConfig) {
	c := config.Listeners
	for _, address := range []string{c.TCP.Address, c.TLS.Address, c.WS.Address, c.WSS.Address, c.NATS.Address} {
		if address != "" && address != "off" {
			return
		}
	}
	l.addError(l.sourceOf("listeners.tcp.address"), "listeners.tcp.address", "",
		"all STOMP listeners are disabled", "set the address of at least one listener, such as 127.0.0.1:61613")
}

// checkFiles verifies that all files named in the configuration are readable.
func (l *loader) checkFiles(config commandConfig) {
	for _, k := range l.keys {
		var names []string
		switch v := k.fieldInConfig(&config).Interface().(type) {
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

// checkAuth parses the files of each authentication method, unless the auth section already has errors.
func (l *loader) checkAuth(config commandConfig) {
	for _, f := range l.errs {
		if isDescendantPath(f.Path, "auth") {
			return
		}
	}
	for _, method := range config.Auth.Methods() {
		path := "auth." + method
		if method == auth.ModeUsers {
			path = "auth.users_file"
		}
		if err := auth.CheckConfig(config.Auth, method); err != nil {
			for reason := range strings.SplitSeq(err.Error(), "\n") {
				l.addError(l.sourceOf(path), path, "", reason, "")
			}
		}
	}
}

// checkPolicy parses the policy and its model in the same way as the server does at startup.
func (l *loader) checkPolicy(config commandConfig) {
	a := config.Authz
	if a.Policy == "" {
		return
	}
	text, err := textfile.Read(a.Policy, authz.MaxPolicyBytes)
	if err == nil {
		err = resolve.CheckPolicy(config.Authz, a.Policy, text)
	}
	var (
		pathErr   *fs.PathError
		policyErr *authz.PolicyError
	)
	switch {
	case err == nil:
	case errors.As(err, &pathErr):
		key := "authz.model"
		if text == nil {
			key = "authz.policy"
		}
		if checkReadable(pathErr.Path) == "" { // Otherwise checkFiles reports the file.
			l.addError(l.sourceOf(key), key, pathErr.Path, "cannot be read: "+pathErr.Err.Error(), "")
		}
	case errors.As(err, &policyErr):
		for _, f := range policyErr.Errors {
			linePrefix := ""
			if f.Line > 0 {
				linePrefix = fmt.Sprintf("line %d: ", f.Line)
			}
			l.addError(l.sourceOf("authz.policy"), "authz.policy", a.Policy, linePrefix+f.Text, "")
		}
	default:
		reason := strings.TrimPrefix(err.Error(), "authz.model: ")
		l.addError(l.sourceOf("authz.model"), "authz.model", a.Model, "is not a valid Casbin model: "+reason, "")
	}
}

// isFileSetting reports whether the given value of k is the path of a file to read.
func isFileSetting(k settingKey, value string) bool {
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

// set stores the value of the setting at path, and records that the value came from s. It replaces any value from a
// source of lower precedence. If the old value was a list, the recorded sources of its items are deleted too.
func (l *loader) set(path string, value any, s source) {
	l.valuesByPath[path] = value
	maps.DeleteFunc(l.sources, func(otherPath string, _ source) bool { return isDescendantPath(otherPath, path) })
	l.sources[path] = s
}

// sourceOf returns where the value at path came from. A setting with its default value has no source of its own. For
// such a setting, sourceOf returns the position of the closest enclosing section that appears in the file.
func (l *loader) sourceOf(path string) source {
	if s, ok := l.sources[path]; ok {
		return s
	}
	for ancestor := path; ancestor != ""; {
		ancestor = parentPath(ancestor)
		if s, ok := l.sources[ancestor]; ok && ancestor != "" {
			return s
		}
	}
	return source{kind: sourceKindDefault}
}

// DescribeFile returns the name of the configuration file, or a text saying that there is none.
func (l LoadedConfig) DescribeFile() string {
	if l.File == "" {
		return "no configuration file"
	}
	return l.File
}

// currentStringValue returns the value that a string setting has at this stage of loading. It returns the default if no
// source has set the value yet.
func (l *loader) currentStringValue(path string) string {
	if text, ok := l.valuesByPath[path].(string); ok {
		return text
	}
	config := defaultCommandConfig()
	for _, k := range l.keys {
		if k.path == path {
			return k.fieldInConfig(&config).String()
		}
	}
	return ""
}

func (l *loader) warn(format string, args ...any) {
	l.warnings = append(l.warnings, fmt.Sprintf(format, args...))
}
