package main

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

const hostileText, escapedHostileText = "a\u009b\u202e\u2028b", `a\u009b\u202e\u2028b`

func startWithAdminListener(t *testing.T) *rig.Server {
	t.Helper()
	return rig.Start(t, func(c *connector.Config) { c.Listeners.Admin.Address = "127.0.0.1:0" })
}

func TestLogEscapesText(t *testing.T) {
	for _, format := range []string{"text", "json"} {
		var out strings.Builder
		log, _ := newLogger(connector.Log{Level: "info", Format: format}, &out)
		log.Info(hostileText, "name", hostileText, "names", []string{hostileText})
		if strings.Count(out.String(), escapedHostileText) != 3 {
			t.Errorf("%s: got %q", format, out.String())
		}
	}
}

func TestJSONEscapesText(t *testing.T) {
	s := startWithAdminListener(t)
	url, adminURL := "--url=tcp://"+s.ListenerAddr("tcp"), "http://"+s.ListenerAddr("admin")
	runAndCheck(t, 0, "", "pub", url, "/queue/a", hostileText)
	for _, got := range []string{
		rig.HTTPGet(t, adminURL+"/api/v1/queues/a/messages"),
		runAndCheck(t, 0, "", "queues", "peek", "a", "--admin-url", adminURL),
		runAndCheck(t, 0, "subscribed", "sub", url, "/queue/a", "--count=1", "--output=json"),
	} {
		if !strings.Contains(got, escapedHostileText) {
			t.Errorf("got %q, want %s", got, escapedHostileText)
		}
	}
}

func TestSuggestedCommandsAreQuoted(t *testing.T) {
	s := startWithAdminListener(t)
	const queue = "Consumer.a $(id).VirtualTopic.x"
	runAndCheck(t, 1, "run: natstomp subscriptions show '"+queue+"'\n", "queues", "purge", queue, "--yes", "--admin-url=http://"+s.ListenerAddr("admin"))
	path := filepath.Join(t.TempDir(), "my conf")
	if got := runAndCheck(t, 0, "", "config", "init", path); !strings.HasSuffix(got, "--config '"+path+"'\n") {
		t.Errorf("got %q, want the path in quotes", got)
	}
}

func TestTLSFilesInUTF16(t *testing.T) {
	cert, key := rig.Authority().ServerCertFiles(t)
	s := rig.Start(t, func(c *connector.Config) {
		c.Listeners.TLS.Address = "127.0.0.1:0"
		c.Listeners.TLS.CertFile, c.Listeners.TLS.KeyFile = rig.CopyAsUTF16(t, cert), rig.CopyAsUTF16(t, key)
	})
	ca := rig.WriteFile(t, "ca.pem", "\ufeff"+string(rig.NewIssuer().PEM())+"\ufeff"+string(rig.Authority().PEM()))
	runAndCheck(t, 0, "", "pub", "--url=tls://"+s.ListenerAddr("tls"), "--tls-ca", ca, "/topic/a", "b")
}

// endlessInput is a stream of the letter a.
type endlessInput struct{}

func (endlessInput) Read(p []byte) (int, error) { return copy(p, strings.Repeat("a", len(p))), nil }

func TestEndlessStandardInput(t *testing.T) {
	for want, args := range map[string][]string{
		"the body is larger than the limit of 30MiB":               {"pub", "--url=tcp://127.0.0.1:1", "/queue/a", "-"},
		"the token: the file is larger than the limit of 1 MiB":    {"token", "inspect"},
		"the password: the file is larger than the limit of 1 MiB": {"user", "add", "a", "--file", filepath.Join(t.TempDir(), "users")},
	} {
		if c := startCommand(endlessInput{}, nil, args...); c.wait(t) != 1 || !strings.Contains(c.stderr.String(), want) {
			t.Errorf("%q: got %q, want %q", args, c.stderr.String(), want)
		}
	}
}

func TestManyConfigurationErrors(t *testing.T) {
	file := rig.WriteFile(t, "natstomp.yaml", strings.Repeat("log: {}\n", 151))
	runAndCheck(t, 1, ":101: log: is already set on line 1\nand 50 more\nnatstomp: the configuration has 150 errors\n", "check-config", file)
}
