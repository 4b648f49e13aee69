package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

func TestPubAndSubOnAllTransports(t *testing.T) {
	t.Parallel()
	_, urls := startTestServer(t)
	for _, tt := range []struct{ name, url string }{{"tcp", urls.tcp}, {"tls", urls.tls}, {"ws", urls.ws}, {"wss", urls.wss}} {
		t.Run(tt.name, func(t *testing.T) {
			flags := []string{"--url", tt.url, "--tls-ca", urls.caFile}
			topic := "/topic/" + tt.name
			sub := startCommand(nil, nil, append(flags, "sub", topic, "--count", "3", "--timeout", "20s")...)
			sub.waitSubscribed(t)
			runAndCheck(t, 0, "", append(flags, "pub", topic, "one")...)
			c := startCommand(strings.NewReader("line\nand NUL\x00 \xff"), nil, append(flags, "pub", topic, "-", "--count", "2")...)
			if code := c.wait(t); code != 0 {
				t.Errorf("pub: code %d, %q", code, c.stderr.String())
			}
			if code := sub.wait(t); code != 0 {
				t.Errorf("sub: code %d, %q", code, sub.stderr.String())
			}
			if got, want := sub.stdout.String(), "one\n"+strings.Repeat("line\nand NUL\x00 \xff\n", 2); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
			runAndCheck(t, 1, "server error: destination", append(flags, "pub", "/topic//x")...)
			runAndCheck(t, 1, "server error: body too large, limits.body", append(flags, "pub", topic, strings.Repeat("x", 5<<20))...)
		})
	}
}

func TestSubAcksOnlyPrintedMessages(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		_, urls := startTestServer(t)
		for n := range 5 {
			runAndCheck(t, 0, "", "pub", "--url", urls.tcp, "/queue/q", fmt.Sprint(n), "-H", "n:"+fmt.Sprint(n), "-H", "odd: a:b")
		}
		for _, mode := range []string{"client", "client-individual"} {
			got := runAndCheck(t, 0, "subscribed to /queue/q", "sub", "--url", urls.tcp, "/queue/q", "--count", "1", "--ack", mode, "--output", "json")
			var m struct {
				Destination string
				Headers     map[string]string
				Body        *string
			}
			if err := json.Unmarshal([]byte(got), &m); err != nil || m.Destination != "/queue/q" || m.Headers["odd"] != " a:b" ||
				m.Headers["n"] != *m.Body || m.Headers["n"] != map[string]string{"client": "0", "client-individual": "1"}[mode] {
				t.Errorf("got %s, %v", got, err)
			}
		}
		if got := runAndCheck(t, 1, "no message within --timeout (3s): got 3 of 9", "sub", "--url", urls.tcp, "/queue/q", "--count", "9", "--timeout", "3s"); got != "2\n3\n4\n" {
			t.Errorf("got %q", got)
		}
		if got := runAndCheck(t, 0, "subscribed", "sub", "--url", urls.tcp, "/queue/q", "--timeout", "100ms", "--ack", "auto"); got != "" {
			t.Errorf("got %q", got)
		}
		runAndCheck(t, 0, "", "pub", "--url", urls.tcp, "/queue/q", "\xff", "--no-receipt")
		if got := runAndCheck(t, 0, "subscribed", "sub", "--url", urls.tcp, "/queue/q", "--count", "1", "--output", "json"); !strings.Contains(got, `"body_base64":"/w=="`) {
			t.Errorf("got %q", got)
		}
	})
}

func TestUnknownPrefixWarning(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		_, urls := startTestServer(t)
		const warning = "warning: /topik/a has no known prefix"
		runAndCheck(t, 0, warning, "pub", "--url", urls.tcp, "/topik/a")
		runAndCheck(t, 0, warning, "pub", "--url", urls.tcp, "/queue/a,/topik/a")
		runAndCheck(t, 0, warning, "sub", "--url", urls.tcp, "/topik/a", "--timeout", "1s")
		runAndCheck(t, 1, warning, "request", "--url", urls.tcp, "/topik/a", "--timeout", "1s")
		for _, args := range [][]string{
			{"/queue/a"},
			{"a"},
			{"/events/a"},
			{"/exchange/a/b"},
			{"/amq/queue/a"},
			{"queue://a/b"},
			{"jms.topic.a"},
			{"/queue/a, /topic/a"},
			{"/shop/a", "-H", "destination-type:ANYCAST"},
		} {
			c := startCommand(nil, nil, append([]string{"pub", "--url", urls.tcp}, args...)...)
			if code := c.wait(t); code != 0 || c.stderr.String() != "" {
				t.Errorf("pub %q: code %d, %q", args, code, c.stderr.String())
			}
		}
	})
}

