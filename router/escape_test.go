package router_test

import (
	"testing"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

// TestGatewaySubjectsRoundTrip converts all short combinations of escapes to destinations and back. If each subject
// returns unchanged, no two share a channel.
func TestGatewaySubjectsRoundTrip(t *testing.T) {
	r, err := router.New(config.DefaultDestinations())
	if err != nil {
		t.Fatal(err)
	}
	g := router.GatewaySubjects{Router: r}
	var check func(text string, depth int)
	check = func(text string, depth int) {
		subject := "a" + text + "z"
		destination, gatewayErr := g.AppendDestination(nil, subject)
		route, err := r.Parse(string(destination), router.Send)
		channel, _ := r.Channel(router.Events, subject)
		if got := string(g.AppendSubject(nil, destination)); got != subject || route.Subject != subject || route.Channel != channel {
			t.Fatalf("%s: got the destination %s (%v), the route %+v (%v) and the subject %s", subject, destination, gatewayErr, route, err, got)
		}
		for _, part := range []string{"/", ",", "?", "%", "25", "20", "2F", "2f", "2C", "3F", "2"} {
			if depth > 0 {
				check(text+part, depth-1)
			}
		}
	}
	check("", 4)
}
