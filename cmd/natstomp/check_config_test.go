package main

import (
	"crypto/x509"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/rig"
)

// TestCheckConfigAgreesWithServe checks that check-config and serve report the same error for a bad configuration, and
// that neither of them has created the data directory by then.
func TestCheckConfigAgreesWithServe(t *testing.T) {
	cert, key := rig.NewIssuer().ServerCertFiles(t)
	_, otherKey := rig.NewIssuer().ServerCertFiles(t)
	junk := rig.WriteFile(t, "junk", "{ junk")
	natsFile := func(text string) string { return " --nats-embedded-config-file " + rig.WriteFile(t, "nats.conf", text) }
	keyPair := func(prefix, key string) string {
		return " --" + prefix + "-cert-file " + cert + " --" + prefix + "-key-file " + key
	}
	nodeCert := func(signer *rig.Issuer, ip string, usages ...x509.ExtKeyUsage) string {
		template := x509.Certificate{IPAddresses: []net.IP{net.ParseIP(ip)}, ExtKeyUsage: usages}
		cert, key := rig.WriteKeyPair(t, signer.Sign(template, time.Now().Add(time.Hour)))
		return " --cluster-tls-cert-file " + cert + " --cluster-tls-key-file " + key +
			" --cluster-tls-ca-file " + rig.WriteFile(t, "ca.pem", string(rig.Authority().PEM()))
	}
	const (
		cluster  = "--cluster-listen 127.0.0.1:1 --cluster-routes 127.0.0.1:1,127.0.0.1:2,127.0.0.1:3 NATSTOMP_CLUSTER_TOKEN=0123456789abcdef"
		external = "--nats-url nats://127.0.0.1:1"
		tls      = "--listeners-tls-address 127.0.0.1:0 --listeners-tcp-address off"
	)
	for _, tt := range []struct{ settings, want string }{
		{"--limits-body 5", "needs a unit"},
		{external + " --auth-mode jwt --authz-policy " + rig.WriteFile(t, "policy.csv", "p, *, *, >, *, allow") + " NATSTOMP_AUTH_JWT_HMAC_SECRET=0123456789abcdef0123456789abcdef", "has no credentials for NATS"},
		{"--nats-embedded-store-dir ~/data", "write the full path"},
		{natsFile(`authorization { token: "${TOKEN}" }`), "write $NAME without quotes"},
		{natsFile("nonsense: 1"), `unknown field "nonsense"`},
		{natsFile("cluster { port: 6222 }"), `"cluster" is not supported`},
		{natsFile(`server_name: "a b"`), "cannot contain spaces"},
		{natsFile("trusted: OBYEOZQ46VZMFMNETBAW2H6VGDSOBLP67VUEZJ5LPR3PIZBWWRIY4UI4"), `"trusted" is not supported`},
		{natsFile("no_auth_user: nobody"), "no_auth_user"},
		{natsFile("websocket { port: -1 }"), "websocket requires TLS"},
		{natsFile("mqtt { port: -1 }"), "the MQTT port is reachable from other machines"},
		{natsFile("jetstream {}") + " --nats-embedded-listen 0.0.0.0:0", "the direct NATS port is reachable from other machines"},
		{"--auth-mode users --auth-users-file " + junk + " --nats-embedded-listen 127.0.0.1:0 --allow-insecure", "use listeners.nats"},
		{cluster + natsFile("jetstream { key: secret }"), "does not support JetStream encryption"},
		{cluster + natsFile("authorization { token: secret }"), "supports only users"},
		{cluster + keyPair("cluster-tls", otherKey) + " --cluster-tls-ca-file " + cert, "cluster.tls: tls: private key does not match"},
		{cluster + keyPair("cluster-tls", key) + " --cluster-tls-ca-file " + junk, "contains no certificate"},
		{cluster + nodeCert(rig.Authority(), "127.0.0.1", x509.ExtKeyUsageServerAuth), "incompatible key usage"},
		{cluster + nodeCert(rig.Authority(), "127.0.0.1", x509.ExtKeyUsageClientAuth), "incompatible key usage"},
		{cluster + nodeCert(rig.NewIssuer(), "127.0.0.1"), "unknown authority"},
		{cluster + nodeCert(rig.Authority(), "192.0.2.1"), "names no host"},
		{strings.Replace(cluster, "127.0.0.1:2", "127.0.0.2:2", 1) + nodeCert(rig.Authority(), "127.0.0.2"), "names no host"},
		{tls + keyPair("listeners-tls", otherKey), "listeners.tls: reading the certificate"},
		{tls + keyPair("listeners-tls", key) + " --listeners-tls-client-ca-file " + junk, "contains no certificate"},
		{"--listeners-wss-address 127.0.0.1:0" + keyPair("listeners-wss", junk), "listeners.wss: reading the certificate"},
		{keyPair("listeners-admin", otherKey), "listeners.admin: reading the certificate"},
		{external + " --nats-nkey " + junk, "nats.nkey"},
		{external + " --nats-tls-ca-file " + junk, "contains no certificate"},
		{external + keyPair("nats-tls", otherKey), "nats.tls: tls: private key does not match"},
		{"--nats-context " + junk, "not a valid NATS CLI context"},
		{"--nats-context " + rig.WriteFile(t, "context.json", `{"ca": "`+junk+`"}`), "contains no certificate"},
		{"--auth-mode users --auth-users-file " + junk, "auth.users_file"},
		{"--auth-mode jwt --auth-jwt-public-key-files " + junk, "auth.jwt"},
		{"--authz-policy " + junk, "authz.policy"},
		{"NATSTOMP_LISTENERS_ADMIN_TOKENS=ann:no-hash:read", "listeners.admin.tokens"},
		{"--log-audit " + filepath.Join(t.TempDir(), "missing", "audit.log"), "log.audit: cannot open"},
		{"--log-audit " + t.TempDir(), "log.audit: cannot open"},
	} {
		storeDir := filepath.Join(t.TempDir(), "data")
		environ := []string{
			"NATSTOMP_LISTENERS_TCP_ADDRESS=127.0.0.1:0", "NATSTOMP_LISTENERS_WS_ADDRESS=off", "NATSTOMP_LISTENERS_ADMIN_ADDRESS=127.0.0.1:0",
			"NATSTOMP_NATS_EMBEDDED_LISTEN=off", "NATSTOMP_NATS_EMBEDDED_STORE_DIR=" + storeDir,
		}
		var flags []string
		for word := range strings.FieldsSeq(tt.settings) {
			if strings.HasPrefix(word, "NATSTOMP_") {
				environ = append(environ, word)
			} else {
				flags = append(flags, word)
			}
		}
		errorOf := func(command string) string {
			c := startCommand(nil, environ, slices.Concat([]string{command}, flags)...)
			if code := c.wait(t); code != exitFailed {
				t.Errorf("%s %s: got the exit code %d", command, tt.settings, code)
			}
			return c.stderr.String()
		}
		if checkErr, serveErr := errorOf("check-config"), errorOf("serve"); checkErr != serveErr || !strings.Contains(checkErr, tt.want) {
			t.Errorf("%s: want %q\ncheck-config: %s\nserve: %s", tt.settings, tt.want, checkErr, serveErr)
		}
		if _, err := os.Stat(storeDir); err == nil {
			t.Errorf("%s: the data directory was created", tt.settings)
		}
	}
}

