package testserver

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/natstest"
	"github.com/natstomp/natstomp/test/poll"
)

const (
	startTimeout = 30 * time.Second
	// stopTimeout is how long Stop waits for the process to exit. natstomp enforces its own shutdown limit of 10 s, and
	// the rest is slack for a busy machine.
	stopTimeout = time.Minute
)

// Server is a running natstomp process. Its methods are not safe for concurrent use, except for those that read the
// log.
type Server struct {
	// TCPAddr and AdminAddr are the host:port addresses of the STOMP and admin listeners. NATSURL is the URL for native
	// NATS clients, and is empty if that listener is off. All addresses change with Restart.
	TCPAddr, AdminAddr, NATSURL string
	// WebSocketURL is the URL for STOMP over WebSocket.
	WebSocketURL string
	// TLSAddr is the host:port address of the TLS listener, and WSSURL is the URL for STOMP over WebSocket with TLS.
	// They are empty unless the arguments enable those listeners.
	TLSAddr, WSSURL string

	binary        string // The executable to run. If it is empty, Restart uses the result of Binary.
	dir           string
	args          []string
	env           []string // Additional environment variables.
	skipReadyWait bool     // Restart returns as soon as the listeners are open, without waiting for readiness.
	fileLimit     int      // The open-file limit of the process, or 0 to inherit it.
	cmd           *exec.Cmd
	exited        chan struct{} // Closed when the process has exited and all of its output is in the log.
	exitErr       error         // The result of cmd.Wait. Valid after exited is closed.
	sentSIGTERM   bool          // SIGTERM has been sent to the current process.

	mu  sync.Mutex
	log strings.Builder
}

// Start runs `natstomp serve` with a temporary store and the extra arguments, and waits until it is ready. The server
// is stopped when the test ends. An unclean shutdown fails the test, and a failed test prints the end of the log.
func Start(tb testing.TB, args ...string) *Server {
	tb.Helper()
	s, err := Launch(natstest.StoreDir(tb), args...)
	if err != nil {
		tb.Fatal(err)
	}
	s.stopOnCleanup(tb)
	return s
}

// StartWithFileLimit is like [Start], but the process may open only fileLimit files.
func StartWithFileLimit(tb testing.TB, fileLimit int, args ...string) *Server {
	tb.Helper()
	s := &Server{dir: natstest.StoreDir(tb), args: args, fileLimit: fileLimit}
	if err := s.Restart(); err != nil {
		tb.Fatal(err)
	}
	s.stopOnCleanup(tb)
	return s
}

// stopOnCleanup stops the server when the test ends, and prints the end of its log if the test failed.
func (s *Server) stopOnCleanup(tb testing.TB) {
	tb.Cleanup(func() {
		if err := s.Stop(); err != nil {
			tb.Error(err)
		}
		if tb.Failed() {
			tb.Logf("end of the log of natstomp:\n%s", s.LogTail(200))
		}
	})
}

// Launch runs `natstomp serve` with dir as its working and store directory, and waits until it is ready. args override
// the default arguments, which select an embedded NATS server and free ports. The caller must Stop or Kill the server.
func Launch(dir string, args ...string) (*Server, error) {
	s := &Server{dir: dir, args: args}
	return s, s.Restart()
}

// StartBinary is like [Start], but runs the given build of natstomp, with dir as its working and store directory.
func StartBinary(tb testing.TB, binary, dir string, args ...string) *Server {
	tb.Helper()
	s := &Server{binary: binary, dir: dir, args: args}
	if err := s.Restart(); err != nil {
		tb.Fatal(err)
	}
	s.stopOnCleanup(tb)
	return s
}

// StartWithoutWaiting is like [Start], but returns as soon as the listeners are open. Use it when NATS may be
// unavailable, and call [Server.WaitReady] later.
func StartWithoutWaiting(tb testing.TB, args ...string) *Server {
	tb.Helper()
	return StartInDirWithoutWaiting(tb, natstest.StoreDir(tb), args...)
}

// StartInDirWithoutWaiting is like [StartWithoutWaiting], but uses dir as the working and store directory.
func StartInDirWithoutWaiting(tb testing.TB, dir string, args ...string) *Server {
	tb.Helper()
	s := &Server{dir: dir, args: args, skipReadyWait: true}
	if err := s.Restart(); err != nil {
		tb.Fatal(err)
	}
	s.stopOnCleanup(tb)
	return s
}

// WaitReady waits until the server's /readyz endpoint reports that it is ready.
func (s *Server) WaitReady(timeout time.Duration) error {
	deadline := time.NewTimer(timeout)
	defer deadline.Stop()
	return s.pollReadiness(deadline)
}

