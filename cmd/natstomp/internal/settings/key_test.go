package settings

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector"
)

func TestKeys(t *testing.T) {
	t.Parallel()
	keysByPath := map[string]settingKey{}
	for _, k := range configKeys() {
		keysByPath[k.path] = k
	}
	if got := len(keysByPath); got < 90 {
		t.Errorf("got %d keys, want at least 90", got)
	}
	for path, want := range map[string]struct {
		env, flag, typ string
		isSecret       bool
	}{
		"allow_insecure":              {"NATSTOMP_ALLOW_INSECURE", "allow-insecure", "bool", false},
		"listeners.tcp.address":       {"NATSTOMP_LISTENERS_TCP_ADDRESS", "listeners-tcp-address", "string", false},
		"listeners.ws.paths":          {"NATSTOMP_LISTENERS_WS_PATHS", "listeners-ws-paths", "list", false},
		"limits.body":                 {"NATSTOMP_LIMITS_BODY", "limits-body", "size", false},
		"limits.frame_before_connect": {"NATSTOMP_LIMITS_FRAME_BEFORE_CONNECT", "limits-frame-before-connect", "size", false},
		"limits.connections":          {"NATSTOMP_LIMITS_CONNECTIONS", "limits-connections", "integer", false},
		"limits.heartbeat":            {"NATSTOMP_LIMITS_HEARTBEAT", "limits-heartbeat", "duration", false},
		"queues.settings":             {"NATSTOMP_QUEUES_SETTINGS", "queues-settings", "objects", false},
		"auth.jwt.hmac_secret":        {"NATSTOMP_AUTH_JWT_HMAC_SECRET", "auth-jwt-hmac-secret", "string", true},
		"nats.password":               {"NATSTOMP_NATS_PASSWORD", "nats-password", "string", true},
		"nats.token":                  {"NATSTOMP_NATS_TOKEN", "nats-token", "string", true},
		"nats.embedded.users":         {"NATSTOMP_NATS_EMBEDDED_USERS", "nats-embedded-users", "list", true},
	} {
		k, ok := keysByPath[path]
		if !ok {
			t.Errorf("%s is not a setting", path)
			continue
		}
		if k.envName() != want.env || k.flagName() != want.flag || typeName(k.typ) != want.typ || k.isSecret != want.isSecret {
			t.Errorf("%s: got %s, %s, %s, secret %v, want %v", path, k.envName(), k.flagName(), typeName(k.typ), k.isSecret, want)
		}
		if got := k.hasFlag(); got == (want.isSecret || want.typ == "objects") {
			t.Errorf("%s: has a flag: %v", path, got)
		}
	}
}

// TestSecretsAreMarked checks that every setting whose name suggests a secret is marked as secret.
func TestSecretsAreMarked(t *testing.T) {
	t.Parallel()
	for _, k := range configKeys() {
		name := k.path[strings.LastIndex(k.path, ".")+1:]
		for _, word := range []string{"password", "secret", "token", "passphrase", "seed"} {
			if slices.Contains(strings.Split(name, "_"), word) && k.typ.Kind() == reflect.String && !k.isSecret {
				t.Errorf("%s is not marked as secret", k.path)
			}
		}
	}
}

func TestNamesAreUnique(t *testing.T) {
	t.Parallel()
	settingByEnvVar := map[string]string{configFileEnvVar: "the file", cli.URLEnvVar: "the URL"}
	flags := map[string]string{"config": "the file", "help": "help"}
	for alias, flagName := range flagAliases() {
		flags[alias] = flagName
	}
	checkUniqueName := func(names map[string]string, name, path string) {
		if otherPath, ok := names[name]; ok {
			t.Errorf("%s is used by both %s and %s", name, otherPath, path)
		}
		names[name] = path
	}
	for _, k := range configKeys() {
		checkUniqueName(settingByEnvVar, k.envName(), k.path)
		if k.isSecret {
			checkUniqueName(settingByEnvVar, k.fileEnvName(), k.path)
		}
		checkUniqueName(flags, k.flagName(), k.path)
	}
	for name := range settingByEnvVar {
		if isKubernetesServiceVariable(name, "tcp://10.0.0.1:1") {
			t.Errorf("%s would be ignored as a Kubernetes service variable", name)
		}
	}
}

