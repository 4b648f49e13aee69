package security_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	natsserver "github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tokens"
)

// startExternalNATS starts a NATS server from the text of its configuration file.
func startExternalNATS(t *testing.T, address, file string) *natsserver.Server {
	t.Helper()
	opts := &natsserver.Options{}
	if err := opts.ProcessConfigString(fmt.Sprintf("listen: '%s', jetstream: {store_dir: '%s'}\n%s", address, natstest.StoreDir(t), file)); err != nil {
		t.Fatal(err)
	}
	return natstest.Start(t, opts)
}

// TestDoorsOfExternalNATS checks that natstomp with logins starts only on a NATS server that keeps strangers out of its
// account.
func TestDoorsOfExternalNATS(t *testing.T) {
	t.Parallel()
	const (
		asAnn       = "--nats-user ann NATSTOMP_NATS_PASSWORD=secret"
		twoAccounts = "accounts { A { jetstream: on, users: [{user: ann, password: secret}] }, B { users: [{user: guest}] } }\n"
		admits      = "admits clients without credentials"
	)
	ca := rig.NewIssuer()
	cert, key := rig.Authority().ServerCertFiles(t)
	clientCert, clientKey := rig.WriteKeyPair(t, ca.ClientCert(t, "spiffe://example.org/natstomp", time.Now().Add(time.Hour)))
	withTLS := fmt.Sprintf("tls { cert_file: '%s', key_file: '%s', ca_file: '%s', verify: ", cert, key, rig.WriteFile(t, "ca.pem", string(ca.PEM())))
	withCert := "--nats-tls-cert-file " + clientCert + " --nats-tls-key-file " + clientKey +
		" --nats-tls-ca-file " + rig.WriteFile(t, "ca.pem", string(rig.Authority().PEM()))
	for name, tt := range map[string]struct{ natsFile, settings, wantRefusal string }{
		"user":                       {natsUsers, asAnn, ""},
		"user in the URL":            {natsUsers, "--nats-url ann:secret@<nats>", ""},
		"user in a context":          {natsUsers, "--nats-context <context>", ""},
		"token":                      {"authorization { token: secret }", "NATSTOMP_NATS_TOKEN=secret", ""},
		"certificate":                {withTLS + "true }", withCert, ""},
		"guests in another account":  {twoAccounts + "no_auth_user: guest", asAnn, ""},
		"no login":                   {"", "", "has no credentials for NATS"},
		"example token":              {"authorization { token: insecure-example-token }", "NATSTOMP_NATS_TOKEN=insecure-example-token", "public example"},
		"ignored user":               {"", asAnn, admits},
		"ignored user in the URL":    {"", "--nats-url nats://ann:secret@<nats>", admits},
		"ignored user in a context":  {"", "--nats-context <context>", admits},
		"ignored certificate":        {withTLS + "false }", withCert, admits},
		"no_auth_user":               {natsUsers + "no_auth_user: ann", asAnn, admits},
		"guests in the same account": {twoAccounts + "no_auth_user: ann", asAnn, admits},
		"one open server":            {natsUsers, asAnn + " --nats-url nats://<nats>,nats://<open>", admits},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addresses := testnet.FreeAddresses(t, 2)
			startExternalNATS(t, addresses[0], tt.natsFile)
			if strings.Contains(tt.settings, "<open>") {
				startExternalNATS(t, addresses[1], "")
			}
			natsContext := rig.WriteFile(t, "context.json", `{"user": "ann", "password": "secret"}`)
			args, env := splitSettings(strings.NewReplacer("<nats>", addresses[0], "<open>", addresses[1], "<context>", natsContext),
				"--auth-mode jwt --allow-insecure --listeners-tcp-address 127.0.0.1:0 --listeners-ws-address off --listeners-admin-address 127.0.0.1:0"+
					" --nats-url nats://<nats> NATSTOMP_AUTH_JWT_HMAC_SECRET="+tokens.Secret+" "+tt.settings)
			if tt.wantRefusal == "" {
				testserver.WaitUntilReady(t, testserver.StartWithEnv(t, t.TempDir(), env, args...))
			} else if got := errorOutputOf(t, "serve", append(args, "--nats-embedded-store-dir", t.TempDir()), env); !strings.Contains(got, tt.wantRefusal) {
				t.Errorf("got %q, want a refusal with %q", got, tt.wantRefusal)
			}
		})
	}
}

// TestOpenNATSThatStartsLater checks that a node refuses clients if it could not check NATS at its start.
func TestOpenNATSThatStartsLater(t *testing.T) {
	t.Parallel()
	address := testnet.FreeAddresses(t, 1)[0]
	s := rig.Start(t, func(c *connector.Config) {
		enableJWT(t, c)
		c.NATS.URL = "nats://ann:secret@" + address
	})
	startExternalNATS(t, address, "")
	poll.True(t, "the node names the cause", func() bool { return strings.Contains(fmt.Sprint(s.Ready()), "admits clients without credentials") })
}

// TestOpenNATSWebSocketRefusesPages checks the WebSocket port of the embedded NATS server, which has its own rules for
// origins.
func TestOpenNATSWebSocketRefusesPages(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		settings  string
		wantPages bool
	}{
		{"", false},
		{"same_origin: true", false},
		{"allowed_origins: ['http://page.example']", true},
		{"authorization { user: ann, password: secret }", true},
	} {
		address := testnet.FreeAddresses(t, 1)[0]
		rig.Start(t, func(c *connector.Config) {
			c.NATS.Embedded.ConfigFile = rig.WriteFile(t, "nats.conf", fmt.Sprintf("websocket { listen: '%s', no_tls: true\n%s }", address, tt.settings))
		})
		origins := map[string]bool{"": true, "http://page.example": tt.wantPages}
		if tt.settings == "" {
			origins["http://"+address] = true
		}
		for origin, want := range origins {
			options := &websocket.DialOptions{HTTPClient: testnet.HTTPClient(), Host: "page.example", HTTPHeader: http.Header{"Origin": {origin}}}
			ws, _, err := websocket.Dial(t.Context(), "ws://"+address, options)
			if (err == nil) != want {
				t.Errorf("%q with the origin %q: got %v, want access: %t", tt.settings, origin, err, want)
			}
			if err == nil {
				_ = ws.CloseNow()
			}
		}
	}
}
