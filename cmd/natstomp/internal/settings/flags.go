package settings

import (
	"reflect"
	"strings"
	"sync"

	"github.com/spf13/pflag"
)

// flagAliases maps the flag names of the nats command-line tool to the equivalent setting flags.
func flagAliases() map[string]string {
	return map[string]string{"context": "nats-context", "creds": "nats-creds"} //nolint:gosec // These are flag names, not credentials.
}

// settingFlag is the pflag.Value of a setting. It stores the flag's text and leaves the parsing to the loader. The
// loader can then report an invalid flag together with all errors in the file and the environment.
type settingFlag struct {
	key   settingKey
	text  string
	isSet bool
	// isApplied is set once loadFlags has applied the value. Some flags have a second name, and both names share one
	// settingFlag. isApplied keeps loadFlags from applying the value once for each name.
	isApplied bool
}

var _ pflag.Value = (*settingFlag)(nil)

// String returns the text from the command line, or "" if the flag was not given.
func (f *settingFlag) String() string {
	if f == nil || !f.isSet {
		return ""
	}
	return f.text
}

// Set stores the text. Repeating the flag of a list appends to the list.
func (f *settingFlag) Set(text string) error {
	if f.isSet && isStringList(f.key.typ) {
		text = f.text + "," + text
	}
	f.text, f.isSet = text, true
	return nil
}

// Type returns the type name shown in the help.
func (f *settingFlag) Type() string { return typeName(f.key.typ) }

// flagDefinition is the part of a setting's flag that all commands have in common.
type flagDefinition struct {
	key         settingKey
	name, usage string
}

// flagDefinitions returns the flags of all settings. Secrets and lists of structs, such as queues.settings, have none.
// The result is cached, because each start of the program adds these flags to dozens of commands.
var flagDefinitions = sync.OnceValue(func() (definitions []flagDefinition) {
	defaults := defaultCommandConfig()
	for _, k := range configKeys() {
		if k.hasFlag() {
			definitions = append(definitions, flagDefinition{k, k.flagName(), flagUsage(k, formatValue(k.fieldInConfig(&defaults)))})
		}
	}
	return definitions
})

// addSettingFlags adds the flags of all settings, and their aliases.
func addSettingFlags(flags *pflag.FlagSet) {
	for _, d := range flagDefinitions() {
		f := flags.VarPF(&settingFlag{key: d.key}, d.name, "", d.usage)
		if d.key.typ.Kind() == reflect.Bool {
			f.NoOptDefVal = "true"
		}
	}
	for alias, flagName := range flagAliases() {
		flags.Var(flags.Lookup(flagName).Value, alias, "alias for --"+flagName)
	}
}

// flagUsage returns the help text of a setting's flag, with its default and its environment variable.
func flagUsage(k settingKey, defaultText string) string {
	text := strings.TrimSuffix(descriptions[k.path], ".")
	if defaultText != "" && defaultText != "false" {
		text += " (default " + defaultText + ")"
	}
	return text + " [$" + k.envName() + "]"
}

// loadFlags applies the flags given on the command line.
func (l *loader) loadFlags() {
	l.flags.VisitAll(func(f *pflag.Flag) {
		v, ok := f.Value.(*settingFlag)
		if !ok || !f.Changed || v.isApplied {
			return
		}
		v.isApplied = true
		s := source{kind: sourceKindFlag, name: "--" + f.Name}
		value, err := parseText(v.key.typ, v.text)
		if err != nil {
			l.addError(s, v.key.path, quoteValue(v.text, false), err.Error(), "")
			return
		}
		l.set(v.key.path, value, s)
	})
}
