package messaging_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"golang.org/x/crypto/bcrypt"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

const (
	durableStreamName = "DURABLE_TOPICS"
	storeBytes        = 256 << 10
	fillSize          = 16 << 10
	storeFullText     = "queue full, store.max_bytes has been reached"
)

// durableDeployment is one or two nodes that share a store of storeBytes.
type durableDeployment struct {
	*deployment
	nc              *nats.Conn
	js              jetstream.JetStream
	connectionCount int
}

// deployDurableStore starts a deployment with the users alice and eve. configure may be nil.
func deployDurableStore(t *testing.T, kind deploymentKind, configure func(*connector.Config)) *durableDeployment {
	t.Helper()
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	usersFile := rig.WriteFile(t, "users.txt", fmt.Sprintf("alice:%s:\neve:%s:\n", hash, hash))
	d := deploy(t, kind, func(c *connector.Config) {
		if kind == single || kind == cluster {
			c.NATS.Embedded.Users = []string{"native:secret"}
		} else {
			c.NATS.Embedded, c.Destinations.DurableTopics = connector.DefaultConfig().NATS.Embedded, []string{"/topic/>"}
		}
		c.Auth.Mode, c.Auth.UsersFile = "users", usersFile
		c.Authz.Policy = rig.WriteFile(t, "policy.csv", "p, *, events, >, *, allow\np, *, queues, >, *, allow\n")
		c.Store.MaxBytes, c.Limits.Body = storeBytes, 128<<10
		if configure != nil {
			configure(c)
		}
	})
	return &durableDeployment{deployment: d, nc: d.nodes[0].js.Conn(), js: d.nodes[0].js}
}

// connect connects a user. It alternates between the nodes.
func (d *durableDeployment) connect(user string) *rig.Client {
	d.Helper()
	d.connectionCount++
	return rig.Connect(d.T, d.node(d.connectionCount).ListenerAddr("tcp"), "login", user, "passcode", "secret")
}

// subscribeDurably attaches c to the durable subscription or the virtual topic's queue with the given name.
func subscribeDurably(c *rig.Client, name, destination string, headerPairs ...string) {
	if strings.HasPrefix(destination, "/topic") {
		headerPairs = append(headerPairs, "durable-subscription-name", name)
	}
	c.SendFrame(rig.Subscribe(name, destination, headerPairs...))
}

// leaveSubscriptions creates a durable subscription on each destination, named by its index, and disconnects.
func (d *durableDeployment) leaveSubscriptions(user string, destinations ...string) {
	d.Helper()
	c := d.connect(user)
	for i, destination := range destinations {
		subscribeDurably(c, strconv.Itoa(i), destination, "receipt", "r")
		c.ExpectReceipt("r")
	}
	c.SendWithReceipt("DISCONNECT")
}

// paddedNumber returns a body of size bytes that starts with the number i.
func paddedNumber(i, size int) string {
	prefix := strconv.Itoa(i) + " "
	return prefix + strings.Repeat("x", max(size-len(prefix), 0))
}

// send sends count numbered messages to the destinations in turn, and waits for a receipt for the last one.
func (d *durableDeployment) send(user string, count, size int, destinations ...string) {
	d.Helper()
	c := d.connect(user)
	for i := range count - 1 {
		c.Publish(destinations[i%len(destinations)], paddedNumber(i, size))
	}
	c.SendFrameWithReceipt(rig.Send(destinations[(count-1)%len(destinations)], paddedNumber(count-1, size)))
	c.SendWithReceipt("DISCONNECT")
}

// expectAll checks that a subscription delivers count numbered messages in order, each for the first time.
func (d *durableDeployment) expectAll(user, name, destination string, count, size int) {
	d.Helper()
	c := d.connect(user)
	subscribeDurably(c, name, destination)
	for i := range count {
		if f := c.ExpectMessage(paddedNumber(i, size)); f.Get("redelivered") == "true" {
			d.Fatalf("message %d of %s is flagged as redelivered", i, destination)
		}
	}
	c.ExpectIdle()
}

func (d *durableDeployment) streamInfo() *jetstream.StreamInfo {
	d.Helper()
	s, err := d.js.Stream(d.Context(), durableStreamName)
	if err != nil {
		d.Fatal(err)
	}
	return s.CachedInfo()
}

// fillStore sends numbered messages of fillSize bytes to a topic until one is refused, and returns the number of the
// others. It calls afterSend, if not nil, with each stored body.
func (d *durableDeployment) fillStore(c *rig.Client, topic string, afterSend func(body string)) int {
	d.Helper()
	for i := range 2 * storeBytes / fillSize {
		c.Publish(topic, paddedNumber(i, fillSize), "receipt", "r")
		if f := c.ReadAny(); f.Get("message") == storeFullText {
			return i
		} else if f.Command != "RECEIPT" {
			d.Fatalf("got %s", f)
		}
		if afterSend != nil {
			afterSend(paddedNumber(i, fillSize))
		}
	}
	d.Fatal("the full store has refused no SEND")
	return 0
}

// awaitWarnings waits on the fake clock until the first node has count warnings of a kind, and returns them.
func (d *deployment) awaitWarnings(kind string, count int) (warnings []adminapi.Warning) {
	d.Helper()
	poll.Equal(d.T, kind, func() (got, want any) {
		time.Sleep(time.Second)
		var overview adminapi.Overview
		d.nodes[0].callAdminAPI("GET", "overview", &overview)
		warnings = slices.DeleteFunc(overview.Warnings, func(w adminapi.Warning) bool { return w.Kind != kind })
		return len(warnings), count
	})
	return warnings
}

// purgeHolder checks that the warning about the store names only the given subscription, and follows its advice.
func (d *durableDeployment) purgeHolder(name string) {
	d.Helper()
	w := d.awaitWarnings("durable_store_full", 1)[0]
	if !strings.Contains(w.Text, name) || !strings.Contains(w.Text, "`natstomp subscriptions purge "+w.Key+"`") {
		d.Fatalf("got %q, want %s and a command", w.Text, name)
	}
	if got := rig.Metric(d.T, d.nodes[0].ListenerAddr("admin"), `natstomp_durable_store_holder{id="`+w.Key+`"}`); got != "1" {
		d.Errorf("natstomp_durable_store_holder: got %q, want 1", got)
	}
	d.nodes[0].callAdminAPI("POST", "subscriptions/"+w.Key+"/purge", new(any))
}
