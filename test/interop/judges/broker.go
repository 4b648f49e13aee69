package judges

import (
	_ "embed"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// startTimeout limits the wait for a broker to accept connections. It is long because the broker may have to create its
// store on a busy machine.
const startTimeout = 3 * time.Minute

//go:embed brokers/activemq.xml
var activeMQConfig []byte

// Broker is an ActiveMQ or RabbitMQ process from Debian's packages that listens on loopback. It implements [Server].
type Broker struct {
	address          string
	webSocketAddress string // The host:port of the WebSocket listener. It is empty for ActiveMQ.
	newCommand       func() *exec.Cmd
	logFile          *os.File
	process          *process
	erlangPortMapper *process // The Erlang port mapper, which RabbitMQ needs. It is nil for ActiveMQ.
}

var _ Server = (*Broker)(nil)

// StartActiveMQ starts ActiveMQ with all of its data in dir. The caller must Stop it.
func StartActiveMQ(dir string) (*Broker, error) {
	if err := os.WriteFile(filepath.Join(dir, "activemq.xml"), activeMQConfig, 0o600); err != nil {
		return nil, err
	}
	return StartConfiguredActiveMQ(dir)
}

// StartConfiguredActiveMQ is like [StartActiveMQ], but uses the activemq.xml and, for JAAS, the login.config that dir
// already has. The STOMP connector must listen on ${stomp.address}.
func StartConfiguredActiveMQ(dir string) (*Broker, error) {
	configPath := filepath.Join(dir, "activemq.xml")
	// ActiveMQ needs these libraries to send statistics over STOMP, but Debian does not put them on its class path.
	libDir := filepath.Join(dir, "lib")
	err := os.MkdirAll(libDir, 0o700)
	for _, jar := range []string{"xstream.jar", "jettison.jar"} {
		path := filepath.Join("/usr/share/java", jar)
		_, statErr := os.Stat(path)
		err = errors.Join(err, statErr, os.Symlink(path, filepath.Join(libDir, jar)))
	}
	if err != nil {
		return nil, fmt.Errorf("linking Debian's libxstream-java and libjettison-java: %w", err)
	}
	b := &Broker{address: FreeAddress()}
	b.newCommand = func() *exec.Cmd {
		return exec.Command("java", "-Xmx512m", "-Dactivemq.home=/usr/share/activemq", "-Dactivemq.base="+dir,
			"-Djava.security.auth.login.config="+filepath.Join(dir, "login.config"),
			"-Dstomp.address="+b.address, "-jar", "/usr/share/activemq/bin/activemq.jar", "start", "xbean:file:"+configPath)
	}
	return b.openLogAndStart(dir)
}

// StartRabbitMQ starts RabbitMQ with its STOMP plugins and all of its data in dir. It uses the installation in
// RABBITMQ_HOME if that variable is set, and otherwise Debian's package. Each setting is a line for rabbitmq.conf, and
// one for the management plugin turns that on. The caller must Stop the broker.
func StartRabbitMQ(dir string, settings ...string) (*Broker, error) {
	return rabbitMQNode{
		name: "judges@localhost", dir: dir, dataDir: dir, homeDir: dir, extraConfig: strings.Join(settings, "\n") + "\n",
		epmdPort: portOf(FreeAddress()), startsEPMD: true,
	}.start()
}

// rabbitMQNode describes a RabbitMQ process.
type rabbitMQNode struct {
	name, dir   string // dir holds the configuration and the log.
	dataDir     string
	extraConfig string
	// The nodes of a cluster share the Erlang cookie in homeDir, and the port mapper, which the first one starts.
	homeDir, epmdPort string
	startsEPMD        bool
}

func (n rabbitMQNode) start() (*Broker, error) {
	dir := n.dir
	b := &Broker{address: FreeAddress(), webSocketAddress: FreeAddress()}
	config := fmt.Sprintf("listeners.tcp = none\nstomp.listeners.tcp.1 = %s\nlog.console = true\nlog.file = false\n", b.address)
	config += "web_stomp.tcp.ip = 127.0.0.1\nweb_stomp.tcp.port = " + portOf(b.webSocketAddress) + "\n"
	// By default, RabbitMQ closes a WebSocket whose client has sent nothing for a minute.
	config += "web_stomp.ws_opts.idle_timeout = 3600000\n" + n.extraConfig
	plugins := "rabbitmq_stomp,rabbitmq_web_stomp"
	if strings.Contains(config, "management.") {
		plugins += ",rabbitmq_management"
	}
	err := errors.Join(
		os.WriteFile(filepath.Join(dir, "rabbitmq.conf"), []byte(config), 0o600),
		os.WriteFile(filepath.Join(dir, "enabled_plugins"), []byte("["+plugins+"]."), 0o600),
	)
	if err != nil {
		return nil, err
	}
	// Run RabbitMQ's internal start script directly. The rabbitmq-server command in PATH is a wrapper that works only
	// with the system user rabbitmq and the directory /var/lib/rabbitmq.
	environment := append(os.Environ(),
		"HOME="+n.homeDir, "RABBITMQ_BASE="+dir, "RABBITMQ_MNESIA_BASE="+n.dataDir+"/mnesia", "RABBITMQ_LOG_BASE="+dir+"/log",
		"RABBITMQ_CONFIG_FILE="+dir+"/rabbitmq.conf", "RABBITMQ_CONF_ENV_FILE="+dir+"/none",
		"RABBITMQ_ENABLED_PLUGINS_FILE="+dir+"/enabled_plugins", "RABBITMQ_PID_FILE="+dir+"/pid",
		"RABBITMQ_NODENAME="+n.name, "RABBITMQ_DIST_PORT="+portOf(FreeAddress()), "ERL_EPMD_PORT="+n.epmdPort,
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=-kernel inet_dist_use_interface {127,0,0,1}",
	)
	scriptDir := "/usr/lib/rabbitmq/bin"
	if home := os.Getenv("RABBITMQ_HOME"); home != "" {
		scriptDir = filepath.Join(home, "sbin")
	}
	b.newCommand = func() *exec.Cmd {
		cmd := exec.Command(filepath.Join(scriptDir, "rabbitmq-server"))
		cmd.Env = environment
		return cmd
	}
	if n.startsEPMD {
		if b.erlangPortMapper, err = startProcess(exec.Command("epmd", "-address", "127.0.0.1", "-port", n.epmdPort)); err != nil {
			return nil, err
		}
	}
	return b.openLogAndStart(dir)
}

func (b *Broker) openLogAndStart(dir string) (*Broker, error) {
	var err error
	if b.logFile, err = os.Create(filepath.Join(dir, "output")); err == nil {
		err = b.start()
	}
	if err != nil {
		return nil, errors.Join(err, b.Stop())
	}
	return b, nil
}

// start starts the broker's process and waits until it accepts connections.
func (b *Broker) start() error {
	cmd := b.newCommand()
	cmd.Dir, cmd.Stdout, cmd.Stderr = filepath.Dir(b.logFile.Name()), b.logFile, b.logFile
	var err error
	if b.process, err = startProcess(cmd); err != nil {
		return err
	}
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(startTimeout); time.Now().Before(deadline); {
		if nc, err := net.Dial("tcp", b.address); err == nil {
			return nc.Close()
		}
		select {
		case <-b.process.exited:
			return fmt.Errorf("%s exited:\n%s", cmd, b.logTail())
		case <-tick.C:
		}
	}
	return fmt.Errorf("%s does not listen after %v:\n%s", cmd, startTimeout, b.logTail())
}

// logTail returns the last 4,000 bytes of the broker's output.
func (b *Broker) logTail() string {
	text, err := os.ReadFile(b.logFile.Name())
	if err != nil {
		return err.Error()
	}
	return string(text[max(0, len(text)-4_000):])
}

// Address implements Server.
func (b *Broker) Address() string { return b.address }

// WebSocketURL returns the URL for STOMP over WebSocket. It is empty for ActiveMQ, because Debian's package lacks that
// transport.
func (b *Broker) WebSocketURL() string {
	if b.webSocketAddress == "" {
		return ""
	}
	return "ws://" + b.webSocketAddress + "/ws"
}

// Restart implements Server.
func (b *Broker) Restart() error {
	b.process.stop()
	return b.start()
}

// Stop stops the broker and waits for its processes to exit.
func (b *Broker) Stop() error {
	b.process.stop()
	b.erlangPortMapper.stop()
	return b.logFile.Close()
}

// Environ returns the environment of a RabbitMQ broker, and the directory of its commands, such as rabbitmqctl.
func (b *Broker) Environ() (environ []string, commandDir string) {
	server := b.newCommand()
	return server.Environ(), filepath.Dir(server.Path)
}

// Crash ends the broker's process with SIGKILL. Restart starts it again.
func (b *Broker) Crash() { b.process.kill() }

// Shutdown is like Crash, but sends SIGTERM. It returns an error if the broker had to be killed.
func (b *Broker) Shutdown() error {
	b.process.stop()
	if status, _ := b.process.cmd.ProcessState.Sys().(syscall.WaitStatus); status.Signal() == syscall.SIGKILL {
		return errors.New("the broker did not stop in time")
	}
	return nil
}

// PID returns the ID of the Java or Erlang process. It does not work for the nodes of a cluster.
func (b *Broker) PID() (int, error) {
	if b.erlangPortMapper == nil {
		return b.process.cmd.Process.Pid, nil
	}
	text, err := os.ReadFile(filepath.Join(b.process.cmd.Dir, "pid")) // b.process is only the start script.
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}

// Kill is like Stop, but does not let the broker shut down in an orderly way.
func (b *Broker) Kill() error {
	b.process.kill()
	return b.Stop()
}

// process is a running child process.
type process struct {
	cmd    *exec.Cmd
	exited chan struct{}
}

func startProcess(cmd *exec.Cmd) (*process, error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Keep Ctrl-C from reaching the child, which the test stops itself.
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &process{cmd, make(chan struct{})}
	go func() {
		defer close(p.exited)
		_ = cmd.Wait() // The exit status is ignored: if the broker exits early, the tests fail on missing responses.
	}()
	return p, nil
}

func (p *process) stop() {
	if p == nil {
		return
	}
	_ = p.cmd.Process.Signal(syscall.SIGTERM) // The process may have exited already.
	select {
	case <-p.exited:
	case <-time.After(time.Minute):
		p.kill()
	}
}

// kill ends the process and its children, and waits for the process to exit.
func (p *process) kill() {
	_ = syscall.Kill(-p.cmd.Process.Pid, syscall.SIGKILL) // The process may have exited already.
	<-p.exited
}

// FreeAddress returns a loopback address that is not in use. The port is below the range that the kernel assigns to
// outgoing connections. No such connection can therefore take the port before the broker starts or while it restarts.
func FreeAddress() string {
	for range 100 {
		address := fmt.Sprintf("127.0.0.1:%d", 20_000+rand.IntN(10_000)) //nolint:gosec // A port is no secret.
		if l, err := net.Listen("tcp", address); err == nil {
			_ = l.Close()
			return address
		}
	}
	panic("judges: no port is free on loopback")
}

func portOf(address string) string {
	_, p, _ := net.SplitHostPort(address)
	return p
}
