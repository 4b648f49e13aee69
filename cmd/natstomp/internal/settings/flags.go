package settings

import (
	"reflect"
	"strings"

	"github.com/spf13/pflag"

	"github.com/natstomp/natstomp/connector"
)

// flagAliases are further names of flags, as the nats command line tool has them.
func flagAliases() map[string]string {
	return map[string]string{"context": "nats-context", "creds": "nats-creds"} //nolint:gosec // Names, no credentials.
}

// settingFlag is the flag of a setting. It keeps what was written: whether that is good is found out with the faults
// of the file and the environment, so that all are reported at once.
type settingFlag struct {
	key         key
	defaultText string
	text        string
	isSet       bool
	loaded      bool // By loadFlags, which meets a flag again under its short name.
}

var _ pflag.Value = (*settingFlag)(nil)

// String returns what was written, or the default.
func (f *settingFlag) String() string {
	if f == nil || !f.isSet {
		return ""
	}
	return f.text
}

// Set keeps text. A list may be given in several parts.
func (f *settingFlag) Set(text string) error {
	if f.isSet && isStringList(f.key.typ) {
		text = f.text + "," + text
	}
	f.text, f.isSet = text, true
	return nil
}

// Type returns the word that help shows for the value.
func (f *settingFlag) Type() string { return typeName(f.key.typ) }

// addSettingFlags adds a flag for each setting that may have one.
func addSettingFlags(flags *pflag.FlagSet) {
	defaults := connector.DefaultConfig()
	for _, k := range configKeys() {
		if !k.hasFlag() {
			continue
		}
		v := &settingFlag{key: k, defaultText: formatValue(k.fieldIn(&defaults))}
		f := flags.VarPF(v, k.flagName(), "", flagUsage(k, v.defaultText))
		if k.typ.Kind() == reflect.Bool {
			f.NoOptDefVal = "true"
		}
		for short, long := range flagAliases() {
			if long == k.flagName() {
				flags.Var(v, short, "the same as --"+long)
			}
		}
	}
}

// flagUsage is the help text of a setting's flag.
func flagUsage(k key, initial string) string {
	text := strings.TrimSuffix(descriptions[k.path], ".")
	if initial != "" && initial != "false" {
		text += " (default " + initial + ")"
	}
	return text + " [$" + k.envName() + "]"
}

// loadFlags merges the flags of the command line.
func (l *loader) loadFlags() {
	l.flags.VisitAll(func(f *pflag.Flag) {
		v, ok := f.Value.(*settingFlag)
		if !ok || !f.Changed || v.loaded {
			return
		}
		v.loaded = true
		s := source{kind: fromFlag, name: "--" + f.Name}
		value, err := parseText(v.key.typ, v.text)
		if err != nil {
			l.addError(s, v.key.path, quoteValue(v.text, false), err.Error(), "")
			return
		}
		l.set(v.key.path, value, s)
	})
}
