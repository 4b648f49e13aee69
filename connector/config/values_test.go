package config_test

import (
	"bytes"
	"encoding/json"
	"encoding/xml"
	"fmt"
	"log/slog"
	"math"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/natstomp/natstomp/connector/config"
)

func TestSizeText(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]config.Size{
		"0":                    0,
		"0B":                   0,
		"0GiB":                 0,
		"1B":                   1,
		"1023B":                1023,
		"1KiB":                 1024,
		"1536B":                1536,
		"64KiB":                64 << 10,
		"4MiB":                 4 << 20,
		"1GiB":                 1 << 30,
		"1025MiB":              1025 << 20,
		"8589934591GiB":        8589934591 << 30,
		"9223372036854775807B": math.MaxInt64,
	} {
		var got config.Size
		if err := got.UnmarshalText([]byte(text)); err != nil || got != want {
			t.Errorf("UnmarshalText(%q): got %d, %v, want %d", text, got, err, want)
		}
		shortestText, err := want.MarshalText()
		if err != nil {
			t.Errorf("MarshalText of %d: %v", want, err)
		}
		var parsed config.Size
		if err := parsed.UnmarshalText(shortestText); err != nil || parsed != want {
			t.Errorf("%d is written as %q, which is read as %d, %v", want, shortestText, parsed, err)
		}
	}
}

func TestSizeShortestText(t *testing.T) {
	t.Parallel()
	for size, want := range map[config.Size]string{
		0:             "0",
		1:             "1B",
		1024:          "1KiB",
		1025:          "1025B",
		1536 << 10:    "1536KiB",
		16 << 20:      "16MiB",
		10 << 30:      "10GiB",
		math.MaxInt64: "9223372036854775807B",
		-1:            "-1B",
		math.MinInt64: "-8589934592GiB",
	} {
		if got := size.String(); got != want {
			t.Errorf("String of %d: got %q, want %q", int64(size), got, want)
		}
	}
}

func TestSizeRejectsInvalidText(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"":                     "is not a valid size",
		"KiB":                  "is not a valid size",
		"many":                 "is not a valid size",
		"+1KiB":                "is not a valid size",
		" 1KiB":                "is not a valid size",
		"64":                   "needs a unit",
		"1":                    "needs a unit",
		"5MB":                  `unknown unit "MB" (use B, KiB, MiB or GiB)`,
		"0MB":                  `unknown unit "MB"`,
		"5kB":                  `unknown unit "kB"`,
		"5GB":                  `unknown unit "GB"`,
		"5mib":                 `unknown unit "mib"`,
		"5K":                   `unknown unit "K"`,
		"1TiB":                 `unknown unit "TiB"`,
		"1KiB ":                `unknown unit "KiB "`,
		"4 MiB":                "space before the unit",
		"1.5MiB":               "is not an integer",
		"1,5MiB":               "is not an integer",
		"-1B":                  "must not be negative",
		"9223372036854775808B": "is too large",
		"8589934592GiB":        "is too large",
	} {
		size := config.Size(7)
		err := size.UnmarshalText([]byte(text))
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("UnmarshalText(%q): got error %v, want one with %q", text, err, want)
		}
		if size != 7 {
			t.Errorf("UnmarshalText(%q) changed the size to %d", text, size)
		}
	}
}

const secretText = "canary-4711"

// structWithSecret resembles a configuration section that contains a secret.
type structWithSecret struct {
	Name string        `yaml:"name"`
	Key  config.Secret `yaml:"key"`
}

func TestSecretIsNeverFormatted(t *testing.T) {
	t.Parallel()
	s := config.Secret(secretText)
	configSection := structWithSecret{Name: "n", Key: s}
	for _, verb := range []string{
		"%v", "%+v", "%#v", "%s", "%q", "%x", "%X", "% x", "%d", "%T", "%t", "%e", "%g", "%c", "%U", "%o", "%b", "%20s", "%-20s", "%.3s",
	} {
		for name, value := range map[string]any{
			"value": s, "pointer": &s, "struct": configSection, "struct pointer": &configSection, "list": []config.Secret{s},
			"map": map[string]config.Secret{"k": s}, "any": []any{s},
		} {
			checkNoLeak(t, fmt.Sprintf(verb, value), name+" with "+verb)
		}
	}
	checkNoLeak(t, fmt.Sprint(s, configSection), "Sprint")
	checkNoLeak(t, fmt.Sprintln(&configSection), "Sprintln")
	checkNoLeak(t, s.String()+s.GoString(), "String and GoString")
	checkNoLeak(t, fmt.Errorf("bad key %v", s).Error(), "Errorf")
	if got, want := fmt.Sprintf("%s|%q|%d", s, s, s), "***|***|***"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestSecretIsNeverEncoded(t *testing.T) {
	t.Parallel()
	section := structWithSecret{Name: "n", Key: secretText}
	for name, marshal := range map[string]func(any) ([]byte, error){"json": json.Marshal, "xml": xml.Marshal, "yaml": yaml.Marshal} {
		got, err := marshal(section)
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
		checkNoLeak(t, string(got), name)
		if !bytes.Contains(got, []byte("***")) {
			t.Errorf("%s: got %q, want *** in it", name, got)
		}
	}
}

func TestSecretIsNeverLogged(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	s := config.Secret(secretText)
	for _, handler := range []slog.Handler{slog.NewTextHandler(&out, nil), slog.NewJSONHandler(&out, nil)} {
		log := slog.New(handler)
		log.Info("m", "key", s, "pointer", &s, "struct", structWithSecret{Key: s}, "any", []any{s})
		log.With("key", s).WithGroup("g").Info("m", slog.Any("key", s))
	}
	checkNoLeak(t, out.String(), "slog")
	if !strings.Contains(out.String(), "***") {
		t.Errorf("got %q, want *** in it", out.String())
	}
}

func TestConfigHidesItsSecrets(t *testing.T) {
	t.Parallel()
	var auth config.Auth
	auth.JWT.HMACSecret = secretText
	for _, verb := range []string{"%v", "%+v", "%#v"} {
		checkNoLeak(t, fmt.Sprintf(verb, auth), "auth with "+verb)
	}
}

func TestSecretRevealAndEmptyValue(t *testing.T) {
	t.Parallel()
	var s config.Secret
	if err := s.UnmarshalText([]byte(secretText)); err != nil {
		t.Fatal(err)
	}
	if got := s.Reveal(); got != secretText {
		t.Errorf("Reveal: got %q, want %q", got, secretText)
	}
	empty := config.Secret("")
	text, err := empty.MarshalText()
	if got := fmt.Sprintf("%v%s%q%#v", empty, empty, empty, empty) + empty.String() + string(text) + empty.LogValue().String(); got != "" || err != nil {
		t.Errorf("an empty secret: got %q, %v, want an empty string", got, err)
	}
}

// checkNoLeak fails the test if text contains secretText, its prefix or its hexadecimal encoding.
func checkNoLeak(t *testing.T, text, description string) {
	t.Helper()
	hex := fmt.Sprintf("%x", secretText)
	if strings.Contains(text, secretText) || strings.Contains(strings.ToLower(text), hex) || strings.Contains(text, secretText[:6]) {
		t.Errorf("%s shows the secret: %s", description, text)
	}
}
