package router_test

import (
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

func TestHostNames(t *testing.T) {
	for name, want := range map[string]router.Host{"": "", "/": "", "shop": "@shop.", "/shop": "@shop.", "a.b/*": "@a%2Eb%2F%2A."} {
		got := router.HostNamed(name)
		if got != want || got.Name() != strings.TrimPrefix(name, "/") {
			t.Errorf("HostNamed(%q): got %q with the name %q, want %q", name, got, got.Name(), want)
		}
	}
}

// FuzzHost checks that a destination means the same in every host, and that an operator can name the result.
func FuzzHost(f *testing.F) {
	for _, destination := range []string{
		"a", "/topic/a.>", "/topic/>", "/topic/_a", "/topic/stomp/a", "/queue/dlq/a", "/queue/dlq/*", "/queue/@hr.a", "@hr", "/queue/a/@hr",
		"/exchange/e", "/exchange/e/#.a", "/exchange/@hr.e/a", "/exchange/amq.topic/@hr.a", "/user/a b", "/reply/@a", "/queue/.a",
		"/queue/Consumer.a.VirtualTopic.*", "/queue/" + strings.Repeat("a", 505), "/topic/a" + strings.Repeat(".a", 31),
	} {
		f.Add(destination)
	}
	operators, err := router.New(config.DefaultDestinations())
	if err != nil {
		f.Fatal(err)
	}
	const shop = router.Host("@shop.")
	f.Fuzz(func(t *testing.T, destination string) {
		want, wantErr := operators.ForHost("").Parse(destination, router.Subscribe)
		got, err := operators.ForHost(shop).Parse(destination, router.Subscribe)
		switch {
		case err != nil && wantErr == nil && len(want.Subject)+len(shop) > 1024: // The host counts towards this limit.
		case (err == nil) != (wantErr == nil):
			t.Fatalf("%q: got the error %v, but %v in the default host", destination, err, wantErr)
		case err != nil || got.Pattern.IsPrivate():
		case want.Host() != "" || got.Channel != shop.Channel(want.Channel) || got.LeadingWildcard != want.LeadingWildcard:
			t.Fatalf("%q: got %+v, but %+v in the default host", destination, got, want)
		case shop.Trim(got.CanonicalDestination()) != want.CanonicalDestination():
			t.Fatalf("%q: got %s, but %s in the default host", destination, got.CanonicalDestination(), want.CanonicalDestination())
		default:
			if again, err := operators.Parse(want.DottedDestination(), router.Subscribe); err != nil || again != want {
				return // The name is too long with the standard prefix, for example.
			}
			if again, err := operators.Parse(got.DottedDestination(), router.Subscribe); again != got {
				t.Fatalf("%s: got %+v, %v, want %+v", got.DottedDestination(), again, err, got)
			}
		}
	})
}
