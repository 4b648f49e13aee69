package broker_test

import (
	"fmt"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestExternalFilesInUTF16 logs in with each kind of file, named by a setting and by a context.
func TestExternalFilesInUTF16(t *testing.T) {
	t.Parallel()
	user, _ := nkeys.CreateUser()
	seed, _ := user.Seed()
	publicKey, _ := user.PublicKey()
	operatorConfig, creds := newOperatorSetup(t)
	ca, cert, key := writeCertificates(t)
	for serverConfig, files := range map[string]broker.Config{
		operatorConfig: {Creds: rig.WriteFile(t, "creds", rig.UTF16(string(creds)))},
		"authorization { users: [{nkey: " + publicKey + "}] }": {NKey: rig.WriteFile(t, "seed", rig.UTF16(string(seed)+"\n"))},
		fmt.Sprintf("tls { cert_file: %q, key_file: %q, ca_file: %q, verify: true, handshake_first: true }", cert, key, ca): {
			TLS: config.NATSTLS{CAFile: rig.CopyAsUTF16(t, ca), CertFile: rig.CopyAsUTF16(t, cert), KeyFile: rig.CopyAsUTF16(t, key), First: true},
		},
	} {
		_, address := startNATS(t, serverConfig)
		context := rig.WriteFile(t, "context.json", rig.UTF16(fmt.Sprintf(`{"url": %q, "creds": %q, "nkey": %q, "ca": %q, "cert": %q, "key": %q, "tls_first": %t}`,
			address, files.Creds, files.NKey, files.TLS.CAFile, files.TLS.CertFile, files.TLS.KeyFile, files.TLS.First)))
		for _, configure := range []func(*broker.Config){
			func(c *broker.Config) { c.URL, c.Creds, c.NKey, c.TLS = address, files.Creds, files.NKey, files.TLS },
			func(c *broker.Config) { c.Context = context },
		} {
			b, err := connectExternal(t, configure)
			if err != nil {
				t.Fatalf("%.20s: %v", serverConfig, err)
			}
			if files.TLS.First && b.CertificateExpiries()["nats.tls.cert_file"].IsZero() {
				t.Error("the certificate has no expiry")
			}
		}
	}
}

// TestContextWithProxy checks that the first bytes go to the SOCKS proxy of a context.
func TestContextWithProxy(t *testing.T) {
	t.Parallel()
	proxy, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer proxy.Close()
	greeting := make(chan [1]byte, 1)
	go func() {
		var version [1]byte
		if conn, err := proxy.Accept(); err == nil {
			_, _ = io.ReadFull(conn, version[:])
			conn.Close()
		}
		proxy.Close()
		greeting <- version
	}()
	_, address := startNATS(t, "")
	cfg := config.DefaultNATS()
	cfg.Context = rig.WriteFile(t, "context.json", fmt.Sprintf(`{"url": %q, "socks_proxy": "socks5://%s"}`, address, proxy.Addr()))
	b, err := broker.Start(t.Context(), cfg, testOptions())
	if err != nil {
		t.Fatal(err)
	}
	stopBroker(t, b, nil)
	proxy.Close()
	if got := <-greeting; got[0] != 5 {
		t.Errorf("the proxy got %v, want the SOCKS version 5", got)
	}
}

func TestConfigFileInUTF16(t *testing.T) {
	t.Parallel()
	b := startBroker(t, configWithFile(t, rig.UTF16("# Native clients\nauthorization {\n token: sécret\n}\n")))
	defer stopBroker(t, b, nil)
	for token, wantLogin := range map[string]bool{"sécret": true, "": false} {
		nc, err := nats.Connect("nats://"+b.NativeClientAddress(), nats.Token(token), nats.Timeout(poll.Timeout))
		if (err == nil) != wantLogin {
			t.Errorf("token %q: got %v", token, err)
		}
		nc.Close()
	}
}

// TestFilesThatTheServerReads checks the errors for includes and certificates in a NATS configuration file.
func TestFilesThatTheServerReads(t *testing.T) {
	t.Parallel()
	const include, hasMark = "include 'other file.conf'\n", "is UTF-16 or has a byte order mark"
	cert, key := rig.Authority().ServerCertFiles(t)
	for _, test := range []struct{ text, included, want string }{
		{include, "server_name: a\n", ""},
		{include, "# include nats.conf\nmy_variable: \"include nats.conf\"\nserver_name: a\n", `unknown field "my_variable"`},
		{include, "\ufeffserver_name: a\n", "other file.conf: the file " + hasMark},
		{include, strings.Repeat("\n", 4<<20+1), "limit of 4 MiB"},
		{include, "include ./nats.conf\n", "nats.conf includes itself"},
		{rig.UTF16(include), "", "nats.conf: the file " + hasMark},
		{strings.Repeat("\n", 4<<20+1), "", "limit of 4 MiB"},
		{fmt.Sprintf("tls { cert_file: %q, key_file: %q }", cert, rig.CopyAsUTF16(t, key)), "", hasMark},
	} {
		cfg := configWithFile(t, test.text)
		rig.ReplaceFile(t, filepath.Join(filepath.Dir(cfg.Embedded.ConfigFile), "other file.conf"), test.included)
		err := broker.Check(cfg, testOptions())
		if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), test.want) {
			t.Errorf("%.40q with %.40q: got %v, want %q", test.text, test.included, err, test.want)
		}
	}
}
