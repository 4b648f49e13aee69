package settings

import (
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestEnvErrors(t *testing.T) {
	t.Parallel()
	emptyFile := writeTempFile(t, "\n")
	tokenFile := writeTempFile(t, "t\n")
	for _, test := range []struct {
		name    string
		environ []string
		want    []string
	}{
		{"none", []string{"HOME=/x", "natstomp_limits_id=5", "NATSTOMP=x", "ODD"}, nil},
		{"variables that are not settings", []string{"NATSTOMP_URL=tcp://127.0.0.1:61613", "NATSTOMP_CONFIG="}, nil},
		{"typo", []string{"NATSTOMP_LIMITS_BODDY=1MiB"}, []string{"NATSTOMP_LIMITS_BODDY: unknown environment variable (did you mean NATSTOMP_LIMITS_BODY?)"}},
		{"section", []string{"NATSTOMP_LIMITS=x"}, []string{"NATSTOMP_LIMITS: unknown environment variable (did you mean NATSTOMP_LIMITS_ID?)"}},
		{"no suggestion", []string{"NATSTOMP_ZEBRA_CROSSING=1"}, []string{"NATSTOMP_ZEBRA_CROSSING: unknown environment variable"}},
		{"bare prefix", []string{"NATSTOMP_=1"}, []string{"NATSTOMP_: unknown environment variable"}},
		{"entries", []string{"NATSTOMP_QUEUES_SETTINGS=[]"}, []string{"NATSTOMP_QUEUES_SETTINGS: queues.settings: can only be set in the configuration file"}},
		{"_FILE variable of a non-secret", []string{"NATSTOMP_NATS_USER_FILE=/x"}, []string{"NATSTOMP_NATS_USER_FILE: unknown environment variable (only secrets have a _FILE variable; use NATSTOMP_NATS_USER)"}},
		{"empty number", []string{"NATSTOMP_LIMITS_ID="}, []string{`NATSTOMP_LIMITS_ID: limits.id: "" is not an integer`}},
		{"empty text", []string{"NATSTOMP_LISTENERS_ADMIN_ADDRESS="}, nil},
		{"empty list", []string{"NATSTOMP_QUEUES_DECLARE="}, nil},
		{"empty entry", []string{"NATSTOMP_QUEUES_DECLARE=a,,b"}, []string{`NATSTOMP_QUEUES_DECLARE: queues.declare: "a,,b" has an empty entry (separate entries with single commas)`}},
		{"secret and its file", []string{"NATSTOMP_NATS_TOKEN=t", "NATSTOMP_NATS_TOKEN_FILE=" + tokenFile, "NATSTOMP_NATS_URL=a"}, []string{
			"NATSTOMP_NATS_TOKEN_FILE: nats.token: is also set by NATSTOMP_NATS_TOKEN (remove one of the variables)",
		}},
		{"missing file of a secret", []string{"NATSTOMP_NATS_EMBEDDED_USERS_FILE=none"}, []string{
			`NATSTOMP_NATS_EMBEDDED_USERS_FILE: nats.embedded.users: "none" cannot be read: no such file or directory`,
		}},
		{"empty file of a secret", []string{"NATSTOMP_NATS_EMBEDDED_USERS_FILE=" + emptyFile}, []string{
			`NATSTOMP_NATS_EMBEDDED_USERS_FILE: nats.embedded.users: "` + emptyFile + `" is an empty file`,
		}},
		{"empty _FILE variable", []string{"NATSTOMP_NATS_EMBEDDED_USERS_FILE="}, nil},
		{"Kubernetes services", []string{
			"NATSTOMP_SERVICE_HOST=10.0.0.1", "NATSTOMP_SERVICE_PORT=61613", "NATSTOMP_SERVICE_PORT_STOMP_TCP=61613", "NATSTOMP_PORT=tcp://10.0.0.1:61613",
			"NATSTOMP_PORT_61613_TCP=tcp://10.0.0.1:61613", "NATSTOMP_PORT_61613_TCP_PROTO=tcp", "NATSTOMP_PORT_61613_TCP_PORT=61613",
			"NATSTOMP_PORT_61613_TCP_ADDR=10.0.0.1", "NATSTOMP_ADMIN_SERVICE_HOST=10.0.0.1", "NATSTOMP_ADMIN_PORT=udp://10.0.0.1:1",
		}, nil},
		{"port variables that are not from Kubernetes", []string{"NATSTOMP_PORT=61613", "NATSTOMP_LISTENERS_TCP_PORT=61613"}, []string{
			"NATSTOMP_LISTENERS_TCP_PORT: unknown environment variable (did you mean NATSTOMP_LISTENERS_TCP_ADDRESS?)",
			"NATSTOMP_PORT: unknown environment variable",
		}},
	} {
		got := loadErrors(t, configInputs{environ: test.environ})
		if !slices.Equal(got, test.want) {
			t.Errorf("%s: got\n%s\nwant\n%s", test.name, strings.Join(got, "\n"), strings.Join(test.want, "\n"))
		}
	}
}

func TestSecretFiles(t *testing.T) {
	t.Parallel()
	for content, want := range map[string]string{
		"secret":                    "secret",
		"secret\n":                  "secret",
		"secret\r\n":                "secret",
		"secret\n\n":                "secret",
		"\ufeffsecret\r\n":          "secret",
		"\xff\xfes\x00\r\x00\n\x00": "s",
		" se,cret ":                 " se,cret ",
		"two\nlines\n":              "two\nlines",
		"\u00e4\x00\xff":            "\u00e4\x00\xff",
	} {
		s := configInputs{environ: []string{"NATSTOMP_AUTH_JWT_HMAC_SECRET_FILE=" + writeTempFile(t, content)}}
		l := s.newLoader(t)
		config, _, err := l.merge("")
		if err != nil || len(l.errs) > 0 {
			t.Fatal(err, l.errs)
		}
		if got := config.Auth.JWT.HMACSecret.Reveal(); got != want {
			t.Errorf("%q: got %q, want %q", content, got, want)
		}
	}
	for _, content := range []string{"a:b\nc:d\n", "a:b,c:d", "a:b\r\nc:d\r\n", "\ufeffa:b\n\nc:d\n\n"} {
		s := configInputs{environ: []string{"NATSTOMP_NATS_EMBEDDED_USERS_FILE=" + writeTempFile(t, content)}}
		config, _, err := s.newLoader(t).merge("")
		if err != nil {
			t.Fatal(err)
		}
		if got, want := config.NATS.Embedded.Users, []string{"a:b", "c:d"}; !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", content, got, want)
		}
	}
}

