package main

import (
	"log/slog"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/auth"
)

func TestNeedsGeneratedToken(t *testing.T) {
	for address, want := range map[string]bool{
		"0.0.0.0:8161": true, ":8161": true, "[::]:8161": true, "10.0.0.1:8161": true, "broker.example:8161": true,
		"127.0.0.1:8161": false, "[::1]:8161": false, "localhost:8161": false, "off": false, "": false,
	} {
		config := connector.DefaultConfig()
		config.Listeners.Admin.Address = address
		if got := needsGeneratedToken(&config); got != want {
			t.Errorf("%q: got %v, want %v", address, got, want)
		}
		config.Auth.Mode = "users"
		if got, want := needsGeneratedToken(&config), strings.Contains(address, ":"); got != want {
			t.Errorf("%q with logins: got %v, want %v", address, got, want)
		}
		config.Listeners.Admin.ClientCAFile = "ca.pem"
		if needsGeneratedToken(&config) {
			t.Errorf("%q: a listener that requires client certificates gets a token", address)
		}
	}
}

// TestBannerShowsTokenOnlyToTerminal checks who learns the generated token from the banner.
func TestBannerShowsTokenOnlyToTerminal(t *testing.T) {
	for _, tt := range []struct {
		mode                  string
		isTerminal, wantToken bool
	}{{"none", false, true}, {"none", true, true}, {"users", true, true}, {"users", false, false}} {
		config := connector.DefaultConfig()
		config.Listeners.Admin.Address = ":8161"
		config.Auth.Mode = tt.mode
		config.NATS.Embedded.StoreDir = t.TempDir()
		banner := setGeneratedToken(&config, tt.isTerminal, slog.New(slog.DiscardHandler))
		if config.AdminToken == "" || (banner.token == config.AdminToken) != tt.wantToken {
			t.Errorf("%+v: got the token %q in the banner", tt, banner.token.Reveal())
		}
		if hasCommand := strings.Contains(banner.description, "--show-generated"); hasCommand == tt.wantToken {
			t.Errorf("%+v: got the description %q", tt, banner.description)
		}
	}
}

// TestLoginsRevokePrintedToken starts a node twice without logins, and then twice with logins.
func TestLoginsRevokePrintedToken(t *testing.T) {
	dir := t.TempDir()
	var tokens []connector.Secret
	for _, mode := range []string{"none", "none", "users", "users"} {
		config := connector.DefaultConfig()
		config.Listeners.Admin.Address = ":8161"
		config.Auth.Mode = mode
		config.NATS.Embedded.StoreDir = dir
		setGeneratedToken(&config, false, slog.New(slog.DiscardHandler))
		tokens = append(tokens, config.AdminToken)
	}
	if tokens[0] != tokens[1] || tokens[1] == tokens[2] || tokens[2] != tokens[3] {
		t.Error("the token must change when logins are turned on, and only then")
	}
}

// generateToken returns the generated token of a node with the given cluster.token and store directory.
func generateToken(t *testing.T, clusterToken, storeDir string) string {
	t.Helper()
	var config connector.Config
	config.Listeners.Admin.Address, config.Cluster.Token, config.NATS.Embedded.StoreDir = ":8161", clusterToken, storeDir
	setGeneratedToken(&config, false, slog.New(slog.DiscardHandler))
	token := config.AdminToken.Reveal()
	if stored := string(auth.ReadStoredAdminToken(storeDir)); token == "" || stored != token {
		t.Fatalf("got the token %q, and %q in the file", token, stored)
	}
	return token
}

func TestGeneratedTokenFollowsClusterToken(t *testing.T) {
	clusterToken, dir := strings.Repeat("a", 32), t.TempDir()
	ownToken := generateToken(t, "", dir)
	sharedToken := generateToken(t, clusterToken, dir)
	if sharedToken == ownToken || strings.Contains(sharedToken, clusterToken) {
		t.Errorf("got %q, want a new token that does not reveal cluster.token", sharedToken)
	}
	if got := generateToken(t, clusterToken, t.TempDir()); got != sharedToken {
		t.Errorf("on another node: got %q, want %q", got, sharedToken)
	}
	if generateToken(t, "", dir) == sharedToken || generateToken(t, clusterToken+"b", dir) == sharedToken {
		t.Error("the token is still valid after cluster.token has changed")
	}
}

// TestExampleClusterTokenYieldsNoAdminToken checks that nobody can compute an admin token from docker-compose.yml.
func TestExampleClusterTokenYieldsNoAdminToken(t *testing.T) {
	compose, err := os.ReadFile("../../docker-compose.yml")
	match := regexp.MustCompile(`NATSTOMP_CLUSTER_TOKEN:-(.+)}`).FindSubmatch(compose)
	if match == nil {
		t.Fatalf("found no example token: %v", err)
	}
	example := string(match[1])
	if first, second := generateToken(t, example, t.TempDir()), generateToken(t, example, t.TempDir()); first == second {
		t.Error("two nodes with the example token have the same admin token")
	}
}
