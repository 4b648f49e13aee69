package broker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// configWithFile returns a configuration whose config_file contains fileContents.
func configWithFile(t *testing.T, fileContents string) broker.Config {
	t.Helper()
	cfg := testConfig(t)
	cfg.Embedded.Listen = "127.0.0.1:0"
	cfg.Embedded.ConfigFile = filepath.Join(t.TempDir(), "nats.conf")
	if err := os.WriteFile(cfg.Embedded.ConfigFile, []byte(fileContents), 0o600); err != nil {
		t.Fatal(err)
	}
	return cfg
}

// TestConfigFileWithAccounts checks that natstomp's account keeps JetStream and its streams, also after a restart, when
// the config file defines other accounts.
func TestConfigFileWithAccounts(t *testing.T) {
	t.Parallel()
	cfg := configWithFile(t, "accounts { A: { users: [{user: a, password: b}], jetstream: enabled } }\n")
	cfg.Embedded.Users = []string{"own:pw"}
	for _, existingStream := range []string{"", "S"} {
		b := startBroker(t, cfg)
		if existingStream == "" {
			if _, err := b.JS.CreateStream(t.Context(), jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}}); err != nil {
				t.Error(err)
			}
		}
		for user, want := range map[string]string{"own:pw": "S", "a:b": ""} {
			name, password, _ := strings.Cut(user, ":")
			nc, err := nats.Connect("nats://"+b.NativeClientAddress(), nats.UserInfo(name, password), nats.Timeout(poll.Timeout))
			if err != nil {
				t.Fatal(err)
			}
			js, err := jetstream.New(nc)
			if err != nil {
				t.Fatal(err)
			}
			got := ""
			for stream := range js.StreamNames(t.Context()).Name() {
				got += stream
			}
			nc.Close()
			if got != want {
				t.Errorf("streams of %s: got %q, want %q", user, got, want)
			}
		}
		stopBroker(t, b, nil)
	}
}

// TestConfigFileWithCluster checks that a config file with a cluster is rejected. The embedded server would otherwise
// wait for the other servers and modify their streams.
func TestConfigFileWithCluster(t *testing.T) {
	t.Parallel()
	for _, text := range []string{
		"cluster { name: c, listen: \"127.0.0.1:-1\", routes: [\"nats://127.0.0.1:1\"] }\n",
		"cluster { name: c, port: 6222 }\n",
	} {
		_, err := broker.Start(t.Context(), configWithFile(t, text), testOptions())
		if err == nil || !strings.Contains(err.Error(), "cluster.listen") {
			t.Errorf("%s: got %v, want an error that names cluster.listen", text, err)
		}
	}
}

// TestOptionalClientPort checks which config files open a port that the settings have not asked for.
func TestOptionalClientPort(t *testing.T) {
	t.Parallel()
	cert, key := rig.Authority().ServerCertFiles(t)
	verify := fmt.Sprintf("cert_file: %q, key_file: %q, verify: true", cert, key)
	const callout = "auth_callout { auth_users: [a], issuer: ABJHLOVMPA4CI6R5KLNGOB4GSLNIY7IOUPAJC4YFNDLQVIOBYQGUWVLA }"
	for text, wantOpen := range map[string]bool{
		"jetstream {}": false, "authorization { token: t }": true,
		"tls {" + verify + "}": false, fmt.Sprintf("tls { %s, ca_file: %q }", verify, cert): true,
		"authorization { users: [{user: a, password: b}], " + callout + "}": true,
	} {
		options := testOptions()
		options.IsClientPortOptional, options.RequiresLogin = true, true
		b, err := broker.Start(t.Context(), configWithFile(t, text), options)
		if err != nil {
			t.Fatal(err)
		}
		if address := b.EmbeddedServer().Addr(); (address != nil) != wantOpen {
			t.Errorf("%q: the server listens on %v", text, address)
		}
		stopBroker(t, b, nil)
	}
}

// TestStartChecksPortLogins checks that Start does not rely on Check, which may have read an earlier file.
func TestStartChecksPortLogins(t *testing.T) {
	t.Parallel()
	options := testOptions()
	options.RequiresLogin = true
	_, err := broker.Start(t.Context(), configWithFile(t, "jetstream {}"), options)
	if err == nil || !strings.Contains(err.Error(), "needs no login") {
		t.Errorf("got %v", err)
	}
}