func TestManyMessages(t *testing.T) {
	t.Parallel()
	_, urls := startTestServer(t)
	sub := startCommand(nil, nil, "sub", "--url", urls.tcp, "/queue/many", "--count", "1000", "--timeout", "20s")
	sub.waitSubscribed(t)
	runAndCheck(t, 0, "", "pub", "--url", urls.tcp, "/queue/many", "x", "--count", "1000")
	if code := sub.wait(t); code != 0 || sub.stdout.String() != strings.Repeat("x\n", 1000) {
		t.Errorf("code %d, %d bytes, %q", code, len(sub.stdout.String()), sub.stderr.String())
	}
}

func TestCertificatesAreChecked(t *testing.T) {
	t.Parallel()
	_, urls := startTestServer(t)
	for _, url := range []string{urls.tls, urls.wss} {
		runAndCheck(t, 1, "certificate", "pub", "--url", url, "/topic/x")
		runAndCheck(t, 0, "WARNING: --tls-insecure is set, so the server's certificate is not verified", "pub", "--url", url, "/topic/x", "--tls-insecure")
		// The certificate is valid for 127.0.0.1, but not for localhost.
		runAndCheck(t, 1, "certificate", "pub", "--url", strings.Replace(url, "127.0.0.1", "localhost", 1), "/topic/x", "--tls-ca", urls.caFile)
	}
	runAndCheck(t, 2, "--tls-ca: open ", "pub", "--url", urls.tls, "/topic/x", "--tls-ca", "missing.pem")
	runAndCheck(t, 2, "--tls-cert and --tls-key must be used together", "pub", "--url", urls.tls, "/topic/x", "--tls-cert", "client_test.go")
	runAndCheck(t, 2, "--tls-cert, --tls-key: ", "pub", "--url", urls.tls, "/topic/x", "--tls-cert", "client_test.go", "--tls-key", "missing.key")
	runAndCheck(t, 2, "contains no certificate", "pub", "--url", urls.tls, "/topic/x", "--tls-ca", "client_test.go")
}

func TestCredentials(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	secretFile := filepath.Join(dir, "secret")
	if err := os.WriteFile(secretFile, []byte("from file\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name                    string
		urlUserInfo             string
		env, args               []string
		wantLogin, wantPasscode string
	}{
		{"none", "", nil, nil, "", ""},
		{"URL", "ann:p%40ss@", nil, nil, "ann", "p@ss"},
		{"environment", "", []string{"NATSTOMP_LOGIN=env", "NATSTOMP_PASSCODE=secret"}, nil, "env", "secret"},
		{"URL overrides environment", "ann:pass@", []string{"NATSTOMP_LOGIN=env", "NATSTOMP_PASSCODE=secret"}, nil, "ann", "pass"},
		{"flags override everything", "ann:pass@", []string{"NATSTOMP_TOKEN=x"}, []string{"--login", "flag", "--passcode-file", secretFile}, "flag", "from file"},
		{"token", "", []string{"NATSTOMP_TOKEN=jwt"}, nil, "", "jwt"},
		{"token file from the environment", "", []string{"NATSTOMP_TOKEN_FILE=" + secretFile}, nil, "", "from file"},
		{"token file", "", nil, []string{"--token-file", secretFile}, "", "from file"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			url, receivedFrames := startFakeBroker(t, func(*frame.Frame) []frame.Frame { return nil })
			environ := append([]string{cli.URLEnvVar + "=" + strings.Replace(url, "tcp://", "tcp://"+tt.urlUserInfo, 1), client.KubeMQURLEnvVar + "=tcp://127.0.0.1:1"}, tt.env...)
			c := startCommand(nil, environ, append([]string{"pub", "/topic/x"}, tt.args...)...)
			if code := c.wait(t); code != 0 {
				t.Fatalf("code %d, %q", code, c.stderr.String())
			}
			f := <-receivedFrames
			if f.Get("login") != tt.wantLogin || f.Get("passcode") != tt.wantPasscode || f.Get("host") != "/" {
				t.Errorf("got %v", f.Headers)
			}
		})
	}
	url, _ := startFakeBroker(t, func(*frame.Frame) []frame.Frame { return nil })
	c := startCommand(nil, []string{client.KubeMQURLEnvVar + "=" + url}, "pub", "/topic/x")
	if code := c.wait(t); code != 0 {
		t.Errorf("with KubeMQ's variable: code %d, %q", code, c.stderr.String())
	}
}

