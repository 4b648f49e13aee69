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

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// writeUnitFile writes a temporary copy of deploy/natstomp.service that refers to the binary built for the tests. It
// returns the unit's text, the path of the copy and the path of the binary.
func writeUnitFile(t *testing.T) (unitText, file, binary string) {
	t.Helper()
	source, err := os.ReadFile("../../../deploy/natstomp.service")
	if err != nil {
		t.Fatal(err)
	}
	if binary, err = testserver.Binary(); err != nil {
		t.Fatal(err)
	}
	unitText = strings.ReplaceAll(string(source), "\nExecStart=natstomp ", "\nExecStart="+binary+" ")
	file = filepath.Join(t.TempDir(), "natstomp.service")
	if err := os.WriteFile(file, []byte(unitText), 0o600); err != nil {
		t.Fatal(err)
	}
	return unitText, file, binary
}

// TestSystemdUnitFile checks that systemd-analyze accepts the unit file and rates its security exposure at no more than
// 15, on a scale from 0 (fully sandboxed) to 100.
func TestSystemdUnitFile(t *testing.T) {
	t.Parallel()
	requirePackage(t, "systemd", "systemd-analyze", "--version")
	_, file, _ := writeUnitFile(t)
	// systemd-analyze also loads the units that are enabled on this machine, and warns about lines in their files.
	otherUnitWarning := regexp.MustCompile(`(?m)^(/usr)?/lib/systemd/\S+:\d+: .*\n`)
	for _, args := range [][]string{{"verify", "--man=no", file}, {"security", "--offline=yes", "--no-pager", "--threshold=15", file}} {
		out, err := exec.CommandContext(t.Context(), "systemd-analyze", args...).CombinedOutput()
		if err != nil || args[0] == "verify" && len(otherUnitWarning.ReplaceAll(out, nil)) > 0 {
			t.Errorf("systemd-analyze %s: %v\n%s", args[0], err, out)
		}
	}
}

// TestSystemdLifecycle starts natstomp with the command from the systemd unit file, and then acts as systemd would. It
// checks that natstomp reports readiness, reloads on SIGHUP and stops on SIGTERM.
func TestSystemdLifecycle(t *testing.T) {
	t.Parallel()
	text, _, binary := writeUnitFile(t)
	execStart := regexp.MustCompile(`(?m)^ExecStart=(.*)$`).FindStringSubmatch(text)
	if execStart == nil || strings.Fields(execStart[1])[0] != binary || !strings.Contains(text, "\nExecReload=/bin/kill -HUP $MAINPID\n") || !strings.Contains(text, "\nType=notify\n") {
		t.Fatalf("got the unit\n%s", text)
	}
	dir := t.TempDir()
	notifySocket, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: filepath.Join(dir, "notify"), Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer notifySocket.Close()
	cmd := exec.Command(binary, strings.Fields(execStart[1])[1:]...)
	cmd.Dir = dir
	cmd.Env = append(os.Environ(), "NOTIFY_SOCKET="+notifySocket.LocalAddr().String(), "NATSTOMP_LISTENERS_TCP_ADDRESS=127.0.0.1:0",
		"NATSTOMP_LISTENERS_WS_ADDRESS=off", "NATSTOMP_LISTENERS_ADMIN_ADDRESS=off", "NATSTOMP_NATS_EMBEDDED_LISTEN=off", "NATSTOMP_LOG_FORMAT=json")
	p := startProcess(t, "systemd", cmd)
	notification := make([]byte, 100)
	_ = notifySocket.SetReadDeadline(time.Now().Add(poll.Timeout)) // If this fails, the next Read fails too.
	if n, err := notifySocket.Read(notification); err != nil || string(notification[:n]) != "READY=1" {
		t.Errorf("got %q, %v", notification[:n], err)
	}
	_ = cmd.Process.Signal(syscall.SIGHUP) // If sending the signal fails, the next line fails the test.
	p.expectOutput("reloading")
	_ = cmd.Process.Signal(syscall.SIGTERM) // If sending the signal fails, the next line fails the test.
	p.expectOutput("stopping")
	<-p.exited
	if code := cmd.ProcessState.ExitCode(); code != 0 {
		t.Errorf("exit code is %d, want 0", code)
	}
}

// TestHAProxy checks that natstomp sees the real client address behind HAProxy with both versions of the PROXY
// protocol.
func TestHAProxy(t *testing.T) {
	t.Parallel()
	srv := testserver.Start(t, "--listeners-tcp-proxy-protocol", "127.0.0.1/32", "--log-format", "json")
	ports := testnet.FreePorts(t, 2)
	config := "defaults\n mode tcp\n timeout connect 10s\n timeout client 1m\n timeout server 1m\n"
	for i, option := range []string{"send-proxy", "send-proxy-v2"} {
		config += "listen " + option + "\n bind " + loopbackAddr(ports[i]) + "\n server natstomp " + srv.TCPAddr + " check " + option + "\n"
	}
	file := filepath.Join(t.TempDir(), "haproxy.cfg")
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	startProcess(t, "haproxy", exec.Command("haproxy", "-db", "-f", file))
	for _, port := range ports {
		var conn net.Conn
		poll.Until(t, func() error {
			var err error
			conn, err = (&net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 9)}}).Dial("tcp", loopbackAddr(port))
			return err
		})
		c := rig.NewClient(t, stompclient.NewConn(conn))
		c.Login()
		c.Subscribe("1", "/topic/a")
		srv.WaitForLog(t, `"remote":"`+conn.LocalAddr().String()+`"`)
	}
}

// TestHighAvailabilityGuides checks that HAProxy and natstomp accept their configuration files in the guides.
func TestHighAvailabilityGuides(t *testing.T) {
	t.Parallel()
	requirePackage(t, "haproxy", "haproxy", "-v")
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	run := func(dir string, args ...string) {
		cmd := exec.Command(args[0], args[1:]...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", cmd, err, out)
		}
	}
	run(writeGuideFiles(t, "high-availability.md"), "haproxy", "-c", "-f", "haproxy.cfg")
	run(writeGuideFiles(t, "external-nats.md"), binary, "check-config", "natstomp.yaml")
}

// writeGuideFiles writes the named code blocks of a guide, and the files that they refer to, into a new directory.
func writeGuideFiles(t *testing.T, guide string) (dir string) {
	t.Helper()
	page, err := os.ReadFile("../../../docs/guides/" + guide)
	if err != nil {
		t.Fatal(err)
	}
	dir = t.TempDir()
	files := map[string]string{
		"users.txt":  "bob:$2a$10$PCbL4hkaMus9C4FFMD/1ceaLoESMUhw1KKWsEUwYWdMtw4sKA5Fru\n",
		"policy.csv": "p, *, *, >, *, allow\n",
	}
	for _, m := range regexp.MustCompile("(?ms)^```[a-z]+ (\\S+)\n(.*?)^```$").FindAllStringSubmatch(string(page), -1) {
		files[m[1]] = m[2]
	}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}
