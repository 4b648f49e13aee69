package settings

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector"
)

// configInputs holds the file, environment and arguments from which a test loads a configuration.
type configInputs struct {
	file    string // the contents of the configuration file, or "" for no file
	environ []string
	args    []string
}

// newLoader returns a loader for the inputs that does not search the default paths.
func (in configInputs) newLoader(t *testing.T) *loader {
	t.Helper()
	flags := pflag.NewFlagSet("test", pflag.ContinueOnError)
	addSettingFlags(flags)
	if err := flags.Parse(in.args); err != nil {
		t.Fatal(err)
	}
	l := newLoader(cli.Process{Environ: in.environ}, flags)
	l.searchPaths = nil
	return l
}

// writeConfigFile writes the configuration file and returns its path, or "" if the inputs have no file.
func (in configInputs) writeConfigFile(t *testing.T) string {
	t.Helper()
	if in.file == "" {
		return ""
	}
	return writeTempFile(t, in.file)
}

func writeTempFile(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "f")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// loadErrors loads the inputs and returns the error lines, with the path of the configuration file replaced by "file".
func loadErrors(t *testing.T, s configInputs) []string {
	t.Helper()
	name := s.writeConfigFile(t)
	_, err := s.newLoader(t).load(name)
	if err == nil {
		return nil
	}
	var errs Errors
	if !errors.As(err, &errs) {
		t.Fatalf("got an error of type %T: %v", err, err)
	}
	lines := strings.Split(err.Error(), "\n")
	for i, line := range lines {
		if name != "" {
			lines[i] = strings.ReplaceAll(line, name, "file")
		}
	}
	return lines
}

func TestLaterLayersWin(t *testing.T) {
	t.Parallel()
	allLayers := configInputs{
		file:    "limits: {id: 2, headers: 2, body: 2KiB, connections: 2}\nlisteners: {ws: {paths: [/f, /g]}}\n",
		environ: []string{"NATSTOMP_LIMITS_ID=3", "NATSTOMP_LIMITS_HEADERS=3", "NATSTOMP_LISTENERS_WS_PATHS=/e", "CONNECTORS_STOMP_MAX_CONNECTIONS=5"},
		args:    []string{"--limits-id", "4"},
	}
	got, err := allLayers.newLoader(t).load(allLayers.writeConfigFile(t))
	if err != nil {
		t.Fatal(err)
	}
	l := got.Config.Limits
	if l.ID != 4 || l.Headers != 3 || l.Body != 2048 || l.Connections != 5 || l.Destination != 512 {
		t.Errorf("got id %d, headers %d, body %d, connections %d, destination %d, want 4, 3, 2048, 5, 512",
			l.ID, l.Headers, l.Body, l.Connections, l.Destination)
	}
	if got, want := got.Config.Listeners.WS.Paths, []string{"/e"}; !slices.Equal(got, want) {
		t.Errorf("paths: got %q, want %q", got, want)
	}
}

