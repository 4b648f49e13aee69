package interop_test

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// crossOriginHostName is a host name that Chromium resolves to 127.0.0.1. Pages served under it have a non-loopback
// origin.
const crossOriginHostName = "elsewhere.test"

// browserClient runs scenarios with a JavaScript library in Chromium. Each scenario runs in its own iframe of a page
// that the test serves.
type browserClient struct {
	name         string
	npmPackage   string
	pageHostName string // The host name in the iframe's URL. Defaults to 127.0.0.1.
}

var chromium = browserClient{name: "chromium", npmPackage: stompJSPackage}

func (b browserClient) String() string { return b.name }

func (b browserClient) start(t *testing.T, srv *testserver.Server, scenario string, o scenarioOptions) *scenarioSession {
	t.Helper()
	requireChromium(t)
	chrome, err := sharedBrowser()
	if err != nil {
		t.Fatal(err)
	}
	return chrome.startTask(t, "Chromium "+b.name+": "+scenario, b.pageHostName, iframeTask{
		Library: b.npmPackage, Scenario: scenario, Address: srv.WebSocketURL, Options: o,
	})
}

// A browser is a running Chromium and the HTTP server from which it loads the driver page. The driver page is the
// top-level page, which adds and removes one iframe per scenario as the test instructs it.
type browser struct {
	command    *exec.Cmd
	stderr     bytes.Buffer // Chromium's standard error. Valid once exited is closed.
	exited     chan struct{}
	profileDir string
	// debugPipe is Chromium's remote debugging pipe. Chromium exits when the pipe closes, so it does not outlive a test
	// process that crashes.
	debugPipe *os.File
	httpAddr  string
	server    *http.Server

	iframeCommands chan iframeCommand
	// driverPageReady is signaled when the top-level page in Chromium starts to listen for iframeCommands.
	driverPageReady chan struct{}

	mu             sync.Mutex
	iframeSessions map[string]*iframeSession // Guarded by mu.
}

// sharedBrowser starts Chromium on first use and returns the same instance to all tests.
var (
	sharedBrowser = sync.OnceValues(func() (*browser, error) {
		b, err := launchBrowser()
		launchedBrowser = b
		return b, err
	})
	launchedBrowser *browser
)

// chromiumProgram is Chromium without its own user interface, which takes much CPU time to start.
const chromiumProgram = "chromium-headless-shell"

// requireChromium installs the Node modules that control Chromium, or skips the test if a program is missing.
// modulesDir is the directory that contains node_modules.
func requireChromium(t *testing.T) (modulesDir, chromiumPath string) {
	t.Helper()
	chromiumPath = tier.RequireProgram(t, chromiumProgram)
	return requireNode(t), chromiumPath
}

func launchBrowser() (*browser, error) {
	modulesDir, err := ensureNodeModules()
	if err != nil {
		return nil, err
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	b := &browser{
		exited: make(chan struct{}), httpAddr: listener.Addr().String(),
		iframeCommands: make(chan iframeCommand, 1024), driverPageReady: make(chan struct{}, 1), iframeSessions: make(map[string]*iframeSession),
	}
	b.server = &http.Server{Handler: b.newHandler(modulesDir), ReadHeaderTimeout: poll.Timeout}
	go func() { _ = b.server.Serve(listener) }()
	if err := b.startChromium(); err != nil {
		return b, err
	}
	timeout := time.NewTimer(poll.Timeout)
	defer timeout.Stop()
	select {
	case <-b.driverPageReady:
		return b, nil
	case <-b.exited:
		err = errors.New("the browser exited")
	case <-timeout.C:
		err = fmt.Errorf("the browser did not load the page within %v", poll.Timeout)
	}
	b.close()
	return nil, fmt.Errorf("%s: %w\n%s", chromiumProgram, err, b.stderr.Bytes())
}

// startChromium starts a headless Chromium that opens the driver page.
func (b *browser) startChromium() error {
	var err error
	if b.profileDir, err = os.MkdirTemp("", "natstomp-chromium-"); err != nil {
		return err
	}
	b.command = exec.Command(chromiumProgram,
		"--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", "--disable-quic", "--no-first-run",
		"--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-extensions",
		"--user-data-dir="+b.profileDir, "--host-resolver-rules=MAP "+crossOriginHostName+" 127.0.0.1",
		"--remote-debugging-pipe", "http://"+b.httpAddr+"/")
	b.command.Stderr = &b.stderr
	// A separate process group lets browser.close kill Chromium's child processes too.
	b.command.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	pipeReader, pipeWriter, err := os.Pipe()
	if err != nil {
		return err
	}
	defer pipeReader.Close()
	b.debugPipe = pipeWriter
	devNull, err := os.OpenFile(os.DevNull, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer devNull.Close()
	// With --remote-debugging-pipe, Chromium reads commands from file descriptor 3 and writes responses to 4.
	b.command.ExtraFiles = []*os.File{pipeReader, devNull}
	if err := b.command.Start(); err != nil {
		return err
	}
	go func() {
		_ = b.command.Wait() // An error is expected, because close kills the process.
		close(b.exited)
	}()
	return nil
}

// close kills Chromium, stops the HTTP server and removes the profile directory.
func (b *browser) close() {
	if b.command != nil && b.command.Process != nil {
		_ = syscall.Kill(-b.command.Process.Pid, syscall.SIGKILL)
		<-b.exited
		_ = b.debugPipe.Close()
	}
	_ = b.server.Close()
	_ = os.RemoveAll(b.profileDir)
}

// closeBrowser closes the shared browser if it was started. It runs after all tests have finished.
func closeBrowser() error {
	if launchedBrowser != nil {
		launchedBrowser.close()
	}
	return nil
}
