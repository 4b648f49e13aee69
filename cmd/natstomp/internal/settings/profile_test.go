package settings

import (
	"os"
	"reflect"
	"regexp"
	"slices"
	"testing"

	"github.com/natstomp/natstomp/connector"
)

// TestProfile checks that each source can choose a profile, and that the result is what a host application gets.
func TestProfile(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]connector.Config{
		"default": connector.DefaultConfig(), "activemq": connector.ActiveMQProfile(), "rabbitmq": connector.RabbitMQProfile(),
	} {
		for _, in := range []configInputs{
			{file: "profile: " + name},
			{file: "profile: activemq", environ: []string{"NATSTOMP_PROFILE=" + name}},
			{environ: []string{"NATSTOMP_PROFILE=rabbitmq"}, args: []string{"--profile", name}},
		} {
			got, err := in.newLoader(t).load(in.writeConfigFile(t))
			if err != nil || !reflect.DeepEqual(got.Config, want) {
				t.Errorf("%+v: got %+v, %v, want the profile %s", in, got.Config, err, name)
			}
		}
	}
}

// TestSettingsOverrideProfile checks the values and their sources. An explicit value wins even if it equals the
// default, and even if the profile is chosen by a source of higher precedence.
func TestSettingsOverrideProfile(t *testing.T) {
	t.Parallel()
	in := configInputs{
		file: "queues: {redelivery_delay: 1s}", environ: []string{"NATSTOMP_HEADERS_MESSAGE_DEFAULTS="}, args: []string{"--profile=rabbitmq"},
	}
	file := in.writeConfigFile(t)
	loaded, err := in.newLoader(t).load(file)
	if err != nil {
		t.Fatal(err)
	}
	got, err := loaded.Settings()
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []connector.Setting{
		{Key: "profile", Value: `"rabbitmq"`, Source: "--profile"},
		{Key: "headers.server_comment", Value: `"RabbitMQ compatible"`, Source: "profile rabbitmq"},
		{Key: "headers.message_defaults", Value: "[]", Source: "NATSTOMP_HEADERS_MESSAGE_DEFAULTS"},
		{Key: "queues.redelivery_delay", Value: "1s", Source: file + ":1"},
		{Key: "queues.dispatch_window", Value: "10000", Source: "default"},
	} {
		if !slices.Contains(got, want) {
			t.Errorf("%+v is missing from %+v", want, got)
		}
	}
}

// TestProfileBodyFitsConfiguredSizes checks that a profile does not raise limits.body beyond a size that must hold it.
func TestProfileBodyFitsConfiguredSizes(t *testing.T) {
	t.Parallel()
	for file, want := range map[string]connector.Size{
		"limits: {pending_bytes: 8MiB}":                     8 << 20,
		"queues: {max_bytes: auto, max_total_bytes: 20MiB}": 20 << 20,
		"queues: {settings: [{queue: a, max_bytes: 5MiB}]}": 5 << 20,
		"store: {max_bytes: 1GiB}":                          30 << 20,
		"{store: {max_bytes: 2MiB}, limits: {body: 1MiB}}":  1 << 20,
	} {
		in := configInputs{file: file, args: []string{"--profile=activemq"}}
		if got, err := in.newLoader(t).load(in.writeConfigFile(t)); err != nil || got.Config.Limits.Body != want {
			t.Errorf("%s: got limits.body %v, %v, want %v", file, got.Config.Limits.Body, err, want)
		}
	}
}

// TestProfilesPage checks that the tables in docs/reference/profiles.md list exactly the settings that a profile
// changes.
func TestProfilesPage(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../../../../docs/reference/profiles.md")
	if err != nil {
		t.Fatal(err)
	}
	cellsByPath := map[string][]string{}
	for _, row := range regexp.MustCompile("(?m)^\\| `([a-z_.]+)` \\|.*\\|(.*)\\|(.*)\\|$").FindAllStringSubmatch(string(page), -1) {
		cellsByPath[row[1]] = row[2:]
	}
	defaults := defaultCommandConfig()
	for i, name := range []string{"activemq", "rabbitmq"} {
		preset := commandConfig{Profile: defaults.Profile, Config: configsByProfile[name]()}
		for _, k := range configKeys() {
			isChanged := !reflect.DeepEqual(k.fieldInConfig(&preset).Interface(), k.fieldInConfig(&defaults).Interface())
			if isListed := cellsByPath[k.path] != nil && cellsByPath[k.path][i] != " "; isListed != isChanged {
				t.Errorf("%s in the profile %s: changed is %v, but listed is %v", k.path, name, isChanged, isListed)
			}
		}
	}
}

func TestProfileAndHeaderErrors(t *testing.T) {
	t.Parallel()
	got := loadErrors(t, configInputs{
		file: "profile: artemis\nheaders:\n  server_comment: a)\n  message_defaults:\n  - priority:4\n  - priority:5\n  - ack:1\n",
	})
	want := []string{
		`file:1: profile: "artemis" must be one of default, activemq, rabbitmq`,
		`file:3: headers.server_comment: "a)" must be printable ASCII without a parenthesis, colon or backslash (example: RabbitMQ compatible)`,
		`file:6: headers.message_defaults[1]: is a duplicate of headers.message_defaults[0]`,
		`file:7: headers.message_defaults[2]: "ack:1" is a header that only natstomp or the sender of a message can set`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
}
