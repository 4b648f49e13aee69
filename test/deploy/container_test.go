package deploy_test

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// A container is a Compose service or a Kubernetes pod, which the test runs as a plain process.
type container struct {
	hostNames []string // The names by which other containers reach it. The first one identifies it.
	image     string   // The name of the image, without a tag.
	args      []string // The arguments for the image's entry point. If nil, the image's default arguments apply.
	env       map[string]string
	files     map[string]string // The contents of the mounted files, by their path in the container.
	volumes   []string          // The paths in the container at which volumes are mounted.

	root   string // The directory that stands in for the container's file system.
	cmd    *exec.Cmd
	exited chan struct{}
}

func (c *container) name() string { return c.hostNames[0] }

// log returns all output of the container, across restarts.
func (c *container) log(t *testing.T) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(c.root, "log"))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// stop sends SIGTERM, and fails the test unless the process exits with status 0.
func (c *container) stop(t *testing.T) {
	t.Helper()
	if err := c.cmd.Process.Signal(syscall.SIGTERM); err != nil {
		t.Fatalf("%s: %v", c.name(), err)
	}
	select {
	case <-c.exited:
	case <-time.After(poll.Timeout):
		t.Fatalf("%s did not stop", c.name())
	}
	if !c.cmd.ProcessState.Success() {
		t.Fatalf("%s: %v", c.name(), c.cmd.ProcessState)
	}
}

func (c *container) kill() {
	_ = c.cmd.Process.Kill() // The process may have exited already.
	<-c.exited
}

// A network runs containers as processes. It gives each port of each container a free loopback port, and replaces the
// addresses and paths in the containers' arguments, variables and files. It changes nothing else.
type network struct {
	t          *testing.T
	containers []*container
	addresses  map[string]string // The loopback address for each container name and port, such as "nats-1:4222".
}

// startNetwork starts the containers, and kills them when the test ends.
func startNetwork(t *testing.T, containers []*container) *network {
	t.Helper()
	n := &network{t: t, containers: containers, addresses: map[string]string{}}
	for _, c := range containers {
		c.root = natstest.StoreDir(t)
		n.start(c)
		t.Cleanup(func() {
			c.kill()
			log := c.log(t)
			if strings.Contains(log, "DATA RACE") || strings.Contains(log, "\npanic: ") {
				t.Errorf("%s reported a data race or a panic", c.name())
			}
			if t.Failed() {
				t.Logf("log of %s:\n%s", c.name(), log)
			}
		})
	}
	return n
}

// find returns the container that has the host name, or nil.
func (n *network) find(host string) *container {
	for _, c := range n.containers {
		if slices.Contains(c.hostNames, host) {
			return c
		}
	}
	return nil
}

// withImage returns the containers that run the image.
func (n *network) withImage(image string) []*container {
	return slices.DeleteFunc(slices.Clone(n.containers), func(c *container) bool { return c.image != image })
}

// address returns the loopback address that stands in for a port of a container.
func (n *network) address(c *container, port string) string {
	key := c.name() + ":" + port
	if n.addresses[key] == "" {
		n.addresses[key] = testnet.FreeAddresses(n.t, 1)[0]
	}
	return n.addresses[key]
}

// addressPattern matches host:port, and the health check port that can follow it in an HAProxy configuration.
var addressPattern = regexp.MustCompile(`([a-z0-9][a-z0-9.-]*):([0-9]+)(?: check port ([0-9]+))?`)

// translate replaces the addresses and mount points in a text that the container c reads.
func (n *network) translate(c *container, text string) string {
	text = addressPattern.ReplaceAllStringFunc(text, func(match string) string {
		m := addressPattern.FindStringSubmatch(match)
		target := n.find(m[1])
		if m[1] == "0.0.0.0" {
			target = c
		}
		switch {
		case target == nil:
			return match
		case m[3] != "":
			return n.address(target, m[2]) + " check port " + strings.TrimPrefix(n.address(target, m[3]), "127.0.0.1:")
		}
		return n.address(target, m[2])
	})
	var pathPairs []string
	for path := range c.files {
		pathPairs = append(pathPairs, path, c.root+path)
	}
	for _, path := range c.volumes {
		pathPairs = append(pathPairs, path, c.root+path)
	}
	return strings.NewReplacer(pathPairs...).Replace(text)
}

// start starts or restarts a container. Its volumes keep their contents.
func (n *network) start(c *container) {
	t := n.t
	t.Helper()
	for _, path := range c.volumes {
		if err := os.MkdirAll(c.root+path, 0o700); err != nil {
			t.Fatal(err)
		}
	}
	for path, text := range c.files {
		if err := os.MkdirAll(filepath.Dir(c.root+path), 0o700); err != nil {
			t.Fatal(err)
		}
		rig.ReplaceFile(t, c.root+path, n.translate(c, text))
	}
	cmd := imageCommand(t, c)
	for i, arg := range cmd.Args[1:] {
		cmd.Args[i+1] = n.translate(c, arg)
	}
	cmd.Env = append(cmd.Env, "HOME="+c.root, "GORACE="+os.Getenv("GORACE"))
	for name, value := range c.env {
		cmd.Env = append(cmd.Env, name+"="+n.translate(c, value))
	}
	log, err := os.OpenFile(filepath.Join(c.root, "log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	exited := make(chan struct{})
	c.cmd, c.exited = cmd, exited
	go func() {
		defer close(exited)
		_ = cmd.Wait() // stop checks the exit status.
	}()
}

// imageCommand returns the command that the container's image would run.
func imageCommand(t *testing.T, c *container) *exec.Cmd {
	t.Helper()
	var program string
	var args, env []string
	var err error
	dir := c.root
	switch c.image {
	case "natstomp":
		program, err = testserver.Binary()
		args = dockerfileCommand(t)
		env = []string{"NATSTOMP_CONFIG=" + c.root + "/etc/natstomp/natstomp.yaml"}
		// The messages are stored in the working directory.
		if workDir := dockerfileArguments(t, "WORKDIR")[0]; slices.Contains(c.volumes, workDir) {
			dir += workDir
		}
	case "nats":
		program, err = testserver.Build("nats-server", "github.com/nats-io/nats-server/v2")
	case "haproxy":
		program, args = tier.RequireProgram(t, "haproxy"), []string{"-db", "-f", "/usr/local/etc/haproxy/haproxy.cfg"}
	case "prom/prometheus":
		program, args = tier.RequireProgram(t, "prometheus"), []string{
			"--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus",
			"--web.listen-address=0.0.0.0:9090",
		}
	default:
		t.Fatalf("%s: unknown image %q", c.name(), c.image)
	}
	if err != nil {
		t.Fatal(err)
	}
	if c.args != nil {
		args = c.args
	}
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Env = dir, env
	return cmd
}

// waitForAddresses waits until a process listens on every address that has been mentioned. It therefore fails the test
// if one file names a port that another file does not open.
func (n *network) waitForAddresses() {
	n.t.Helper()
	for name, address := range n.addresses {
		err := poll.Wait(func() error {
			conn, err := net.Dial("tcp", address)
			if err != nil {
				return err
			}
			return conn.Close()
		})
		if err != nil {
			n.t.Fatalf("nothing listens on %s: %v", name, err)
		}
	}
}
