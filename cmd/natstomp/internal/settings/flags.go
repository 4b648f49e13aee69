package settings

import (
	"reflect"
	"strings"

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

// addSettingFlags adds a flag for each setting. Secrets and lists of structs, such as queues.settings, get no flag.
func addSettingFlags(flags *pflag.FlagSet) {
	defaults := defaultCommandConfig()
	for _, k := range configKeys() {
		if !k.hasFlag() {
			continue
		}
		v := &settingFlag{key: k}
		f := flags.VarPF(v, k.flagName(), "", flagUsage(k, formatValue(k.fieldInConfig(&defaults))))
		if k.typ.Kind() == reflect.Bool {
			f.NoOptDefVal = "true"
		}
		for alias, flagName := range flagAliases() {
			if flagName == k.flagName() {
				flags.Var(v, alias, "alias for --"+flagName)
			}
		}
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
