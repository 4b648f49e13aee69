package settings

import (
	"reflect"
	"strings"
	"time"

	"github.com/natstomp/natstomp/connector"
)

const envPrefix = "NATSTOMP_"

var flagNameReplacer = strings.NewReplacer(".", "-", "_", "-")

// settingKey describes one setting, that is, a leaf field of commandConfig.
type settingKey struct {
	path           string       // the dotted YAML path, such as "limits.body"
	fieldIndexPath []int        // the argument for reflect.Value.FieldByIndex on a commandConfig
	typ            reflect.Type // the type of the field
	isSecret       bool         // the value is never printed, and the setting has no flag
}

// configKeys returns all settings in the order of the fields of commandConfig.
func configKeys() []settingKey {
	return appendKeys(nil, reflect.TypeFor[commandConfig](), "", nil)
}

func appendKeys(keys []settingKey, t reflect.Type, prefix string, fieldIndexPath []int) []settingKey {
	for _, f := range sectionFields(t) {
		path := prefix + f.name
		fieldIndex := append(fieldIndexPath[:len(fieldIndexPath):len(fieldIndexPath)], f.index...)
		if isSection(f.typ) {
			keys = appendKeys(keys, f.typ, path+".", fieldIndex)
			continue
		}
		keys = append(keys, settingKey{path: path, fieldIndexPath: fieldIndex, typ: f.typ, isSecret: f.isSecret})
	}
	return keys
}

// sectionField describes a struct field that appears as a key in a YAML section.
type sectionField struct {
	name     string
	index    []int // the argument for reflect.Value.FieldByIndex
	typ      reflect.Type
	isSecret bool
	// hasNone is true for a limit whose zero value means that it was omitted. A written 0 becomes config.None.
	hasNone bool
}

// sectionFields returns the fields of the struct type t that have a yaml tag, including those of embedded structs.
func sectionFields(t reflect.Type) []sectionField {
	var fields []sectionField
	for _, f := range reflect.VisibleFields(t) {
		name := f.Tag.Get("yaml")
		if name == "" || name == "-" {
			continue
		}
		isSecret := f.Tag.Get("secret") == "true" || f.Type == reflect.TypeFor[connector.Secret]()
		fields = append(fields, sectionField{name, f.Index, f.Type, isSecret, f.Tag.Get("zero") == "none"})
	}
	return fields
}

// isSection reports whether t is a struct, which YAML represents as a mapping.
func isSection(t reflect.Type) bool { return t.Kind() == reflect.Struct }

// isStructList reports whether t is a slice of structs, such as queues.settings.
func isStructList(t reflect.Type) bool { return t.Kind() == reflect.Slice && isSection(t.Elem()) }

// isStringList reports whether t is a slice of scalar values.
func isStringList(t reflect.Type) bool { return t.Kind() == reflect.Slice && !isSection(t.Elem()) }

// envName returns the name of the setting's environment variable.
func (k settingKey) envName() string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(k.path, ".", "_"))
}

// fileEnvName returns the name of the setting's _FILE environment variable, which names a file that holds the value.
// Only secrets have this variable.
func (k settingKey) fileEnvName() string { return k.envName() + "_FILE" }

// flagName returns the name of the setting's flag, without the leading dashes.
func (k settingKey) flagName() string { return flagNameReplacer.Replace(k.path) }

// hasFlag reports whether the setting can be given on the command line. Secrets cannot, because other users of the
// machine can see command lines.
func (k settingKey) hasFlag() bool { return !k.isSecret && !isStructList(k.typ) }

// fieldInConfig returns the field of c that holds the setting.
func (k settingKey) fieldInConfig(c *commandConfig) reflect.Value {
	return reflect.ValueOf(c).Elem().FieldByIndex(k.fieldIndexPath)
}

// typeName returns the name that the help and the documentation use for settings of type t.
func typeName(t reflect.Type) string {
	switch {
	case t == reflect.TypeFor[time.Duration]():
		return "duration"
	case t == reflect.TypeFor[connector.Size]():
		return "size"
	case isStructList(t):
		return "objects"
	case isStringList(t):
		return "list"
	case t.Kind() == reflect.Bool:
		return "bool"
	case t.Kind() == reflect.Int:
		return "integer"
	case t.Kind() == reflect.Float64:
		return "number"
	}
	return "string"
}
