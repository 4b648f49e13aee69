package settings

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/config"
)

// TestWrittenZeroTurnsLimitOff also checks that the printed configuration has the same meaning as its source.
func TestWrittenZeroTurnsLimitOff(t *testing.T) {
	t.Parallel()
	off := config.QueueSetting{
		AckTimeout: config.None, MaxDeliveries: config.None, MaxBytes: config.None, MaxAge: config.None,
		MaxLength: config.None, MaxLengthBytes: config.None, Expires: config.None,
	}
	want := []config.QueueSetting{off, off, {Queue: "*.c", MaxAge: 48 * time.Hour, MaxBytes: 8 << 20, Exclusive: true}, {Queue: "1"}}
	want[0].Queue, want[1].Queue = "a", "b"
	text := `queues:
  settings:
    - {queue: a, ack_timeout: 0, max_deliveries: 0, max_bytes: 0B, max_age: 0d, max_length: 0, max_length_bytes: 0, expires: 0s}
    - {queue: b, ack_timeout: &off none, max_deliveries: *off, max_bytes: none, max_age: none, max_length: none,
       max_length_bytes: none, expires: none}
    - {queue: "*.c", max_age: 2d, max_bytes: 8MiB, exclusive: true, max_priority: 0}
    - {queue: 1}
`
	for range 2 {
		in := configInputs{file: text}
		loaded, err := in.newLoader(t).load(in.writeConfigFile(t))
		if got := loaded.Config.Queues.Settings; err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v (%v), want %+v from:\n%s", got, err, want, text)
		}
		printed, err := loaded.format()
		if err != nil {
			t.Fatal(err)
		}
		text = string(printed)
	}
	if errs := loadErrors(t, configInputs{file: "queues: {settings: [{queue: a, max_deliveries: -1}]}"}); len(errs) != 1 {
		t.Errorf("a negative limit: got %q, want one error", errs)
	}
}

func TestOnlyStoreMaxAgeCanBeAuto(t *testing.T) {
	t.Parallel()
	errs := loadErrors(t, configInputs{file: "store: {max_age: auto}\nqueues: {settings: [{queue: a, max_age: auto}]}\n"})
	if len(errs) != 1 || !strings.Contains(errs[0], "auto is not a valid duration") {
		t.Errorf("got %q", errs)
	}
}

func TestEntryThatCanNeverMatch(t *testing.T) {
	t.Parallel()
	for patterns, wantError := range map[string]string{
		"> payments":                  `earlier entries [">"] match all`,
		"> dlq.>":                     "can never match",
		"a.* a.b":                     "can never match",
		"a* a*b":                      "can never match",
		"*a* *b*a":                    "can never match",
		"a.* b a.*.> a.>":             `earlier entries ["a.*" "a.*.>"] match all`,
		"* *.* *.*.> >":               "can never match",
		"a @shop.a":                   "can never match",
		"> @shop.>":                   "can never match",
		"@shop.* @shop.*.> @shop.>":   "can never match",
		"@shop.* *.> @shop.>":         "can never match",
		"@hr.a":                       "destinations.hosts",
		"@*.a":                        "destinations.hosts",
		"@shop":                       "destinations.hosts",
		"@shop.@a":                    "destinations.hosts",
		"/queue/a":                    "slash",
		"a,b":                         "queue",
		"a..b":                        "empty token",
		"payments dlq.> >":            "",
		"a.> a":                       "",
		"a.* a.*.*.> a.>":             "",
		"a*b a*":                      "",
		"ax a*":                       "",
		"@shop.> a >":                 "",
		"*.a @shop.a":                 "",
		"@shop.a a":                   "",
		"Consumer.*.*.a Consumer.a.>": "",
	} {
		text := "destinations: {hosts: [shop]}\nqueues:\n  settings:\n"
		for pattern := range strings.FieldsSeq(patterns) {
			text += `    - {queue: "` + pattern + "\"}\n"
		}
		errs := loadErrors(t, configInputs{file: text})
		if wantError == "" && errs != nil || wantError != "" && (len(errs) != 1 || !strings.Contains(errs[0], wantError)) {
			t.Errorf("%s: got %q, want %q", patterns, errs, wantError)
		}
	}
}

func TestNATSURLWithDataDirectory(t *testing.T) {
	t.Parallel()
	const url, file = "NATS_URL=nats://a", "nats: {embedded: {store_dir: d}}"
	for source, in := range map[string]configInputs{
		"file:1":                           {environ: []string{url}, file: file},
		"NATSTOMP_NATS_EMBEDDED_STORE_DIR": {environ: []string{url, "NATSTOMP_NATS_EMBEDDED_STORE_DIR=d"}},
		"--nats-embedded-store-dir":        {environ: []string{url}, args: []string{"--nats-embedded-store-dir=./natstomp-data"}},
	} {
		want := "NATS_URL: nats.url: selects an external NATS server, but nats.embedded.store_dir (" + source +
			") selects the embedded one (to use the data directory, unset NATS_URL; " +
			"to use the external server, remove nats.embedded.store_dir)"
		if got := loadErrors(t, in); !slices.Equal(got, []string{want}) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	for _, in := range []configInputs{
		{environ: []string{url}, file: "nats: {embedded: {listen: off}}"},
		{environ: []string{"NATS_URL="}, file: file},
		{environ: []string{url, "NATSTOMP_NATS_URL=nats://b"}, file: file},
		{file: "nats: {url: a, embedded: {store_dir: d}}"},
	} {
		if errs := loadErrors(t, in); errs != nil {
			t.Errorf("%+v: %q", in, errs)
		}
	}
}
