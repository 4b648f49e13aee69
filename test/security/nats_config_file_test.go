package security_test

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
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

// TestEncryptedStoreNeedsItsKey checks that a start without the right key fails and changes no file.
func TestEncryptedStoreNeedsItsKey(t *testing.T) {
	for _, cipher := range []string{"chacha", "aes"} {
		storeDir := natstest.StoreDir(t)
		withKeys := func(keys string) func(*connector.Config) {
			return func(cfg *connector.Config) {
				cfg.NATS.Embedded.StoreDir, cfg.NATS.Embedded.Durability = storeDir, "os"
				cfg.NATS.Embedded.ConfigFile = rig.WriteFile(t, "nats.conf", "jetstream { cipher: "+cipher+", "+keys+" }")
			}
		}
		rig.Start(t, withKeys("")).Stop() // This leaves an unused stream, which each new key must convert too.
		s := rig.Start(t, withKeys("key: right"))
		c := rig.Connect(t, s.ListenerAddr("tcp"))
		c.PublishWithReceipt("/queue/orders", "kept")
		_ = c.Close() // Stop would wait a second for the client.
		s.Stop()

		files := readTree(t, storeDir)
		for keys, want := range map[string]string{"": "no key is configured", "key: wrong": "does not decrypt"} {
			cfg := connector.DefaultConfig()
			cfg.NATS.Embedded.Listen = "off"
			withKeys(keys)(&cfg)
			refused, err := connector.New(cfg)
			if err != nil {
				t.Fatal(err)
			}
			if err := refused.Start(t.Context()); err == nil || !strings.Contains(err.Error(), want) {
				t.Fatalf("%s, %q: got %v, want %q; shutdown: %v", cipher, keys, err, want, refused.Shutdown(t.Context()))
			}
			if !maps.Equal(files, readTree(t, storeDir)) {
				t.Errorf("%s, %q: the refused start changed the data directory", cipher, keys)
			}
		}
		for _, keys := range []string{"key: right", "key: new, prev_key: right", "key: new"} {
			s = rig.Start(t, withKeys(keys))
			c := rig.Connect(t, s.ListenerAddr("tcp"))
			c.SendFrame(rig.Subscribe("1", "/queue/orders", "ack", "client"))
			c.ExpectMessage("kept")
			if strings.Contains(s.Log.String(), "Error recreating stream") {
				t.Errorf("%s, %q: a stream was not loaded", cipher, keys)
			}
			_ = c.Close()
			s.Stop()
		}
	}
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