// TestCheckConfigHasNoEffects checks that check-config needs no free port and no NATS server, and creates no file.
func TestCheckConfigHasNoEffects(t *testing.T) {
	l, dir := listenLoopback(t), t.TempDir()
	defer l.Close()
	runAndCheck(t, exitOK, "", "check-config", "--nats-url", "nats://unknown.invalid")
	runAndCheck(t, exitOK, "", "check-config", "--nats-embedded-listen", l.Addr().String(),
		"--nats-embedded-store-dir", filepath.Join(dir, "data"), "--log-audit", filepath.Join(dir, "audit.log"),
		"--nats-embedded-config-file", rig.WriteFile(t, "nats.conf", "jetstream { key: secret }"))
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("got the files %v, %v", files, err)
	}
}

func TestCheckConfigDescribesNextStart(t *testing.T) {
	const cluster = "--cluster-listen 127.0.0.1:1 --cluster-routes 127.0.0.1:1,127.0.0.1:2,127.0.0.1:3"
	for _, tt := range []struct {
		file, content, flags string
		wantCode             int
		want                 string
	}{
		{"natstomp-format", "3\n", "", exitOK, "has the current format, 3. The next start opens it."},
		{"natstomp-format", "1\n", "", exitOK, "has format 1. The next start migrates it to format 3"},
		{"natstomp-format", "1 to 2\n", "", exitOK, "continues its migration to format 3"},
		{"natstomp-format", "1\n", cluster, exitOK, "Once all nodes are upgraded, they migrate it to format 3"},
		{"natstomp.lock", "", "", exitOK, "has format 0. The next start migrates it to format 3"},
		{"natstomp.lock", "", cluster, exitOK, "refuses clients until all nodes are upgraded"},
		{"natstomp-format", "4\n", "", 1, "has format 4, but this version of natstomp reads format 3"},
		{"notes", "", "", 1, "has JetStream data that natstomp did not write"},
	} {
		dir := t.TempDir()
		if err := os.MkdirAll(filepath.Join(dir, "jetstream", "$G", "streams"), 0o700); err != nil {
			t.Fatal(err)
		}
		rig.ReplaceFile(t, filepath.Join(dir, tt.file), tt.content)
		args := append(strings.Fields(tt.flags), "check-config", "--nats-embedded-store-dir", dir)
		c := startCommand(strings.NewReader(""), nil, args...)
		code := c.wait(t)
		if output := c.stdout.String() + c.stderr.String(); code != tt.wantCode || !strings.Contains(output, tt.want) {
			t.Errorf("%+v: got code %d and %q", tt, code, output)
		}
		if entries, err := os.ReadDir(dir); len(entries) != 2 {
			t.Errorf("%+v: the directory has changed to %v, %v", tt, entries, err)
		}
	}
	if out := runAndCheck(t, exitOK, "", "check-config", "--nats-embedded-store-dir", t.TempDir()); !strings.Contains(out, "begins with an empty store") {
		t.Errorf("got %q for an empty directory", out)
	}
}
