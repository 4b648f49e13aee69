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
		if got := needsGeneratedToken(connector.AdminListener{Address: address}); got != want {
			t.Errorf("%q: got %v, want %v", address, got, want)
		}
	}
	if needsGeneratedToken(connector.AdminListener{Address: ":8161", ClientCAFile: "ca.pem"}) {
		t.Error("a listener that requires client certificates gets a token")
	}
}

// generateToken returns the generated token of a node with the given cluster.token and store directory.
func generateToken(t *testing.T, clusterToken, storeDir string) string {
	t.Helper()
	var config connector.Config
	config.Listeners.Admin.Address, config.Cluster.Token, config.NATS.Embedded.StoreDir = ":8161", clusterToken, storeDir
	setGeneratedToken(&config, slog.New(slog.DiscardHandler))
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
