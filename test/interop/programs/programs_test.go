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

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/testserver"
)

// TestStompcat follows a queue with ruby's stompcat over a restart of the server. The program says nothing of its own about
// that: its library connects again and repeats the SUBSCRIBE.
func TestStompcat(t *testing.T) {
	t.Parallel()
	address := loopback(rig.FreePorts(t, 1)[0])
	srv := testserver.Start(t, "--listeners-tcp-address", address)
	host, port := split(t, address)
	cmd := exec.Command("stompcat", "/queue/ruby")
	cmd.Env = append(os.Environ(), "STOMP_HOST="+host, "STOMP_PORT="+port, "STOMP_USER=guest", "STOMP_PASSWORD=guest")
	cat := run(t, "ruby-stomp", cmd)
	publish := func(bodies ...string) {
		c := rig.Connect(t, srv.TCPAddr)
		for _, body := range bodies {
			c.SendFrameWithReceipt(rig.Send("/queue/ruby", body+"\n"))
		}
		c.SendCommand("DISCONNECT")
	}
	publish("one", "two")
	cat.says("one", "two")
	if err := srv.Stop(); err != nil {
		t.Fatal(err)
	}
	if err := srv.Restart(); err != nil {
		t.Fatal(err)
	}
	publish("three", "four")
	cat.says("three", "four")
	cat.stop()
	for line := range cat.lines {
		t.Errorf("stompcat also said %q", line)
	}
}

// TestSyslogNG logs through syslog-ng's stomp destination, which sends all that it knows of a line as headers, the line among
// them.
func TestSyslogNG(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	_, stomp := split(t, srv.TCPAddr)
	dir, source := t.TempDir(), rig.FreePorts(t, 1)[0]
	text, err := os.ReadFile("testdata/syslog-ng.conf")
	if err != nil {
		t.Fatal(err)
	}
	config := filepath.Join(dir, "syslog-ng.conf")
	filled := strings.NewReplacer("@PORT@", fmt.Sprint(source), "@STOMP@", stomp).Replace(string(text))
	if err := os.WriteFile(config, []byte(filled), 0o600); err != nil {
		t.Fatal(err)
	}
	run(t, "syslog-ng-core syslog-ng-mod-stomp", exec.Command("syslog-ng", "--foreground", "--stderr", "--no-caps", "--cfgfile", config,
		"--persist-file", filepath.Join(dir, "persist"), "--pidfile", filepath.Join(dir, "pid"), "--control", filepath.Join(dir, "ctl")))

	var logger net.Conn
	poll.Until(t, func() error {
		var err error
		logger, err = net.Dial("tcp", loopback(source))
		return err
	})
	defer logger.Close()
	long := "long " + strings.Repeat("line ", 5_000)
	lines := "<13>Dec 17 10:00:00 host app: a line with c\\d: colons\n<13>Dec 17 10:00:01 host app: " + long + "\n"
	if _, err := io.WriteString(logger, lines); err != nil {
		t.Fatal(err)
	}

	c := rig.Connect(t, srv.TCPAddr)
	c.Subscribe("1", "/queue/logs")
	if got := c.ExpectMessage(`a line with c\d: colons`).Get("PROGRAM"); got != "app" {
		t.Errorf("header PROGRAM: got %q, want app", got)
	}
	c.ExpectMessage(long)
}

// TestPHP runs a program on PHP's stomp extension.
func TestPHP(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	run(t, "php-cli php-stomp", exec.Command("php", "testdata/stomp.php", "tcp://"+srv.TCPAddr)).
		says("MESSAGE one", "MESSAGE two", "three")
	c := rig.Connect(t, srv.TCPAddr)
	c.Subscribe("1", "/queue/php")
	c.ExpectMessage("three") // It was not acknowledged.
}

// TestPerl runs a program on Perl's Net::Stomp.
func TestPerl(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t)
	host, port := split(t, srv.TCPAddr)
	run(t, "libnet-stomp-perl", exec.Command("perl", "testdata/netstomp.pl", host, port)).
		says("MESSAGE one", "MESSAGE two")
	c := rig.Connect(t, srv.TCPAddr)
	c.Subscribe("1", "/queue/perl")
	c.ExpectMessage("three")
}