func TestRefusedLogin(t *testing.T) {
	t.Parallel()
	url, _ := startFakeBroker(t, func(*frame.Frame) []frame.Frame {
		return []frame.Frame{{Command: frame.Error, Headers: []frame.Header{client.Header("message", "not you")}}}
	})
	runAndCheck(t, 1, "connecting to "+url+": server error: not you", "pub", "--url", strings.Replace(url, "//", "//ann:canary@", 1), "/topic/x")
}

func TestConnectionFailures(t *testing.T) {
	t.Parallel()
	l := listenLoopback(t)
	go func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_ = conn.Close()
		}
	}()
	defer l.Close()
	runAndCheck(t, 1, "connecting to tcp://"+l.Addr().String()+": ", "sub", "--url", "tcp://"+l.Addr().String(), "/topic/x")
	const unusedAddress = "127.0.0.1:1" // Port 1 is privileged and unused, so connecting fails.
	runAndCheck(t, 1, "connection refused", "pub", "--url", "tcp://"+unusedAddress, "/topic/x")
}

// TestSilentServer checks that the sub command fails if the server offers heart-beats but does not send them.
func TestSilentServer(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		url, _ := startFakeBroker(t, func(f *frame.Frame) []frame.Frame {
			if f.Command == frame.Connect {
				return []frame.Frame{{Command: frame.Connected, Headers: []frame.Header{client.Header("version", "1.2"), client.Header("heart-beat", "50,50")}}}
			}
			return nil
		})
		defer expectElapsed(t, time.Now(), 100*time.Millisecond)
		runAndCheck(t, 1, "no data or heart-beat received from the server for 100ms", "sub", "--url", url, "/topic/x", "--heartbeat", "50ms")
	})
}

// TestSubSendsHeartbeats checks that the sub command sends heart-beats at the interval that the server asks for. The
// server announces a much longer interval for its own heart-beats and never sends any. The command must negotiate the
// two directions separately.
func TestSubSendsHeartbeats(t *testing.T) {
	t.Parallel()
	bubble.Run(t, func(t *testing.T) {
		l := listenLoopback(t)
		defer l.Close()
		sub := startCommand(nil, nil, "sub", "--url", "tcp://"+l.Addr().String(), "/topic/x", "--heartbeat", "20ms", "--count", "1")
		conn, err := l.Accept()
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if err := conn.SetDeadline(time.Now().Add(poll.Timeout)); err != nil {
			t.Fatal(err)
		}
		reader := bufio.NewReader(conn)
		expectAndReply := func(want, response string) {
			got, err := reader.ReadString(0)
			if err != nil || !strings.Contains(got, want) {
				t.Fatalf("got %q, %v, want %q in it", got, err, want)
			}
			_, receiptID, _ := strings.Cut(got, "\nreceipt:")
			receiptID, _, _ = strings.Cut(receiptID, "\n")
			if _, err := io.WriteString(conn, strings.ReplaceAll(response, "RECEIPT_ID", receiptID)); err != nil {
				t.Fatal(err)
			}
		}
		expectAndReply("\nheart-beat:20,20\n", "CONNECTED\nversion:1.2\nheart-beat:10000,20\n\n\x00\n")
		expectAndReply("SUBSCRIBE\n", "RECEIPT\nreceipt-id:RECEIPT_ID\n\n\x00\n")
		// Read ten heart-beats, plus the newline that ends the SUBSCRIBE frame.
		start := time.Now()
		for beats := range 11 {
			if b, err := reader.ReadByte(); err != nil || b != '\n' {
				t.Fatalf("got %q, %v after %d heart-beats, want another", b, err, beats)
			}
		}
		expectElapsed(t, start, 100*time.Millisecond) // The command sends them twice as often as required.
		if _, err := io.WriteString(conn, "MESSAGE\nsubscription:1\nmessage-id:1\ndestination:/topic/x\ncontent-length:5\n\nalive\x00\n"); err != nil {
			t.Fatal(err)
		}
		expectAndReply("ACK\n", "")
		expectAndReply("DISCONNECT\n", "RECEIPT\nreceipt-id:RECEIPT_ID\n\n\x00\n")
		if code := sub.wait(t); code != 0 || sub.stdout.String() != "alive\n" {
			t.Errorf("code %d, %q, %q", code, sub.stdout.String(), sub.stderr.String())
		}
	})
}

