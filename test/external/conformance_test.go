package external_test

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/conformance"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// natsDependentScriptDirs names the directories of conformance scripts whose behavior depends on NATS.
var natsDependentScriptDirs = []string{"dispatch", "rpc", "reply", "responder", "temp", "store", "durable", "ack", "nack", "destination", "headers", "native", "queue", "receipt", "requeue", "subscribe", "topic", "topic-durable", "stored", "transaction", "unsubscribe", "autodelete", "browse", "dedup", "delay", "expiry", "foreign", "settings", "error", "escape", "arguments", "profile", "session-queue"}

// excludedScripts lists the conformance scripts that cannot run in this package, for one of these reasons:
//   - The script uses a topic whose name does not start with the script's unique ${id}. The NATS permissions in this
//     test do not cover such topics.
//   - The script waits for 30 s.
//   - The script sets queues.expires, which would delete the queues of other scripts.
//   - The script changes the limits of the session queues, which all nodes share, or counts all queues.
//   - The script expects exact redelivered headers from a session queue, which only the embedded server provides.
var excludedScripts = []string{
	"escape/destination", "store/not-prefixes", "topic/prefix-case", "topic/wildcard-first-token", "topic/wildcard-tail-first", "settings/exclusive-full", "topic/not-prefixes", "destination/other-subjects", "destination/reserved-only-first", "destination/length", "destination/other-subjects-all", "destination/foreign-both-ways", "autodelete/expires", "autodelete/declared",
	"profile/activemq-spelling", "profile/rabbitmq-spelling",
	"session-queue/emptied", "session-queue/max-length", "session-queue/drop-head", "session-queue/transaction-full", "session-queue/queue-limit", "session-queue/redelivered",
}

// TestConformance runs the core conformance scripts against an external NATS server. natstomp has exactly the
// permissions listed in docs/guides/external-nats.md, with the example topics replaced by those of the scripts.
func TestConformance(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	runScripts(t, func(config string) string { return startSingleNATS(t, config).addr() })
}