// Readiness returns the body of the server's /readyz endpoint: "ok", or the reason why it is not ready.
func (s *Server) Readiness() (string, error) {
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + s.AdminAddr + "/readyz")
	if err != nil {
		return "", err
	}
	defer func() { _ = resp.Body.Close() }()
	text, err := io.ReadAll(resp.Body)
	return strings.TrimSpace(string(text)), err
}

// Restart starts the process again after Stop or Kill, with the same arguments and store. The addresses change.
func (s *Server) Restart() (err error) {
	if s.binary == "" {
		if s.binary, err = Binary(); err != nil {
			return err
		}
	}
	args := append([]string{
		"serve",
		"--listeners-tcp-address", "127.0.0.1:0",
		"--listeners-admin-address", "127.0.0.1:0",
		"--listeners-ws-address", "127.0.0.1:0",
		"--nats-embedded-listen", "127.0.0.1:0",
		"--nats-embedded-store-dir", s.dir,
		"--nats-embedded-durability", "os",
	}, s.args...)
	binary := s.binary
	if s.fileLimit > 0 {
		binary, args = "sh", append([]string{"-c", fmt.Sprintf(`ulimit -n %d && exec "$0" "$@"`, s.fileLimit), binary}, args...)
	}
	s.cmd = exec.Command(binary, args...)
	s.cmd.Dir = s.dir
	s.cmd.Env = append(serverEnvironment(), s.env...)
	pr, pw := io.Pipe()
	s.cmd.Stdout, s.cmd.Stderr = pw, pw
	if err := s.cmd.Start(); err != nil {
		return err
	}
	outputDone, exited := make(chan struct{}), make(chan struct{})
	lines := make(chan string, 1024)
	go func() {
		defer close(outputDone)
		s.recordOutput(pr, lines)
	}()
	s.exited, s.sentSIGTERM = exited, false
	go func() {
		defer close(exited)
		s.exitErr = s.cmd.Wait()
		_ = pw.Close()
		<-outputDone
	}()
	if err := s.waitForStartup(lines); err != nil {
		s.Kill()
		return fmt.Errorf("natstomp did not start: %w\n%s", err, s.Log())
	}
	return nil
}

// serverEnvironment returns the test's environment without the variables that configure natstomp.
func serverEnvironment() []string {
	return slices.DeleteFunc(os.Environ(), func(v string) bool {
		return strings.HasPrefix(v, "NATSTOMP_") || strings.HasPrefix(v, "CONNECTORS_STOMP_") || strings.HasPrefix(v, "NATS_")
	})
}

// recordOutput appends the process output from r to the log. It also sends each line to lines without blocking, so that
// waitForStartup can parse the startup banner. It closes lines at the end of the output.
func (s *Server) recordOutput(r io.Reader, lines chan<- string) {
	defer close(lines)
	br := bufio.NewReader(r)
	for {
		line, err := br.ReadString('\n')
		s.mu.Lock()
		s.log.WriteString(line)
		s.mu.Unlock()
		select {
		case lines <- line:
		default: // The channel is read only during startup, so it fills up later. Drop the line instead of blocking.
		}
		if err != nil {
			return
		}
	}
}

// listenerLinePattern matches a line of the startup banner and captures the listener's name and address.
var listenerLinePattern = regexp.MustCompile(`^\s*(tcp|tls|ws|wss|admin|nats)\b.*?(127\.0\.0\.1:[1-9][0-9]*)`)

// waitForStartup reads the listener addresses from the startup banner. Unless skipReadyWait is set, it then waits until
// the server is ready.
func (s *Server) waitForStartup(lines <-chan string) error {
	deadline := time.NewTimer(startTimeout)
	defer deadline.Stop()
	addresses := map[string]string{}
	for hasReadBanner := false; !hasReadBanner; {
		select {
		case line, ok := <-lines:
			if !ok {
				return errors.New("the process exited")
			}
			if m := listenerLinePattern.FindStringSubmatch(line); m != nil {
				addresses[m[1]] = m[2]
			}
			hasReadBanner = line == "ready\n" || strings.HasPrefix(line, "not ready")
		case <-deadline.C:
			return fmt.Errorf("no complete startup banner within %v, found %v", startTimeout, addresses)
		}
	}
	s.TCPAddr, s.AdminAddr, s.NATSURL = addresses["tcp"], addresses["admin"], ""
	if address := addresses["nats"]; address != "" {
		s.NATSURL = "nats://" + address
	}
	s.WebSocketURL = "ws://" + addresses["ws"] + "/stomp"
	s.TLSAddr = addresses["tls"]
	if address := addresses["wss"]; address != "" {
		s.WSSURL = "wss://" + address + "/stomp"
	}
	if s.skipReadyWait {
		return nil
	}
	return s.pollReadiness(deadline)
}

