package conformance_test

import (
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/conformance"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// scriptsOfDefaultHost lists the scripts that cannot run in another host, with the reason.
var scriptsOfDefaultHost = map[string]string{
	"connect/host-second-value":   "it chooses its own hosts",
	"hosts/select":                "it chooses its own hosts",
	"session-queue/suggested":     "it checks a warning for operators, which names the host",
	"limits/frame-before-connect": "it has no room for another header",
}

// nameDirs are the script directories in which natstomp translates or derives names. The other directories run in a
// host only in the long tier.
var nameDirs = []string{
	"arguments", "deadletter", "destination", "durable", "expiry", "foreign", "jms", "native", "profile", "reply", "responder", "rpc",
	"session-queue", "settings", "several-queues", "statistics", "store", "stored", "temp", "topic", "topic-durable", "transaction",
}

// TestConformanceInHost runs the scripts in the virtual host shop. Their frames stay as they are, and no frame that
// they receive may show the host. Meanwhile, clients of another host and of the default host subscribe to all
// wildcards.
func TestConformanceInHost(t *testing.T) {
	t.Parallel()
	isWatched := map[*testserver.Server]bool{}
	forEachScript(t, func(t *testing.T, servers *serverPool, script *conformance.Script) {
		isAboutNames := slices.Contains(nameDirs, path.Dir(script.Name))
		if scriptsOfDefaultHost[script.Name] != "" || !isAboutNames && !tier.IsLong() {
			return
		}
		script = moveIntoShop(t, script.Name)
		canWatch := !script.NeedsOwnServer && !keepsOthersOut.MatchString(script.ConfigFileText+strings.Join(script.Flags, " "))
		if canWatch && !script.IsTimed {
			if server := serverFor(t, servers, script); !isWatched[server] {
				isWatched[server] = true
				eavesdrop(t, server, script)
			}
		}
		for _, version := range tier.Pick([]string{slices.Max(script.Versions)}, script.Versions) {
			t.Run(path.Base(script.Name)+"/"+version, withServer(servers, script, func(t *testing.T, server *testserver.Server) {
				if canWatch && script.IsTimed {
					eavesdrop(t, server, script)
				}
				if err := conformance.Run(conformance.Env{Server: server, HiddenText: "@shop"}, script, version); err != nil {
					t.Error(err)
				}
			}))
		}
	})
}

// keepsOthersOut matches the settings of a server on which further clients could not log in, or would use up a limit.
var keepsOthersOut = regexp.MustCompile(`\b(auth|limits)[-:]`)

// eavesdrop connects clients to the host hr and to the default host, and subscribes them to each kind of wildcard.
// When the test ends, they must have received nothing.
func eavesdrop(t *testing.T, server *testserver.Server, script *conformance.Script) {
	t.Helper()
	isRabbitMQ := strings.Contains(script.ConfigFileText+strings.Join(script.Flags, " "), "rabbitmq")
	for _, host := range []string{"hr", "/"} {
		c := rig.Connect(t, server.TCPAddr, "host", host, "login", "alice")
		old := rig.ConnectVersion(t, server.TCPAddr, "1.0", "host", host, "login", "alice")
		for _, destination := range []string{
			"/topic/>", "/topic/*/*", "/topic-store/>", "/topic-store/*/*", "/queue/>", "/queue/*/*", "/user/>", "/exchange/amq.fanout",
			"/exchange/logs/#", "/queue/Consumer.a.VirtualTopic.>", "/queue/ActiveMQ.DLQ",
		} {
			if destination == "/exchange/logs/#" && isRabbitMQ {
				continue // The exchange is not declared.
			}
			c.Subscribe(destination, destination)
			old.SendWithReceipt("SUBSCRIBE", "destination", destination) // Its messages would repeat the wildcard.
		}
		c.Subscribe("group", "/topic/>", "x-group", "workers")
		c.Subscribe("durable", "/topic-store/>", "durable-subscription-name", "all")
		t.Cleanup(c.ExpectIdle)
		t.Cleanup(old.ExpectIdle)
	}
}

var (
	connectStep    = regexp.MustCompile(`^((\[.*\] )?\w+(> CONNECT|> STOMP| connect( 1\.\d)?))( |$)`)
	rawConnect     = regexp.MustCompile(`("|\\n|\\x00)(CONNECT|STOMP)((\\r)?\\n)`)
	settingName    = regexp.MustCompile(`(/(queue|topic|topic-store|command|query)/)|(subject: |\{name: |declare: \[|declare |fixed\.one,)(\w[\w.-]*)`)
	nativeSubjects = regexp.MustCompile(`^((\[.*\] )?(nats> |js> |nats sub \S+ |js stored ))(\S+)()|^(js stream \S+ |js consumer \S+ \S+ )()()(.*)`)
	nativeChannel  = regexp.MustCompile(`^(\[.*\] )?(js< |js (count|waiting|gone) )"?|\$\{stream:`)
	subjectPrefix  = regexp.MustCompile(`^(stomp\.(queue|store|session|command|query|\*|user\.[^.]+)|app\.q|[tscq])\.`)
	foreignSubject = regexp.MustCompile(`^(_|\$[^{]|\$\{[a-z]\w*\}$)`)
)

// needsTopicPrefix matches the scripts that rely on NATS to notice that a responder or a consumer has left. NATS cannot
// notice that while a client of the default host subscribes to /topic/>, unless topics have a subject prefix.
var needsTopicPrefix = regexp.MustCompile(`(?i)queue|durable|subs?criptionName|x-error|destination:[^/]`)

// testsReservedNames matches the scripts about the rules that apply only if topics have no subject prefix.
var testsReservedNames = regexp.MustCompile(`~reserved|/topic/[>*#]|--destinations-subjects`)

// moveIntoShop returns the named script with clients that connect to the host shop. Its settings and its native NATS
// clients have to name that host.
func moveIntoShop(t *testing.T, name string) *conformance.Script {
	t.Helper()
	text, topicPrefix := readScript(t, name), ""
	if needsTopicPrefix.MatchString(text) && !testsReservedNames.MatchString(text) {
		topicPrefix = "t."
	}
	lines := strings.Split(text, "\n")
	for i, line := range lines {
		if strings.HasPrefix(line, "file:") || strings.HasPrefix(line, "flags:") {
			lines[i] = moveSettings(line, topicPrefix)
		} else {
			lines[i] = moveStep(strings.TrimSpace(line), topicPrefix)
		}
	}
	script, err := conformance.Parse(name, strings.Join(lines, "\n"))
	if err != nil {
		t.Fatal(err)
	}
	script.Flags = append([]string{"--destinations-hosts=shop,hr", "--destinations-subjects-topic=" + topicPrefix}, script.Flags...)
	return script
}

func moveSettings(line, topicPrefix string) string {
	return settingName.ReplaceAllStringFunc(line, func(text string) string {
		m := settingName.FindStringSubmatch(text)
		switch destinationPrefix, key, name := m[1], m[3], m[4]; {
		case destinationPrefix != "":
			return destinationPrefix + "@shop/"
		case key == "subject: ":
			return key + strconv.Quote(topicPrefix+"@shop."+name)
		case strings.HasPrefix(line, "file:"):
			return key + strconv.Quote("@shop."+name)
		default:
			return key + "@shop." + name
		}
	})
}

func moveStep(line, topicPrefix string) string {
	line = connectStep.ReplaceAllString(line, "$1 host:shop$5")
	line = rawConnect.ReplaceAllString(line, "$1$2${3}host:shop$3")
	line = nativeChannel.ReplaceAllString(line, "$0@shop.")
	line = strings.ReplaceAll(line, "x-subject:shop.", "x-subject:"+topicPrefix+"@shop.shop.")
	m := nativeSubjects.FindStringSubmatch(line)
	if m == nil {
		return line
	}
	subjects := strings.Fields(m[4] + m[9])
	for i, subject := range subjects {
		switch prefix := subjectPrefix.FindString(subject); {
		case subject != "${id}" && foreignSubject.MatchString(subject):
		case prefix != "" || strings.HasPrefix(subject, "stomp.exchange."):
			subjects[i] = prefix + "@shop." + subject[len(prefix):]
		default:
			subjects[i] = topicPrefix + "@shop." + subject
		}
	}
	return m[1] + m[6] + strings.Join(subjects, " ") + line[len(m[0]):]
}