func TestEnvErrorsHideSecrets(t *testing.T) {
	t.Parallel()
	got := strings.Join(loadErrors(t, configInputs{environ: []string{
		"NATSTOMP_NATS_EMBEDDED_USERS=canary,,canary", "NATSTOMP_NATS_PASSWORD=canary", "NATSTOMP_NATS_TOKEN=canary", "NATSTOMP_NATS_TOKN=canary",
		"NATSTOMP_AUTH_JWT_HMAC_SECRET=canary", "NATS_URL=bad://user:canary@h",
	}}), "\n")
	if strings.Contains(got, "canary") {
		t.Errorf("shows a secret:\n%s", got)
	}
	if n := strings.Count(got, "\n") + 1; n < 5 {
		t.Errorf("got %d errors, want at least 5:\n%s", n, got)
	}
}

func TestNATSCLIVariables(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name               string
		environ            []string
		fileContent        string
		wantURL, wantCreds string
		wantWarningCount   int
	}{
		{"both", []string{"NATS_URL=nats://a", "NATS_CREDS=c"}, "", "nats://a", "c", 0},
		{"overrides the file", []string{"NATS_URL=nats://a"}, "nats: {url: b, creds: d}\n", "nats://a", "d", 0},
		{"NATSTOMP_ variables win", []string{"NATS_URL=nats://a", "NATSTOMP_NATS_URL=b", "NATS_CREDS=c", "NATSTOMP_NATS_CREDS=d"}, "", "b", "d", 0},
		{"empty", []string{"NATS_URL=", "NATS_CREDS="}, "nats: {url: b, creds: d}\n", "b", "d", 0},
		{"unsupported variables", []string{"NATS_PASSWORD=x", "NATS_CONTEXT=y"}, "", "", "", 0},
		{"creds without external NATS", []string{"NATS_CREDS=c"}, "", "", "", 1},
		{"creds for a context", []string{"NATS_CREDS=c"}, "nats: {context: b}\n", "", "c", 0},
	} {
		s := configInputs{file: test.fileContent, environ: test.environ}
		l := s.newLoader(t)
		config, _, err := l.merge(s.writeConfigFile(t))
		if err != nil || len(l.errs) > 0 {
			t.Errorf("%s: %v, %v", test.name, err, l.errs)
		}
		if n := config.NATS; n.URL != test.wantURL || n.Creds != test.wantCreds || n.Password != "" || len(l.warnings) != test.wantWarningCount {
			t.Errorf("%s: got %q, %q, %q, want %q, %q, %d warnings", test.name, n.URL, n.Creds, l.warnings, test.wantURL, test.wantCreds, test.wantWarningCount)
		}
	}
}

