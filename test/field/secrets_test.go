package field_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestNoSecretIsShown checks that natstomp never reveals the secrets in its configuration file, even when it cannot
// connect to NATS. The test searches the debug log, the output of the configuration commands and the responses of the
// admin API.
func TestNoSecretIsShown(t *testing.T) {
	t.Parallel()
	const secret = "canary-0123456789abcdef0123456789abcdef"
	for name, text := range map[string]string{
		"url":      "nats: {url: \"nats://natstomp:" + secret + "@127.0.0.1:1\"}\n",
		"password": "nats: {url: \"nats://127.0.0.1:1\", user: natstomp, password: " + secret + "}\n",
		"token":    "nats: {url: \"nats://127.0.0.1:1\", token: " + secret + "}\n",
		"embedded": "nats: {embedded: {users: [\"native:" + secret + "\"]}}\n",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			file := filepath.Join(t.TempDir(), "natstomp.yaml")
			if err := os.WriteFile(file, []byte(text+"auth: {mode: jwt, jwt: {hmac_secret: "+secret+"}}\n"), 0o600); err != nil {
				t.Fatal(err)
			}
			srv := testserver.StartWithoutWaiting(t, "--config", file, "--log-level", "debug")
			c, err := stompclient.Dial(srv.TCPAddr)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if f, err := c.Connect("1.2", "passcode", secret); err == nil {
				t.Errorf("got %s", f)
			}
			outputs := map[string]string{}
			for _, command := range [][]string{{"config", "show"}, {"check-config"}} {
				out, err := srv.Command(append(command, "--config", file)...)
				if err != nil {
					t.Errorf("%v: %v\n%s", command, err, out)
				}
				outputs[strings.Join(command, " ")] = out
			}
			for _, path := range []string{"/metrics", "/readyz", "/api/stomp/connections"} {
				outputs[path] = rig.HTTPGet(t, "http://"+srv.AdminAddr+path)
			}
			outputs["log"] = srv.Log()
			for source, text := range outputs {
				if strings.Contains(text, "canary-0123") || strings.Contains(text, secret[len(secret)-12:]) {
					t.Errorf("%s shows the secret:\n%s", source, text)
				}
			}
		})
	}
}
