package programs_test

import (
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestStompcat checks that Ruby's stompcat keeps consuming a queue across a server restart. Its library reconnects and
// resubscribes silently, so stompcat must print only the messages.
func TestStompcat(t *testing.T) {
	t.Parallel()
	address := loopbackAddr(testnet.FreePorts(t, 1)[0])
	srv := testserver.Start(t, "--listeners-tcp-address", address)
	host, port := splitHostPort(t, address)
	cmd := exec.Command("stompcat", "/queue/ruby")
	cmd.Env = append(os.Environ(), "STOMP_HOST="+host, "STOMP_PORT="+port, "STOMP_USER=guest", "STOMP_PASSWORD=guest")
	stompcat := startProcess(t, "ruby-stomp", cmd)
	publish := func(bodies ...string) {
		c := rig.Connect(t, srv.TCPAddr)
		for _, body := range bodies {
			c.SendFrameWithReceipt(rig.Send("/queue/ruby", body+"\n"))
		}
		c.SendCommand("DISCONNECT")
	}
	publish("one", "two")
	stompcat.expectOutput("one", "two")
	if err := srv.Stop(); err != nil {
		t.Fatal(err)
	}
	if err := srv.Restart(); err != nil {
		t.Fatal(err)
	}
	publish("three", "four")
	stompcat.expectOutput("three", "four")
	stompcat.stop()
	for line := range stompcat.lines {
		t.Errorf("stompcat also printed %q", line)
	}
}

// TestSyslogNG checks that syslog-ng's stomp destination can send log lines to a queue. syslog-ng sends every field of
// a log entry as a header, including the full line, so headers can be long.
func TestSyslogNG(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	_, stompPort := splitHostPort(t, srv.TCPAddr)
	dir, syslogPort := t.TempDir(), testnet.FreePorts(t, 1)[0]
	text, err := os.ReadFile("testdata/syslog-ng.conf")
	if err != nil {
		t.Fatal(err)
	}
	configPath := filepath.Join(dir, "syslog-ng.conf")
	configText := strings.NewReplacer("@PORT@", fmt.Sprint(syslogPort), "@STOMP@", stompPort).Replace(string(text))
	if err := os.WriteFile(configPath, []byte(configText), 0o600); err != nil {
		t.Fatal(err)
	}
	startProcess(t, "syslog-ng-core syslog-ng-mod-stomp", exec.Command("syslog-ng", "--foreground", "--stderr", "--no-caps", "--cfgfile", configPath,
		"--persist-file", filepath.Join(dir, "persist"), "--pidfile", filepath.Join(dir, "pid"), "--control", filepath.Join(dir, "ctl")))

	var syslogConn net.Conn
	poll.Until(t, func() error {
		var err error
		syslogConn, err = net.Dial("tcp", loopbackAddr(syslogPort))
		return err
	})
	defer syslogConn.Close()
	longLine := "long " + strings.Repeat("line ", 5_000)
	lines := "<13>Dec 17 10:00:00 host app: a line with c\\d: colons\n<13>Dec 17 10:00:01 host app: " + longLine + "\n"
	if _, err := io.WriteString(syslogConn, lines); err != nil {
		t.Fatal(err)
	}

	c := rig.Connect(t, srv.TCPAddr)
	c.Subscribe("1", "/queue/logs")
	if got := c.ExpectMessage(`a line with c\d: colons`).Get("PROGRAM"); got != "app" {
		t.Errorf("header PROGRAM: got %q, want app", got)
	}
	c.ExpectMessage(longLine)
}

// TestPHP checks that a script using PHP's stomp extension can send, receive and ack messages.
func TestPHP(t *testing.T) {
	t.Parallel()
	requirePackage(t, "php-stomp", "php", "--ri", "stomp")
	srv := testserver.Start(t)
	startProcess(t, "php-cli php-stomp", exec.Command("php", "testdata/stomp.php", "tcp://"+srv.TCPAddr)).
		expectOutput("MESSAGE one", "MESSAGE two", "three")
	c := rig.Connect(t, srv.TCPAddr)
	c.Subscribe("1", "/queue/php")
	c.ExpectMessage("three") // The script did not ack this message.
}

// TestPerl checks that a script using Perl's Net::Stomp can send, receive and ack messages.
func TestPerl(t *testing.T) {
	t.Parallel()
	requirePackage(t, "libnet-stomp-perl", "perl", "-MNet::Stomp", "-e", "1")
	srv := testserver.Start(t)
	host, port := splitHostPort(t, srv.TCPAddr)
	startProcess(t, "libnet-stomp-perl", exec.Command("perl", "testdata/netstomp.pl", host, port)).
		expectOutput("MESSAGE one", "MESSAGE two")
	c := rig.Connect(t, srv.TCPAddr)
	c.Subscribe("1", "/queue/perl")
	c.ExpectMessage("three")
}
