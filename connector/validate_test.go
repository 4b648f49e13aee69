package connector_test

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/config"

	"github.com/natstomp/natstomp/connector"
)

func TestDefaultConfigIsValid(t *testing.T) {
	t.Parallel()
	if err := connector.DefaultConfig().Validate(); err != nil {
		t.Error(err)
	}
}

func TestValidateReportsEachError(t *testing.T) {
	t.Parallel()
	for _, tt := range allInvalidCases() {
		c := connector.DefaultConfig()
		tt.modifyConfig(&c)
		if got := errorPaths(t, c); !slices.Equal(got, tt.wantPaths) {
			t.Errorf("%s: got errors at %q, want %q\n%v", tt.name, got, tt.wantPaths, c.Validate())
		}
	}
}

// errorPaths validates c and returns the field path of each error. It checks that each error has a path and a reason,
// and fits on one line.
func errorPaths(t *testing.T, c connector.Config) []string {
	t.Helper()
	err := c.Validate()
	var fieldErrs connector.FieldErrors
	if err != nil && !errors.As(err, &fieldErrs) {
		t.Fatalf("got an error of type %T, want FieldErrors", err)
	}
	var paths []string
	for _, f := range fieldErrs {
		if f.Path == "" || f.Reason == "" || strings.ContainsAny(f.Error(), "\n\r") || !strings.HasPrefix(f.Error(), f.Path+": ") {
			t.Errorf("malformed error %#v", f)
		}
		paths = append(paths, f.Path)
	}
	return paths
}

// TestEveryKeyHasInvalidCase checks that each configuration key either has an invalid test case or is listed as
// accepting any value.
func TestEveryKeyHasInvalidCase(t *testing.T) {
	t.Parallel()
	testedPaths, indexPattern := map[string]bool{}, regexp.MustCompile(`\[\d+\]`)
	for _, tt := range allInvalidCases() {
		for _, path := range tt.wantPaths {
			testedPaths[strings.TrimSuffix(indexPattern.ReplaceAllString(path, "[]"), "[]")] = true
		}
	}
	exemptPaths := []string{
		"auth.jwt.issuer", "auth.jwt.audience", "auth.jwt.roles_claim", "auth.ldap.group_base", // These keys accept any text.
		"confirm_drop", // An outdated code must not stop a start.
		// These keys accept any path.
		"authz.policy", "listeners.tls.client_ca_file", "listeners.admin.client_ca_file", "log.audit", "nats.embedded.config_file",
		"auth.ldap.ca_file", "listeners.nats.client_ca_file",
		// An error in nats.tls.ca_file is reported under the path nats.tls. Invalid values of nats.url have their own
		// test cases.
		"nats.tls.ca_file", "nats.url",
	}
	for _, path := range leafKeyPaths(reflect.TypeFor[connector.Config](), "") {
		if !testedPaths[path] && !slices.Contains(exemptPaths, path) {
			t.Errorf("%s has no bad value in the table", path)
		}
	}
}

// leafKeyPaths returns the YAML paths of all settings in typ, except booleans, which have no invalid values.
func leafKeyPaths(typ reflect.Type, prefix string) []string {
	var paths []string
	for i := range typ.NumField() {
		f := typ.Field(i)
		name := f.Tag.Get("yaml")
		switch {
		case name == "-" || f.Type.Kind() == reflect.Bool:
		case f.Type.Kind() == reflect.Struct:
			paths = append(paths, leafKeyPaths(f.Type, prefix+name+".")...)
		case f.Type.Kind() == reflect.Slice && f.Type.Elem().Kind() == reflect.Struct:
			paths = append(paths, leafKeyPaths(f.Type.Elem(), prefix+name+"[].")...)
		default:
			paths = append(paths, prefix+name)
		}
	}
	return paths
}

func TestValidateReportsAllErrorsAtOnce(t *testing.T) {
	t.Parallel()
	c := connector.DefaultConfig()
	c.Listeners.TCP.Address = "x"
	c.Auth.Mode = "x"
	c.NATS.Replicas = "x"
	c.Destinations.DefaultPattern = "x"
	c.Destinations.StoredTopics = []string{"/queue/x"}
	c.Limits.Body = -1
	c.Queues.Prefetch = -1
	c.Store.MaxAge = 1
	c.Log.Level = "x"
	want := []string{
		"listeners.tcp.address", "auth.mode", "nats.replicas", "destinations.default_pattern", "destinations.stored_topics[0]",
		"limits.body", "queues.prefetch", "store.max_age", "log.level",
	}
	if got := errorPaths(t, c); !slices.Equal(got, want) {
		t.Errorf("got errors at %q, want %q", got, want)
	}
	if got, want := strings.Count(c.Validate().Error(), "\n"), len(want)-1; got != want {
		t.Errorf("got %d line ends in the error, want %d", got, want)
	}
}

