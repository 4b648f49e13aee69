package migration

import (
	"bufio"
	"cmp"
	"errors"
	"maps"
	"net"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// attempt is one SEND or SUBSCRIBE.
type attempt struct {
	user, host, command, destination string
}

// TestPermissions tries every destination as every user on both brokers. natstomp must allow nothing that the old
// broker denies, and the report must explain every further denial.
func TestPermissions(t *testing.T) {
	forEachBroker(t, func(t *testing.T, b *oldBroker) {
		g := followGuide(t, b)
		report := g.report
		t.Log(report)
		var bothAllow, bothDeny, further int
		for _, a := range b.attempts() {
			before, after := a.isAllowed(t, b.Address()), a.isAllowed(t, g.address)
			if name, isQueue := strings.CutPrefix(a.destination, "/queue/"); isQueue && !before && b.name == "rabbitmq" {
				before = attempt{a.user, a.host, a.command, "/amq/queue/" + name}.isAllowed(t, b.Address())
			}
			switch {
			case before && after:
				bothAllow++
			case after:
				t.Errorf("only natstomp allows %v", a)
			case !before:
				bothDeny++
			case !b.isExplained(report, a):
				t.Errorf("natstomp denies %v, and the report does not say so", a)
			default:
				further++
				t.Logf("only %s allows %v", b.name, a)
			}
		}
		t.Logf("both allow %d attempts, both deny %d, and only natstomp denies %d", bothAllow, bothDeny, further)
		if bothAllow < 100 || bothDeny < 100 {
			t.Error("the test must see both decisions at least 100 times")
		}
	})
}

func (b *oldBroker) attempts() (attempts []attempt) {
	others := strings.Fields(`/topic/prices /topic/prices.eu /topic/prices.eu.tea /topic/news /topic/alerts.eu
		/topic/VirtualTopic.sales /topic/users.cleo.inbox /topic/users.anna.inbox /topic/prices.* /topic/*.eu`)
	if b.name == "rabbitmq" {
		others = append(others, "/topic/prices.#", "/topic/#", "/exchange/orders/prices.eu", "/exchange/amq.direct/a")
	} else {
		others = append(others, "/topic/prices.>", "/topic/>")
	}
	for _, user := range slices.Sorted(maps.Keys(b.groupsByUser)) {
		for _, host := range slices.Sorted(maps.Keys(b.queuesByHost)) {
			destinations := slices.Clone(others)
			if b.name == "rabbitmq" && host == "/" {
				destinations = append(destinations, "/exchange/logs/a")
			}
			for _, queue := range b.queuesByHost[host] {
				destinations = append(destinations, "/queue/"+queue)
			}
			for _, destination := range destinations {
				attempts = append(attempts, attempt{user, host, "SUBSCRIBE", destination})
				if !strings.ContainsAny(destination, "*>#") {
					attempts = append(attempts, attempt{user, host, "SEND", destination})
				}
			}
		}
	}
	// A wildcard subscription makes ActiveMQ create a topic with that name, which then also restricts the matching
	// topics.
	wildcard := func(a attempt) int { return strings.IndexAny(a.destination, "*>#") }
	slices.SortStableFunc(attempts, func(x, y attempt) int {
		return cmp.Compare(min(wildcard(x), 0), min(wildcard(y), 0))
	})
	return attempts
}

// isAllowed makes the attempt on a new connection. The test's client is too strict for the frames of other brokers.
func (a attempt) isAllowed(t *testing.T, address string) bool {
	conn, err := net.Dial("tcp", address)
	must(t, err)
	defer func() { _ = conn.Close() }()
	must(t, conn.SetDeadline(time.Now().Add(time.Minute)))
	r := bufio.NewReader(conn)
	succeeds := func(f stompclient.Frame) bool {
		_, err := conn.Write(f.Encode("1.2"))
		for err == nil {
			var response string
			if response, err = r.ReadString(0); err == nil && !strings.HasPrefix(strings.TrimSpace(response), "MESSAGE") {
				return !strings.HasPrefix(strings.TrimSpace(response), "ERROR")
			}
		}
		if errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("%v: no response from %s", a, address)
		}
		return false
	}
	f := stompclient.New(a.command, "destination", a.destination, "receipt", "1")
	if a.command == "SUBSCRIBE" {
		f = stompclient.New(a.command, "destination", a.destination, "receipt", "1", "id", "1", "ack", "client")
	}
	return succeeds(stompclient.New("CONNECT", "accept-version", "1.2", "host", a.host, "login", a.user, "passcode", passwordOf(a.user))) &&
		succeeds(f)
}

// isExplained reports whether the first part of the report has an entry for the attempt: RabbitMQ's permission of that
// user in that host, an authorizationEntry for that action and one of the user's groups, or the queue itself.
func (b *oldBroker) isExplained(report string, a attempt) bool {
	report, _, _ = strings.Cut(report, "OTHER SETTINGS")
	action := map[string]string{"SEND": "write", "SUBSCRIBE": "read"}[a.command]
	entries := []string{
		`permissions .*user="` + a.user + `" vhost="` + a.host + `"`,
		`queue physicalName="` + strings.TrimPrefix(a.destination, "/queue/") + `"`,
	}
	for _, group := range b.groupsByUser[a.user] {
		entries = append(entries, action+`="[^"]*\b`+group+`\b`)
	}
	if b.name == "activemq" && strings.ContainsAny(a.destination, "*>") {
		entries = append(entries, "A subscription to topics with a wildcard needs one rule")
	}
	return regexp.MustCompile(strings.Join(entries, "|")).MatchString(report)
}