func TestEntryListIsParsed(t *testing.T) {
	t.Parallel()
	s := configInputs{file: "queues:\n  settings:\n  - {queue: a.*, max_bytes: 5MiB, max_age: 1h, exclusive: true, max_deliveries: 2}\n  - queue: b\n"}
	config, _, err := s.newLoader(t).merge(s.writeConfigFile(t))
	if err != nil {
		t.Fatal(err)
	}
	want := []connector.QueueSetting{
		{Queue: "a.*", MaxBytes: 5 << 20, MaxAge: time.Hour, Exclusive: true, MaxDeliveries: 2},
		{Queue: "b"},
	}
	if got := config.Queues.Settings; !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestSearchOrder(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	pathInTempDir := func(n string) string { return filepath.Join(dir, n) }
	for n, id := range map[string]string{"flag": "1", "variable": "2", "here": "3", "etc": "4"} {
		if err := os.WriteFile(pathInTempDir(n), []byte("limits: {id: "+id+"}\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, test := range []struct {
		explicitFile, fileFromEnv string
		searchPaths               []string
		wantIDLimit               int
		wantFile                  string
	}{
		{pathInTempDir("flag"), pathInTempDir("variable"), []string{pathInTempDir("here"), pathInTempDir("etc")}, 1, "flag"},
		{"", pathInTempDir("variable"), []string{pathInTempDir("here"), pathInTempDir("etc")}, 2, "variable"},
		{"", "", []string{pathInTempDir("here"), pathInTempDir("etc")}, 3, "here"},
		{"", "", []string{pathInTempDir("missing"), pathInTempDir("etc")}, 4, "etc"},
		{"", "", []string{pathInTempDir("missing"), pathInTempDir("missing")}, 1024, ""},
	} {
		l := configInputs{environ: []string{configFileEnvVar + "=" + test.fileFromEnv}}.newLoader(t)
		l.searchPaths = test.searchPaths
		got, err := l.load(test.explicitFile)
		if err != nil {
			t.Errorf("%+v: %v", test, err)
			continue
		}
		if got.Config.Limits.ID != test.wantIDLimit || got.File != "" && filepath.Base(got.File) != test.wantFile || (got.File == "") != (test.wantFile == "") {
			t.Errorf("%+v: got id %d of %q", test, got.Config.Limits.ID, got.File)
		}
	}
	if got, want := defaultSearchPaths(), []string{"natstomp.yaml", "/etc/natstomp/natstomp.yaml"}; !slices.Equal(got, want) {
		t.Errorf("searched files: got %q, want %q", got, want)
	}
}

func TestNamedFileMustExist(t *testing.T) {
	t.Parallel()
	for _, environ := range [][]string{nil, {configFileEnvVar + "=missing.yaml"}} {
		explicitFile := ""
		if environ == nil {
			explicitFile = "missing.yaml"
		}
		_, err := configInputs{environ: environ}.newLoader(t).load(explicitFile)
		if want := "missing.yaml: cannot be read: no such file or directory"; err == nil || err.Error() != want {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if _, err := (configInputs{}).newLoader(t).load(t.TempDir()); err == nil || !strings.Contains(err.Error(), "is a directory") {
		t.Errorf("a directory: got %v", err)
	}
}

func TestErrorsOfAllLayersAreReported(t *testing.T) {
	t.Parallel()
	got := loadErrors(t, configInputs{
		file:    "limits:\n  body: 5MB\n  id: 0\nlog: {level: loud}\n",
		environ: []string{"NATSTOMP_LIMITS_HEADERS=many", "NATSTOMP_AUTH_MODE=jwt", "NATSTOMP_NONE=1"},
		args:    []string{"--limits-heartbeat=10", "--nats-context=prod", "--creds=none.creds"},
	})
	want := []string{
		`file:2: limits.body: "5MB" has the unknown unit "MB" (use B, KiB, MiB or GiB)`,
		`file:3: limits.id: 0 must be at least 1 (this limit cannot be disabled)`,
		`file:4: log.level: "loud" must be one of debug, info, warn, error`,
		`NATSTOMP_LIMITS_HEADERS: limits.headers: "many" is not an integer`,
		`NATSTOMP_NONE: unknown environment variable`,
		`--creds: nats.creds: "none.creds" cannot be read: no such file or directory`,
		`--limits-heartbeat: limits.heartbeat: "10" needs a unit (examples: 500ms, 10s, 1h30m, 14d)`,
		`auth.jwt: needs a key to verify tokens (set hmac_secret, public_key_files or jwks)`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestParseErrorsSuppressValidationErrors(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		configInputs
		want []string
	}{
		"entry": {configInputs{file: "queues: {settings: [{quue: a}, {queue: b .c}]}\n"}, []string{
			"file:1: queues.settings[0].quue: unknown setting (did you mean queue?)",
			`file:1: queues.settings[1].queue: destination "/queue/b .c" is invalid because a part of its name starts or ends with a space (use a pattern such as orders.*; * matches any text between two dots, and a final > matches the rest of the name)`,
		}},
		"section": {configInputs{file: "auth: {mode: jwt, jwt: {hmac_secret: [a]}}\n"}, []string{
			"file:1: auth.jwt.hmac_secret: must be a single value, not a list",
		}},
		"given twice": {configInputs{file: "limits: {id: 0, id: 5}\n"}, []string{
			"file:1: limits.id: 0 must be at least 1 (this limit cannot be disabled)",
			"file:1: limits.id: is already set on line 1",
		}},
	} {
		got := loadErrors(t, test.configInputs)
		if slices.Sort(got); !slices.Equal(got, test.want) {
			t.Errorf("%s: got\n%s\nwant\n%s", name, strings.Join(got, "\n"), strings.Join(test.want, "\n"))
		}
	}
}

func TestRepeatedListFlagAppends(t *testing.T) {
	t.Parallel()
	s := configInputs{args: []string{"--queues-declare", "a,b", "--queues-declare", "c", "--allow-insecure"}}
	config, _, err := s.newLoader(t).merge("")
	if err != nil {
		t.Fatal(err)
	}
	if got, want := config.Queues.Declare, []string{"a", "b", "c"}; !slices.Equal(got, want) || !config.AllowInsecure {
		t.Errorf("got %q and %v, want %q and true", got, config.AllowInsecure, want)
	}
}

func TestFlagAliases(t *testing.T) {
	t.Parallel()
	for _, args := range [][]string{
		{"--context", "prod", "--creds", "f"},
		{"--nats-context", "prod", "--nats-creds", "f"},
		{"--nats-context", "other", "--context", "prod", "--creds", "f"},
	} {
		config, _, err := configInputs{args: args}.newLoader(t).merge("")
		if err != nil {
			t.Fatal(err)
		}
		if got := config.NATS.Context + " " + config.NATS.Creds; got != "prod f" {
			t.Errorf("%q: got %q, want %q", args, got, "prod f")
		}
	}
	got := loadErrors(t, configInputs{args: []string{"--limits-id=x", "--limits-id=y"}})
	if len(got) != 1 {
		t.Errorf("got %q, want one error", got)
	}
}

func TestNamedFilesAreOpened(t *testing.T) {
	t.Parallel()
	readableFile := writeTempFile(t, "x")
	got := loadErrors(t, configInputs{args: []string{
		"--auth-mode=jwt", "--auth-jwt-jwks", "no.json", "--auth-jwt-public-key-files", readableFile + ",no.pem", "--nats-embedded-config-file", t.TempDir(),
	}})
	var readErrors []string
	for _, line := range got {
		if strings.Contains(line, "cannot be read") {
			readErrors = append(readErrors, line)
		}
	}
	if len(readErrors) != 3 || !strings.Contains(readErrors[0], "no.json") || !strings.Contains(readErrors[1], "no.pem") || !strings.Contains(readErrors[2], "is a directory") {
		t.Errorf("got %q, want no.json, no.pem and the directory", readErrors)
	}
	if got := loadErrors(t, configInputs{args: []string{"--auth-mode=jwt", "--auth-jwt-jwks", "https://example.org/keys"}}); len(got) != 0 {
		t.Errorf("a URL: got %q, want no error", got)
	}
}

func TestListenerIsRequired(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"", "off"} {
		got := loadErrors(t, configInputs{args: []string{"--listeners-tcp-address", address, "--listeners-ws-address", address}})
		if len(got) != 1 || !strings.HasPrefix(got[0], "--listeners-tcp-address: listeners.tcp.address: all STOMP listeners are disabled") {
			t.Errorf("%q: got %q, want one error", address, got)
		}
	}
}