func TestClientUsageErrors(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		want string
		args []string
	}{
		{"missing destination", []string{"pub"}},
		{"unexpected argument", []string{"pub", "/topic/x", "a", "b"}},
		{"unexpected argument", []string{"sub", "/topic/x", "a"}},
		{"the scheme must be tcp, tls, ws or wss", []string{"pub", "/topic/x", "--url", "http://u:canary@127.0.0.1"}},
		{"example: tcp://127.0.0.1:61613", []string{"pub", "/topic/x", "--url", "127.0.0.1:61613"}},
		{"the scheme must be tcp, tls, ws or wss", []string{"pub", "/topic/x", "--url", "localhost:61613"}},
		{"only ws and wss URLs can have a path", []string{"pub", "/topic/x", "--url", "tcp://127.0.0.1/stomp"}},
		{"missing host", []string{"pub", "/topic/x", "--url", "tcp://:61613"}},
		{"invalid URL: ", []string{"pub", "/topic/x", "--url", "tcp://u:canary@ :1"}},
		{"must be name:value", []string{"pub", "/topic/x", "-H", "x"}},
		{"must be name:value", []string{"pub", "/topic/x", "-H", ":x"}},
		{"--header cannot set receipt: see --no-receipt", []string{"pub", "/topic/x", "-H", "receipt:1"}},
		{"--header cannot set reply-to", []string{"request", "/query/x", "-H", "reply-to:/x"}},
		{"--count 0: must be at least 1", []string{"pub", "/topic/x", "--count", "0"}},
		{"--count -1: must not be negative", []string{"sub", "/topic/x", "--count", "-1"}},
		{`--ack "never": must be auto`, []string{"sub", "/topic/x", "--ack", "never"}},
		{`--output "xml": must be raw or json`, []string{"sub", "/topic/x", "--output", "xml"}},
		{"--timeout -1s: must not be negative", []string{"pub", "/topic/x", "--timeout", "-1s"}},
		{"--timeout must be at least 1ms", []string{"request", "/query/x", "--timeout", "0s"}},
		{"--heartbeat -1s: must not be negative", []string{"sub", "/topic/x", "--heartbeat", "-1s"}},
		{"cannot be used together", []string{"pub", "/topic/x", "--passcode-file", "a", "--token-file", "b"}},
		{"unknown flag: --output", []string{"pub", "/topic/x", "--output", "json"}},
		{"reading the secret file", []string{"pub", "/topic/x", "--passcode-file", "missing"}},
	} {
		c := startCommand(nil, nil, tt.args...)
		if code := c.wait(t); code != 2 || !strings.Contains(c.stderr.String(), tt.want) || strings.Contains(c.stderr.String(), "canary") || c.stdout.String() != "" {
			t.Errorf("%q: code %d, stderr %q, want %q", tt.args, code, c.stderr.String(), tt.want)
		}
	}
}
