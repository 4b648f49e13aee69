package settings

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Source loads the configuration on behalf of a command, using the command's flags.
type Source struct {
	process cli.Process
	command *cobra.Command
	file    string // the configuration file given on the command line, if any

	// cachedConfig and cachedErrs are the result of the first call to Config.
	cachedConfig *connector.Config
	cachedErrs   Errors
}

const configFlagUsage = "configuration `file` [$" + configFileEnvVar + "] " +
	"(default: ./natstomp.yaml or /etc/natstomp/natstomp.yaml, if present)"

func newSource(c *cobra.Command, p cli.Process) *Source {
	s := &Source{process: p, command: c}
	c.Flags().StringVar(&s.file, "config", "", configFlagUsage)
	c.SetUsageFunc(printGroupedUsage)
	return s
}

// AddFlags adds --config and a flag for each setting to c.
func AddFlags(c *cobra.Command, p cli.Process) *Source {
	s := newSource(c, p)
	addSettingFlags(c.Flags())
	return s
}

// AddAuthFlags is like AddFlags, but adds only the settings of the auth section.
func AddAuthFlags(c *cobra.Command, p cli.Process) *Source {
	s := newSource(c, p)
	var allFlags pflag.FlagSet
	addSettingFlags(&allFlags)
	allFlags.VisitAll(func(f *pflag.Flag) {
		if flagSection(f) == "auth" {
			c.Flags().AddFlag(f)
		}
	})
	return s
}

// HideFlagsExcept hides the flags of all settings from the help, except for the settings with the given paths. Hidden
// flags are still accepted.
func (s *Source) HideFlagsExcept(paths ...string) {
	s.command.Flags().VisitAll(func(f *pflag.Flag) {
		v, isSetting := f.Value.(*settingFlag)
		f.Hidden = isSetting && !slices.Contains(paths, v.key.path)
	})
}

// Load reads and validates the configuration. If it is invalid, the error is of type Errors.
func (s *Source) Load() (LoadedConfig, error) {
	return newLoader(s.process, s.command.Flags()).load(s.file)
}

// loadAndWarn is like Load, but also prints warnings to stderr, even if the configuration is invalid.
func (s *Source) loadAndWarn() (LoadedConfig, error) {
	l := newLoader(s.process, s.command.Flags())
	loadedConfig, err := l.load(s.file)
	s.printWarnings(l)
	return loadedConfig, err
}

func (s *Source) printWarnings(l *loader) {
	for _, warning := range l.warnings {
		_, _ = fmt.Fprintf(s.process.Stderr, "warning: %s\n", warning)
	}
}

// Config returns the configuration for a command that uses only the settings and sections with the given paths. It
// fails with Errors if one of those settings or any flag is invalid, or if the file cannot be parsed. It ignores all
// other errors. The first call loads the configuration and prints its warnings to stderr.
func (s *Source) Config(paths ...string) (connector.Config, error) {
	if s.cachedConfig == nil {
		l := newLoader(s.process, s.command.Flags())
		config, _, err := l.merge(s.file)
		if err != nil {
			return connector.Config{}, err
		}
		l.validate(config)
		l.errs.sort()
		s.printWarnings(l)
		s.cachedConfig, s.cachedErrs = &config.Config, l.errs
	}
	errs := slices.DeleteFunc(slices.Clone(s.cachedErrs), func(e settingError) bool {
		return e.Path != "" && e.source.kind != sourceKindFlag && !slices.ContainsFunc(paths, func(path string) bool {
			return e.Path == path || isDescendantPath(e.Path, path) || isDescendantPath(path, e.Path)
		})
	})
	if len(errs) > 0 {
		return connector.Config{}, errs
	}
	return *s.cachedConfig, nil
}

// Lookup returns as much of the configuration as can be read. Use it in a command that needs the setting at path even
// when the configuration is broken. Lookup validates nothing, and opens no file except the configuration file.
//
// If an error in that file may have hidden the setting, Lookup prints a warning to stderr, and the setting has its
// default value. The exception is a --config file that does not exist: Lookup then fails, because the default could
// send the command to the wrong broker after a typo in the file name. Lookup never fails otherwise.
func (s *Source) Lookup(path string) (connector.Config, error) {
	l := newLoader(s.process, s.command.Flags())
	l.isLenient = true
	config, _, _ := l.merge(s.file) // A lenient loader records all errors in l.errs.
	_, isSet := l.valuesByPath[path]
	i := slices.IndexFunc(l.errs, func(e settingError) bool { return e.source.kind == sourceKindFile })
	if isSet || i < 0 {
		return config.Config, nil
	}
	if _, err := os.Stat(s.file); s.file != "" && errors.Is(err, fs.ErrNotExist) {
		return connector.Config{}, l.errs[i : i+1]
	}
	_, _ = fmt.Fprintf(s.process.Stderr, "warning: %v; using the default of %s\n", l.errs[i], path)
	return config.Config, nil
}
