package migration

import (
	"flag"
	"io"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/interop/judges"
)

var brokerNames = flag.String("brokers", "", "comma-separated list of the brokers to migrate from: activemq, rabbitmq")

func TestMain(m *testing.M) {
	log.SetOutput(io.Discard) // go-stomp logs each subscription that ends with its connection.
	rig.Main(m, nil)
}

// oldBroker is a running ActiveMQ or RabbitMQ. The user admin may do everything.
type oldBroker struct {
	*judges.Broker
	name           string              // "activemq" or "rabbitmq"
	dir            string              // the directory of the configuration files
	managementFlag string              // tells migrate messages where RabbitMQ's management API is
	groupsByUser   map[string][]string // all users
	queuesByHost   map[string][]string // the names as a STOMP client writes them; "/" is the default host
}

func passwordOf(user string) string { return user + "-p@ss/w#rd" }

// forEachBroker runs a subtest with a new instance of each broker that the flag -brokers names.
func forEachBroker(t *testing.T, test func(*testing.T, *oldBroker)) {
	for _, name := range []string{"activemq", "rabbitmq"} {
		t.Run(name, func(t *testing.T) {
			if !slices.Contains(strings.Split(*brokerNames, ","), name) {
				t.Skip("only with -brokers " + name)
			}
			b := &oldBroker{name: name, dir: t.TempDir()}
			must(t, os.CopyFS(b.dir, os.DirFS(filepath.Join("testdata", name))))
			if name == "activemq" {
				b.startActiveMQ(t)
			} else {
				b.startRabbitMQ(t)
			}
			test(t, b)
		})
	}
}

func (b *oldBroker) startActiveMQ(t *testing.T) {
	var err error
	b.Broker, err = judges.StartConfiguredActiveMQ(b.dir)
	must(t, err)
	t.Cleanup(func() { must(t, b.Kill()) })
	b.groupsByUser = map[string][]string{
		"admin": {"admins"}, "anna": {"sales"}, "ben": {"billing"}, "cleo": {"sales", "billing"}, "dan": {"support"}, "eve": nil,
	}
	b.queuesByHost = map[string][]string{"/": strings.Fields(`orders orders.eu orders.eu.new orders.us ordersarchive
		orders/legacy invoices invoices.eu invoices.eu.late payments refunds audit audit.eu tickets tickets.eu.open
		tickets.us.open tickets.us.closed public secret reports/daily ActiveMQ.DLQ payments.dead dlq.secret
		Consumer.billing.VirtualTopic.sales`)}
}

func (b *oldBroker) startRabbitMQ(t *testing.T) {
	var err error
	management := judges.FreeAddress()
	host, port, _ := strings.Cut(management, ":")
	b.managementFlag = " --management-url http://" + management
	b.Broker, err = judges.StartRabbitMQ(b.dir, "load_definitions = "+filepath.Join(b.dir, "import.json"),
		"management.tcp.ip = "+host, "management.tcp.port = "+port)
	must(t, err)
	t.Cleanup(func() { must(t, b.Kill()) })
	environ, commandDir := b.Environ()
	wait := exec.Command(filepath.Join(commandDir, "rabbitmqctl"), "await_startup")
	wait.Env = environ
	must(t, wait.Run())
	b.groupsByUser = map[string][]string{"admin": nil, "anna": nil, "ben": nil, "cleo": nil, "dan": nil, "eve": nil, "finn": nil}
	b.queuesByHost = map[string][]string{
		"/": strings.Fields(`orders orders.eu orders.eu.new orders.us ordersarchive invoices invoices.eu payments
			payments.dead refunds audit eu.audit.old tickets tickets.eu.open tickets.us.closed public secret
			reports%2Fdaily dlq.secret ledger`),
		"shop": strings.Fields("orders orders.eu ordersarchive secret"),
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