func TestKubeMQVariables(t *testing.T) {
	t.Parallel()
	s := configInputs{
		file: "listeners:\n  tcp: {address: \"[::1]:1\"}\n  tls: {address: \"localhost:1\", cert_file: f, key_file: f}\n",
		environ: []string{
			"CONNECTORS_STOMP_ENABLE=true", "CONNECTORS_STOMP_PORT=61700", "CONNECTORS_STOMP_TLS_PORT=61701", "CONNECTORS_STOMP_DEFAULT_PATTERN=queues",
			"CONNECTORS_STOMP_SUB_BUFF_SIZE=100", "CONNECTORS_STOMP_MAX_CONNECTIONS=0", "CONNECTORS_STOMP_MAX_BODY_SIZE=1000000",
			"CONNECTORS_STOMP_HEARTBEAT_MS=5000", "CONNECTORS_STOMP_QUEUE_ACK_TIMEOUT_SECONDS=45", "CONNECTORS_STOMP_RPC_TIMEOUT_SECONDS=20",
			"CONNECTORS_STOMP_RPC_MAX_PENDING=99", "CONNECTORS_STOMP_OTHER=1", "CONNECTORS_MQTT_PORT=5",
		},
	}
	l := s.newLoader(t)
	got, _, err := l.merge(s.writeConfigFile(t))
	if err != nil || len(l.errs) > 0 {
		t.Fatal(err, l.errs)
	}
	want := defaultCommandConfig()
	want.Listeners.TCP.Address = "[::1]:61700"
	want.Destinations.DefaultPattern = "queues"
	want.Limits.Connections, want.Limits.Body, want.Limits.Heartbeat, want.Limits.RPCPending = 0, 1_000_000, 5*time.Second, 99
	want.Queues.AckTimeout, want.RPC.Timeout = 45*time.Second, 20*time.Second
	if !reflect.DeepEqual(got.Listeners.TCP, want.Listeners.TCP) || got.Listeners.TLS.Address != "localhost:61701" || got.Limits != want.Limits || got.RPC != want.RPC ||
		got.Queues.AckTimeout != want.Queues.AckTimeout || got.Destinations.DefaultPattern != "queues" {
		t.Errorf("got %+v", got)
	}
	if len(l.warnings) != 12 {
		t.Errorf("got %d warnings, want 12:\n%s", len(l.warnings), strings.Join(l.warnings, "\n"))
	}
	for _, line := range []string{
		"CONNECTORS_STOMP_PORT is a KubeMQ variable and sets listeners.tcp.address to [::1]:61700; use NATSTOMP_LISTENERS_TCP_ADDRESS instead",
		"CONNECTORS_STOMP_ENABLE is ignored: STOMP is always enabled",
		"CONNECTORS_STOMP_OTHER is ignored: unknown KubeMQ variable",
	} {
		if !slices.Contains(l.warnings, line) {
			t.Errorf("there is no warning %q in\n%s", line, strings.Join(l.warnings, "\n"))
		}
	}
}

func TestKubeMQVariablesWithoutFile(t *testing.T) {
	t.Parallel()
	s := configInputs{environ: []string{"CONNECTORS_STOMP_PORT=61700", "CONNECTORS_STOMP_TLS_PORT=61614", "CONNECTORS_STOMP_HEARTBEAT_MS="}}
	l := s.newLoader(t)
	got, err := l.load("")
	if err != nil {
		t.Fatal(err)
	}
	if got.Config.Listeners.TCP.Address != "127.0.0.1:61700" || got.Config.Listeners.TLS.Address != "" {
		t.Errorf("got %q and %q, want the port on loopback, and no TLS", got.Config.Listeners.TCP.Address, got.Config.Listeners.TLS.Address)
	}
	if len(got.Warnings) != 2 || !strings.Contains(got.Warnings[1], "CONNECTORS_STOMP_TLS_PORT is ignored: a TLS listener needs") {
		t.Errorf("got warnings %q", got.Warnings)
	}
}

func TestInvalidKubeMQVariables(t *testing.T) {
	t.Parallel()
	got := loadErrors(t, configInputs{environ: []string{
		"CONNECTORS_STOMP_PORT=0", "CONNECTORS_STOMP_MAX_CONNECTIONS=many", "CONNECTORS_STOMP_MAX_BODY_SIZE=104857600",
		"CONNECTORS_STOMP_DEFAULT_PATTERN=topics", "CONNECTORS_STOMP_RPC_TIMEOUT_SECONDS=99999999999", "CONNECTORS_STOMP_HEARTBEAT_MS=-1",
	}})
	want := []string{
		`CONNECTORS_STOMP_DEFAULT_PATTERN: destinations.default_pattern: must be events, queues, store, auto or none, not "topics"`,
		`CONNECTORS_STOMP_HEARTBEAT_MS: limits.heartbeat: -1ms must be at least 0s (0 disables heart-beats)`,
		`CONNECTORS_STOMP_MAX_BODY_SIZE: limits.body: 100MiB must be at most 30MiB (JetStream limits the size of a message)`,
		`CONNECTORS_STOMP_MAX_CONNECTIONS: limits.connections: "many" is not an integer`,
		`CONNECTORS_STOMP_PORT: listeners.tcp.address: "0" must be a port number from 1 to 65535`,
		`CONNECTORS_STOMP_RPC_TIMEOUT_SECONDS: rpc.timeout: "99999999999" is too large`,
		`limits.pending_bytes: 16MiB must be at least limits.body, which is 100MiB (the largest message must fit)`,
	}
	if !slices.Equal(got, want) {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
