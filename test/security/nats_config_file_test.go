package security_test

import (
	"bytes"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// TestConfigFileWithoutLoginKeepsNATSPortClosed covers the default of nats.embedded.listen.
func TestConfigFileWithoutLoginKeepsNATSPortClosed(t *testing.T) {
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	s := rig.Start(t, func(cfg *connector.Config) {
		cfg.Auth.Mode, cfg.Auth.UsersFile = "users", rig.WriteFile(t, "users", "ann:"+string(hash)+"\n")
		cfg.NATS.Embedded.Listen, cfg.NATS.Embedded.ConfigFile = "auto", rig.WriteFile(t, "nats.conf", "jetstream { key: secret }")
	})
	if address := s.Status().NATS.ClientAddress; address != "" {
		t.Errorf("NATS listens on %s", address)
	}
}

// withJetStream selects a data directory and the content of the jetstream block.
func withJetStream(t *testing.T, storeDir, settings string) func(*connector.Config) {
	return func(cfg *connector.Config) {
		cfg.NATS.Embedded.StoreDir, cfg.Listeners.Admin.Address = storeDir, "127.0.0.1:0"
		cfg.NATS.Embedded.ConfigFile = rig.WriteFile(t, "nats.conf", "jetstream { "+settings+" }")
	}
}

// TestStoreNeedsItsEncryption checks that a start with another key or cipher fails and changes no file.
func TestStoreNeedsItsEncryption(t *testing.T) {
	for original, errorBySettings := range map[string]map[string]string{
		"": {"key: a": "is not encrypted"},
		"key: a": {
			"": "no key is configured", "key: b": "another key", "key: b, prev_key: a": "prev_key is not supported",
			"key: a, cipher: aes": "another cipher",
		},
		"key: a, cipher: aes": {"": "no key is configured", "key: b, cipher: aes": "another key", "key: a": "another cipher"},
	} {
		storeDir := natstest.StoreDir(t)
		s := rig.Start(t, withJetStream(t, storeDir, original))
		c := rig.Connect(t, s.ListenerAddr("tcp"))
		c.PublishWithReceipt("/queue/orders", "kept")
		_ = c.Close() // Stop would wait a second for the client.
		s.Stop()

		files := readTree(t, storeDir)
		for settings, want := range errorBySettings {
			cfg := rig.Config(storeDir)
			withJetStream(t, storeDir, settings)(&cfg)
			refused, err := connector.New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			if err := refused.Start(t.Context()); err == nil || !strings.Contains(err.Error(), want) || !strings.Contains(err.Error(), "natstomp restore") {
				t.Fatalf("%q to %q: got %v, want %q; shutdown: %v", original, settings, err, want, refused.Shutdown(t.Context()))
			}
			if !maps.Equal(files, readTree(t, storeDir)) {
				t.Errorf("%q to %q: the refused start changed the data directory", original, settings)
			}
		}
		s = rig.Start(t, withJetStream(t, storeDir, original))
		c = rig.Connect(t, s.ListenerAddr("tcp"))
		c.SendFrame(rig.Subscribe("1", "/queue/orders"))
		c.ExpectMessage("kept")
		_ = c.Close()
		s.Stop()
	}
}

// TestBackupChangesEncryption passes one queue and one durable subscription through each kind of change.
func TestBackupChangesEncryption(t *testing.T) {
	const body = "two teas, please"
	var backup []byte
	for _, settings := range []string{"", "key: a", "key: b", "key: b, cipher: aes", ""} {
		storeDir := natstest.StoreDir(t)
		s := rig.Start(t, withJetStream(t, storeDir, settings))
		if backup == nil {
			c := rig.Connect(t, s.ListenerAddr("tcp"))
			c.Subscribe("audit", "/topic/news", "durable", "true", "ack", "client")
			c.PublishWithReceipt("/queue/orders", body)
			c.Publish("/topic/news", body)
			c.ExpectMessage(body)
			_ = c.Close()
		} else {
			postToAdmin(t, s, "restore", backup)
		}
		s.Stop()
		isReadable := slices.ContainsFunc(slices.Collect(maps.Values(readTree(t, storeDir))), func(file string) bool { return strings.Contains(file, body) })
		if isReadable != (settings == "") {
			t.Errorf("%q: the files have the message in plain text: %t", settings, isReadable)
		}

		s = rig.Start(t, withJetStream(t, storeDir, settings))
		backup = postToAdmin(t, s, "backup", nil)
		c := rig.Connect(t, s.ListenerAddr("tcp"))
		c.SendFrame(rig.Subscribe("1", "/queue/orders"))
		c.ExpectMessage(body)
		c.SendFrame(rig.Subscribe("audit", "/topic/news", "durable", "true"))
		c.ExpectMessage(body)
		_ = c.Close()
		s.Stop()
	}
}

// postToAdmin returns the body of a successful response of the admin API.
func postToAdmin(t *testing.T, s *rig.Server, endpoint string, body []byte) []byte {
	t.Helper()
	response, err := testnet.HTTPClient().Post("http://"+s.ListenerAddr("admin")+"/api/v1/"+endpoint, "application/zip", bytes.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(response.Body); err != nil || response.StatusCode != http.StatusOK {
		t.Fatalf("%s: got %s, %q, %v", endpoint, response.Status, body, err)
	}
	return body
}

// readTree returns the content of all files below dir, by path.
func readTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := os.ReadFile(path)
		files[path] = string(data)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}
