package programs_test

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/poll"
	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/stompclient"
	"github.com/natstomp/natstomp/test/testserver"
)

// unit is deploy/natstomp.service with the program that the tests have built.
func unit(t *testing.T) (text, file, program string) {
	t.Helper()
	source, err := os.ReadFile("../../../deploy/natstomp.service")
	if err != nil {
		t.Fatal(err)
	}
	if program, err = testserver.Binary(); err != nil {
		t.Fatal(err)
	}
	text = strings.ReplaceAll(string(source), "/usr/local/bin/natstomp", program)
	file = filepath.Join(t.TempDir(), "natstomp.service")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return text, file, program
}

// TestUnit has systemd read the unit, and judge how much of the machine is within reach of natstomp: from 0, nothing, to 100.
func TestUnit(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Fatalf("this test needs the package systemd: apt-get install -y systemd (%v)", err)
	}
	_, file, _ := unit(t)
	for _, args := range [][]string{{"verify", "--man=no", file}, {"security", "--offline=yes", "--no-pager", "--threshold=15", file}} {
		out, err := exec.CommandContext(t.Context(), "systemd-analyze", args...).CombinedOutput()
		if err != nil || args[0] == "verify" && len(out) > 0 {
			t.Errorf("systemd-analyze %s: %v\n%s", args[0], err, out)
		}
	}
}

// TestService starts, reloads and stops natstomp as systemd does by the unit.
func TestService(t *testing.T) {
	t.Parallel()
	text, _, program := unit(t)
	start := regexp.MustCompile(`(?m)^ExecStart=(.*)$`).FindStringSubmatch(text)
	if start == nil || strings.Fields(start[1])[0] != program || !strings.Contains(text, "\nExecReload=/bin/kill -HUP $MAINPID\n") || !strings.Contains(text, "\nType=notify\n") {
		t.Fatalf("got the unit\n%s", text)
	}
	dir := t.TempDir()
	manager, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(dir, "notify"), Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer manager.Close()
	cmd := exec.Command(program, strings.Fields(start[1])[1:]...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "NOTIFY_SOCKET="+manager.LocalAddr().String(), "NATSTOMP_LISTENERS_TCP_ADDRESS=127.0.0.1:0",
		"NATSTOMP_LISTENERS_WS_ADDRESS=off", "NATSTOMP_LISTENERS_ADMIN_ADDRESS=off", "NATSTOMP_NATS_EMBEDDED_LISTEN=off", "NATSTOMP_LOG_FORMAT=json")
	p := run(t, "systemd", cmd)
	said := make([]byte, 100)
	_ = manager.SetReadDeadline(time.Now().Add(poll.Timeout)) // A read tells.
	if n, err := manager.Read(said); err != nil || string(said[:n]) != "READY=1" {
		t.Errorf("got %q, %v", said[:n], err)
	}
	_ = cmd.Process.Signal(syscall.SIGHUP) // The log tells.
	p.says("reloading")
	_ = cmd.Process.Signal(syscall.SIGTERM) // The log tells.
	p.says("stopping")
	<-p.ended
	if code := cmd.ProcessState.ExitCode(); code != 0 {
		t.Errorf("it ended with %d", code)
	}
}

// TestHAProxy passes clients on with both versions of the PROXY protocol.
func TestHAProxy(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t, "--listeners-tcp-proxy-protocol", "127.0.0.1/32", "--log-format", "json")
	ports := rig.FreePorts(t, 2)
	config := "defaults\n mode tcp\n timeout connect 10s\n timeout client 1m\n timeout server 1m\n"
	for i, option := range []string{"send-proxy", "send-proxy-v2"} {
		config += "listen " + option + "\n bind " + loopback(ports[i]) + "\n server natstomp " + srv.TCPAddr + " check " + option + "\n"
	}
	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	run(t, "haproxy", exec.Command("haproxy", "-db", "-f", file))
	for _, port := range ports {
		var nc net.Conn
		poll.Until(t, func() error {
			var err error
			nc, err = (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 9)}}).Dial("tcp", loopback(port))
			return err
		})
		c := rig.NewClient(t, stompclient.NewConn(nc))
		c.Login()
		c.Subscribe("1", "/topic/a")
		srv.WaitForLog(t, `"remote":"`+nc.LocalAddr().String()+`"`)
	}
}