func (s *Server) pollReadiness(deadline *time.Timer) error {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for !s.isReady() {
		select {
		case <-tick.C:
		case <-s.exited:
			return errors.New("the process exited")
		case <-deadline.C:
			return errors.New("not ready in time")
		}
	}
	return nil
}

func (s *Server) isReady() bool {
	client := http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + s.AdminAddr + "/readyz")
	if err != nil {
		return false
	}
	_ = resp.Body.Close()
	return resp.StatusCode == http.StatusOK
}

// Command runs the natstomp executable with args in the server's directory, and returns its combined output. A non-zero
// exit status is an error.
func (s *Server) Command(args ...string) (string, error) {
	binary, err := Binary()
	if err != nil {
		return "", err
	}
	cmd := exec.Command(binary, args...)
	cmd.Dir, cmd.Env = s.dir, serverEnvironment()
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// HasExited reports whether the process has exited. If it has exited by itself, call Kill before Restart.
func (s *Server) HasExited() bool {
	select {
	case <-s.exited:
		return true
	default:
		return false
	}
}

// PID returns the process id.
func (s *Server) PID() int { return s.cmd.Process.Pid }

// Log returns all output of the server so far, across restarts. natstomp logs asynchronously, so a record may appear
// after a client has seen the event. Use [Server.WaitForLog] to wait for a record.
func (s *Server) Log() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.log.String()
}

// WaitForLog waits until the log contains text, and returns the whole log. It fails the test after [poll.Timeout].
func (s *Server) WaitForLog(tb testing.TB, text string) string {
	tb.Helper()
	poll.True(tb, fmt.Sprintf("the log does not contain %q", text), func() bool { return strings.Contains(s.Log(), text) })
	return s.Log()
}

// LogTail returns the last n lines of Log.
func (s *Server) LogTail(n int) string {
	lines := strings.SplitAfter(s.Log(), "\n")
	return strings.Join(lines[max(0, len(lines)-n):], "")
}

// Terminate sends SIGTERM, unless it was already sent, and returns without waiting. It returns an error if the process
// has already exited unexpectedly.
func (s *Server) Terminate() error {
	if s.sentSIGTERM {
		return nil
	}
	s.sentSIGTERM = true
	if err := s.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		return fmt.Errorf("natstomp had already exited: %w", err)
	}
	return nil
}

// Stop sends SIGTERM and waits for the process to exit. It returns an error if the process had exited unexpectedly,
// does not exit with status 0 in time, or has logged a panic or a data race. Further calls do nothing.
func (s *Server) Stop() error {
	if s.cmd == nil {
		return nil
	}
	var errs []error
	if err := s.Terminate(); err != nil {
		errs = append(errs, err)
	}
	timer := time.NewTimer(stopTimeout)
	defer timer.Stop()
	select {
	case <-s.exited:
		if s.exitErr != nil {
			errs = append(errs, fmt.Errorf("natstomp exited with: %w", s.exitErr))
		}
	case <-timer.C:
		errs = append(errs, fmt.Errorf("natstomp did not exit within %v; its goroutines are in its log", stopTimeout))
		_ = s.cmd.Process.Signal(syscall.SIGQUIT) // Request a goroutine dump. The process may have just exited.
		select {
		case <-s.exited:
		case <-time.After(stopTimeout):
		}
		s.Kill()
	}
	s.cmd = nil
	return errors.Join(append(errs, s.checkLog())...)
}

// Kill sends SIGKILL and waits for the process to exit. Further calls do nothing.
func (s *Server) Kill() {
	if s.cmd == nil {
		return
	}
	_ = s.cmd.Process.Kill() // The process may have exited already.
	<-s.exited
	s.cmd = nil
}

var crashPattern = regexp.MustCompile(`DATA RACE|panic|goroutine \d`)

// checkLog returns an error if the log shows a data race, a panic or a goroutine dump.
func (s *Server) checkLog() error {
	for line := range strings.Lines(s.Log()) {
		if marker := crashPattern.FindString(line); marker != "" {
			return fmt.Errorf("%q in the log of natstomp: %s", marker, strings.TrimSpace(line))
		}
	}
	return nil
}