// runScripts runs the scripts against the server whose address startNATS returns.
func runScripts(t *testing.T, startNATS func(config string) (addr string)) {
	scripts := loadNATSDependentScripts(t)
	// natstomp needs NATS permissions for every topic that the scripts use. Most topics start with a script's unique
	// name and are added by the following loop. The names here are fixed; the scripts about stored topics, exchanges
	// and ActiveMQ's special names use them.
	topics := []string{`"kept.>", "also.>", "retroactive.>", "archive", "VirtualTopic.>", "ActiveMQ.>"`}
	for name := range scripts {
		topics = append(topics, strconv.Quote(name), strconv.Quote(name+".>"))
	}
	authorization := strings.ReplaceAll(documentedAuthorization(t), `"app.>"`, strings.Join(topics, ", ")+",")
	natsAddr := startNATS("max_payload: 8MB\n" + authorization)
	servers := testserver.NewPool[permissionCheckedServer](t)
	for _, s := range scripts {
		t.Run(s.Name, func(t *testing.T) {
			t.Parallel()
			key := strings.Join(s.Flags, " ") + " " + s.ConfigFileText
			srv, err := servers.Get(key, func(dir string) (permissionCheckedServer, error) { return launchForScript(dir, natsAddr, s) })
			if err == nil {
				err = conformance.Run(conformance.Env{Server: srv.Server}, s, s.Versions[len(s.Versions)-1])
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
}

// launchForScript starts natstomp in dir with the script's configuration, and connects it to a NATS server.
func launchForScript(dir, natsAddr string, s *conformance.Script) (permissionCheckedServer, error) {
	if err := s.WriteConfig(dir); err != nil {
		return permissionCheckedServer{}, err
	}
	urlForUser := func(name string) string { return "nats://" + name + ":secret@" + natsAddr }
	flags := append([]string{"--nats-url", urlForUser("stomp"), "--queues-max-bytes", "16MiB", "--destinations-durable-topics", "/topic/>"}, s.Flags...)
	srv, err := testserver.Launch(dir, flags...)
	if err == nil {
		srv.NATSURL = urlForUser("admin")
	}
	return permissionCheckedServer{srv}, err
}

// permissionCheckedServer is a natstomp process whose log is searched for NATS permission errors when it stops.
type permissionCheckedServer struct{ *testserver.Server }

// Stop stops the process. It returns an error if the process has logged a NATS permissions violation.
func (srv permissionCheckedServer) Stop() error {
	err := srv.Server.Stop()
	if strings.Contains(strings.ToLower(srv.Log()), "permissions violation") {
		return errors.Join(err, errors.New("natstomp needs more permissions than the documentation gives it"))
	}
	return err
}

// loadNATSDependentScripts returns the conformance scripts in natsDependentScriptDirs that can run against one shared
// NATS server. The map key is the unique name that replaces ${id} in the script.
func loadNATSDependentScripts(t *testing.T) map[string]*conformance.Script {
	t.Helper()
	all, err := conformance.Load(os.DirFS(filepath.Join("..", "conformance", "testdata")))
	if err != nil {
		t.Fatal(err)
	}
	nonAlphanumeric := regexp.MustCompile(`[^a-z0-9]+`)
	scripts := map[string]*conformance.Script{}
	for _, s := range all {
		scriptDir, _, _ := strings.Cut(s.Name, "/")
		if !slices.Contains(natsDependentScriptDirs, scriptDir) || s.NeedsOwnServer || slices.Contains(excludedScripts, s.Name) {
			continue
		}
		version := strings.ReplaceAll(s.Versions[len(s.Versions)-1], ".", "")
		scripts[nonAlphanumeric.ReplaceAllString(s.Name, "-")+"-v"+version] = s
	}
	if got, want := len(scripts), 250; got < want {
		t.Errorf("%d scripts, want at least %d", got, want)
	}
	return scripts
}

// TestNATSPermissions gives natstomp the documented NATS permissions, and checks that clients get an ERROR for
// destinations outside them.
func TestNATSPermissions(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	n := startSingleNATS(t, documentedAuthorization(t))
	srv := testserver.Start(t, "--nats-url", "nats://stomp:secret@127.0.0.1:"+strconv.Itoa(n.port))
	c := rig.Connect(t, srv.TCPAddr)
	c.SendFrameWithReceipt(rig.Subscribe("s", "/topic/app/x"))
	c.SendFrameWithReceipt(rig.Send("/queue/x", "x"))
	c.SendFrame(rig.Send("/topic/app/x", "y"))
	if got := c.ReadAny(); string(got.Body) != "y" {
		t.Errorf("got %s, want the message", got)
	}
	for _, f := range []stompclient.Frame{
		rig.Send("/topic/other/x", "x", "receipt", "r"),
		rig.Subscribe("s", "/topic/other/x", "receipt", "r"),
		rig.Subscribe("s", "/topic/>", "receipt", "r"),
		rig.Subscribe("s", "/topic/other/x", "receipt", "r", "x-group", "g"),
	} {
		c := rig.Connect(t, srv.TCPAddr)
		c.SendFrame(f)
		if got := c.ReadAny(); got.Command != "ERROR" || got.Get("message") != "natstomp has no permission on the NATS server to use this destination" {
			t.Errorf("%s: got %s, want the ERROR about permissions", f, got)
		}
	}
}

// documentedAuthorization returns the authorization block for nats-server from docs/guides/external-nats.md.
func documentedAuthorization(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", "guides", "external-nats.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, block, found := strings.Cut(string(text), "```text\nauthorization {")
	block, _, foundEnd := strings.Cut(block, "\n```")
	if !found || !foundEnd {
		t.Fatal("no authorization block in the documentation")
	}
	return "authorization {" + block
}
