package security_test

import (
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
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

// TestOpenNATSPortWarning checks that the node warns exactly if a native client without credentials can see its queues.
func TestOpenNATSPortWarning(t *testing.T) {
	const systemAccount = "accounts { $SYS { users: [{user: sys, password: p}] } }\n"
	for text, wantOpen := range map[string]bool{
		"jetstream {}":                           true,
		"authorization { user: u, password: p }": false,
		"authorization { token: t }":             false,
		systemAccount:                            true,
		systemAccount + "authorization { users: [{user: u, password: p}] }":                       false,
		"authorization { users: [{user: u, password: p}] }, no_auth_user: u":                      true,
		"accounts { A { users: [{user: u, password: p}], jetstream: enabled } }, no_auth_user: u": false,
	} {
		s := rig.Start(t, func(cfg *connector.Config) {
			cfg.Hooks.Login, cfg.Queues.Declare = acceptLogin, []string{"orders"}
			cfg.NATS.Embedded.Listen, cfg.NATS.Embedded.ConfigFile = "127.0.0.1:0", rig.WriteFile(t, "nats.conf", text)
		})
		isOpen := false
		if nc, err := nats.Connect(s.Status().NATS.ClientAddress, nats.Timeout(poll.Timeout)); err == nil {
			reply, err := nc.Request("$JS.API.STREAM.NAMES", nil, poll.Timeout)
			isOpen = err == nil && strings.Contains(string(reply.Data), rig.QueueStream("orders"))
			nc.Close()
		}
		admin := httptest.NewServer(s.Admin())
		isListed := strings.Contains(rig.HTTPGet(t, admin.URL+"/api/v1/overview"), "open_nats_port")
		admin.Close()
		s.Stop()
		if isLogged := strings.Contains(s.Log.String(), "open_nats_port"); isOpen != wantOpen || isListed != wantOpen || isLogged != wantOpen {
			t.Errorf("%q: open %v, listed %v, logged %v; want %v", text, isOpen, isListed, isLogged, wantOpen)
		}
	}
}

// TestOpenMQTTAndWebSocketWarning checks that the node warns about each of these listeners exactly if it accepts a
// client without credentials.
func TestOpenMQTTAndWebSocketWarning(t *testing.T) {
	t.Parallel()
	const users = "authorization { users: [{user: u, password: p}, {user: m, password: p, allowed_connection_types: [MQTT]}] }\n"
	for _, tt := range []struct {
		server, mqtt, ws string
		wantMQTT, wantWS bool
	}{
		{"", "", "", true, true},
		{users, "", "", false, false},
		{"", "authorization { username: u, password: p }", "", false, true},
		{"", "", "authorization { token: t }", true, false},
		{users, "no_auth_user: u", "no_auth_user: u", true, true},
		{users + "no_auth_user: m", "", "", true, false},
	} {
		addresses := testnet.FreeAddresses(t, 2)
		mqtt, ws := addresses[0], addresses[1]
		text := fmt.Sprintf("%s\nmqtt { listen: %q\n%s }\nwebsocket { listen: %q, no_tls: true\n%s }", tt.server, mqtt, tt.mqtt, ws, tt.ws)
		s := rig.Start(t, func(cfg *connector.Config) {
			cfg.Hooks.Login, cfg.NATS.Embedded.ConfigFile = acceptLogin, rig.WriteFile(t, "nats.conf", text)
		})
		warnings := strings.Join(s.Status().NATS.OpenPortWarnings, "\n")
		if isOpen := acceptsAnonymousMQTT(t, mqtt); isOpen != tt.wantMQTT || strings.Contains(warnings, mqtt) != isOpen {
			t.Errorf("%s\nMQTT is open: %v; warnings: %q", text, isOpen, warnings)
		}
		nc, err := nats.Connect("ws://"+ws, nats.Timeout(poll.Timeout))
		if isOpen := err == nil; isOpen != tt.wantWS || strings.Contains(warnings, ws) != isOpen {
			t.Errorf("%s\nconnecting over WebSocket: %v; warnings: %q", text, err, warnings)
		}
		nc.Close()
		s.Stop()
	}
}

// acceptsAnonymousMQTT sends an MQTT CONNECT without credentials, and reports whether the CONNACK accepts it.
func acceptsAnonymousMQTT(t *testing.T, address string) bool {
	t.Helper()
	c, err := net.Dial("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(poll.Timeout))
	var connAck [4]byte
	if _, err = io.WriteString(c, "\x10\x0d\x00\x04MQTT\x04\x02\x00\x00\x00\x01c"); err == nil {
		_, err = io.ReadFull(c, connAck[:])
	}
	if err != nil {
		t.Fatal(err)
	}
	return connAck[3] == 0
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