// sampleValue returns a text for a setting of type typ and the value that it parses to.
func sampleValue(t *testing.T, typ reflect.Type) (string, any) {
	t.Helper()
	switch typ {
	case reflect.TypeFor[float64]():
		return "0.25", 0.25
	case reflect.TypeFor[string]():
		return "sample: text", "sample: text"
	case reflect.TypeFor[connector.Secret]():
		return "012: secret", connector.Secret("012: secret")
	case reflect.TypeFor[bool]():
		return "true", true
	case reflect.TypeFor[int]():
		return "4711", 4711
	case reflect.TypeFor[time.Duration]():
		return "47m11s", 47*time.Minute + 11*time.Second
	case reflect.TypeFor[connector.Size]():
		return "47KiB", connector.Size(47 << 10)
	case reflect.TypeFor[[]string]():
		return "a,b c,d", []string{"a", "b c", "d"}
	}
	t.Fatalf("there is no sample of type %v", typ)
	return "", nil
}

// TestEveryKeyFromEverySource checks that each setting can be set by the file, by its variable, and by its flag or
// _FILE variable, without affecting other settings.
func TestEveryKeyFromEverySource(t *testing.T) {
	t.Parallel()
	for _, k := range configKeys() {
		if isStructList(k.typ) {
			continue
		}
		text, want := sampleValue(t, k.typ)
		if k.path == profilePath {
			continue // It changes other settings by design. See TestProfile.
		}
		inputsBySource := map[string]configInputs{
			"file":     {file: yamlWithKey(k, text)},
			"variable": {environ: []string{k.envName() + "=" + text}},
			"flag":     {args: []string{"--" + k.flagName() + "=" + text}},
		}
		if k.isSecret {
			delete(inputsBySource, "flag")
			inputsBySource["secret file"] = configInputs{environ: []string{k.fileEnvName() + "=" + writeTempFile(t, text+"\n")}}
		}
		for sourceName, s := range inputsBySource {
			l := s.newLoader(t)
			config, _, err := l.merge(s.writeConfigFile(t))
			if err != nil || len(l.errs) > 0 {
				t.Errorf("%s by %s: %v %v", k.path, sourceName, err, l.errs)
				continue
			}
			if got := k.fieldInConfig(&config).Interface(); !reflect.DeepEqual(got, want) {
				t.Errorf("%s by %s: got %#v, want %#v", k.path, sourceName, got, want)
			}
			defaults := defaultCommandConfig()
			k.fieldInConfig(&config).Set(k.fieldInConfig(&defaults))
			if !reflect.DeepEqual(config, defaults) {
				t.Errorf("%s by %s changes other keys too", k.path, sourceName)
			}
		}
	}
}

// yamlWithKey returns a configuration file that sets only k.
func yamlWithKey(k settingKey, text string) string {
	var b strings.Builder
	parts := strings.Split(k.path, ".")
	for i, part := range parts[:len(parts)-1] {
		b.WriteString(strings.Repeat("  ", i) + part + ":\n")
	}
	indent := strings.Repeat("  ", len(parts)-1)
	switch {
	case isStringList(k.typ):
		text = "[" + text + "]"
	case strings.Contains(text, ": "):
		text = `"` + text + `"`
	}
	b.WriteString(indent + parts[len(parts)-1] + ": " + text + "\n")
	return b.String()
}

// TestEveryFlagIsInHelp checks that each section of the configuration belongs to a group of flags in the help.
func TestEveryFlagIsInHelp(t *testing.T) {
	t.Parallel()
	var sections []string
	for _, g := range flagGroups {
		sections = append(sections, g.sections...)
	}
	for _, k := range configKeys() {
		if section, _, _ := strings.Cut(k.path, "."); k.hasFlag() && !slices.Contains(sections, section) {
			t.Errorf("the help omits --%s; add %q to flagGroups", k.flagName(), section)
		}
	}
}
