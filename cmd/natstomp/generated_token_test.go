package main

import (
	"testing"

	"github.com/natstomp/natstomp/connector"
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
