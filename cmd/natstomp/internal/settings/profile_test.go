package settings

import (
	"reflect"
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
		{Key: "queues.prefetch", Value: "64", Source: "default"},
	} {
		if !slices.Contains(got, want) {
			t.Errorf("%+v is missing from %+v", want, got)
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
