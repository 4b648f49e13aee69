package config_test

import (
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/config"
)

func TestDuration(t *testing.T) {
	for text, want := range map[string]time.Duration{
		"0s": 0, "-5s": -5 * time.Second, "500ms": 500 * time.Millisecond, "1h30m": 90 * time.Minute, "24h": 24 * time.Hour,
		"14d": 336 * time.Hour, "1d12h": 36 * time.Hour, "2d1.5s": 48*time.Hour + 1500*time.Millisecond,
	} {
		if got, err := config.ParseDuration(text); got != want || err != nil {
			t.Errorf("ParseDuration(%q) = %v, %v, want %v", text, got, err, want)
		}
		if got := config.FormatDuration(want); got != text {
			t.Errorf("FormatDuration(%v) = %q, want %q", want, got, text)
		}
	}
	for wantErr, texts := range map[string][]string{
		"needs a unit":            {"14", "1.5"},
		"is too large":            {"106752d", "106751d24h"},
		"is not a valid duration": {"", "d", "1.5d", "-1d", "1d-1h", "1d+1h", "1d12", "1h1d", "1d1d", "1day", "1 d"},
	} {
		for _, text := range texts {
			if got, err := config.ParseDuration(text); err == nil || !strings.HasPrefix(err.Error(), wantErr) {
				t.Errorf("ParseDuration(%q) = %v, %v, want the error %q", text, got, err, wantErr)
			}
		}
	}
}