func TestValidateAccepts(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(c *connector.Config){
		"off": func(c *connector.Config) {
			c.Listeners = connector.Listeners{TCP: connector.Listener{Address: "off"}}
			c.NATS.Embedded.Listen = ""
		},
		"loopback": func(c *connector.Config) {
			c.Listeners.TCP.Address, c.Listeners.WS.Address, c.Listeners.Admin.Address = "localhost:0", "[::1]:15674", "127.9.9.9:61613"
		},
		"ports chosen by the system": func(c *connector.Config) {
			c.Listeners.TCP.Address, c.Listeners.WS.Address, c.Listeners.Admin.Address = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
			c.NATS.Embedded.Listen = "127.0.0.1:0"
		},
		"public address with allow_insecure": func(c *connector.Config) {
			c.AllowInsecure = true
			c.Listeners.TCP.Address, c.NATS.Embedded.Listen = ":61613", "0.0.0.0:4222"
		},
		"public address with users": func(c *connector.Config) {
			c.Auth.Mode, c.Auth.UsersFile = "users", "f"
			c.Listeners.TCP.Address, c.NATS.Embedded.Listen, c.NATS.Embedded.Users = ":61613", ":4222", []string{"a:b:c"}
		},
		"limits off": func(c *connector.Config) {
			l := &c.Limits
			l.Connections, l.Heartbeat, l.Subscriptions, l.Transactions, l.Unacked, l.Queues, l.FramesPerSecond = 0, 0, 0, 0, 0, 0, 0
			c.Queues.MaxBytes, c.Queues.RedeliveryDelay, c.Store.MaxAge, c.Store.MaxBytes = 0, 0, 0, 0
		},
		"external": func(c *connector.Config) {
			c.NATS.URL, c.NATS.User, c.NATS.Password = "nats://a:4222, tls://b,c:1", "u", "p"
			c.NATS.Domain, c.NATS.Replicas = "hub", "3"
			c.NATS.TLS = config.NATSTLS{CAFile: "a", CertFile: "b", KeyFile: "c", First: true}
			c.NATS.Embedded.StoreDir = ""
		},
		"context with a URL": func(c *connector.Config) { c.NATS.Context, c.NATS.URL = "prod", "ws://a,wss://b:443/nats" },
		"jwt": func(c *connector.Config) {
			c.Auth.Mode = "jwt"
			c.Auth.JWT.PublicKeyFiles, c.Auth.JWT.JWKS = []string{"a", "b"}, "https://example.org/keys"
		},
		"bindings": func(c *connector.Config) {
			c.Destinations.Bindings = []connector.Binding{
				{Destination: "/queue/orders", Stream: "ORDERS", Consumer: "workers"},
				{Destination: "/query/stock/", Subject: "inventory.get"},
			}
			c.Destinations.StoredTopics = []string{"/topic/a/*", "/events/b"}
		},
		"queues": func(c *connector.Config) {
			c.Queues.Declare = []string{"a", "/queue/b/c", "/queues/d", "stomp.x"}
			c.Queues.AutoDelete = []string{"amq.*.x", "tmp.>", ">", "*-user*"}
			c.Queues.Settings = []connector.QueueSetting{{Queue: "a", Exclusive: true, MaxBytes: 1 << 30}, {Queue: ">", MaxAge: time.Hour}}
		},
	} {
		c := connector.DefaultConfig()
		change(&c)
		if err := c.Validate(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestValidationErrorsHideSecrets(t *testing.T) {
	t.Parallel()
	const secret = "canary-4711"
	c := connector.DefaultConfig()
	c.Auth.JWT.HMACSecret = secret
	c.NATS.URL = "http://user:" + secret + "@a,nats://user:" + secret + "@b:x"
	c.NATS.Password, c.NATS.Token, c.NATS.Creds = secret, secret, "f"
	c.NATS.Embedded.Users = []string{secret, "a:" + secret, "a:" + secret}
	err := c.Validate()
	if err == nil {
		t.Fatal("got no error")
	}
	text := fmt.Sprintf("%v %+v %#v", err, err, err)
	if strings.Contains(text, secret[:6]) || strings.Contains(strings.ToLower(text), fmt.Sprintf("%x", secret)) {
		t.Errorf("the error reveals the secret: %s", text)
	}
}

func TestFieldErrorText(t *testing.T) {
	t.Parallel()
	for want, f := range map[string]connector.FieldError{
		`a.b: "x" is wrong (do y)`: {Path: "a.b", Value: `"x"`, Reason: "is wrong", Hint: "do y"},
		"a: is missing":            {Path: "a", Reason: "is missing"},
	} {
		if got := f.Error(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	c := connector.DefaultConfig()
	c.Auth.Mode = strings.Repeat("\u00e4", 1000)
	if got := len(c.Validate().Error()); got > 250 {
		t.Errorf("the error for a long value has %d bytes", got)
	}
}
