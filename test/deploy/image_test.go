package deploy_test

import (
	"encoding/json"
	"errors"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// TestImageServes checks that a server started with the command and configuration of the image delivers a message. The
// server runs as a local process on loopback ports.
func TestImageServes(t *testing.T) {
	t.Parallel()
	var configFile string
	command, exposedPorts := dockerfileCommand(t), dockerfileArguments(t, "EXPOSE")
	for _, words := range dockerfileInstructions(t) {
		switch {
		case words[0] == "COPY" && words[len(words)-1] == "/etc/natstomp/natstomp.yaml":
			configFile = strings.TrimPrefix(words[len(words)-2], "/src/")
		case words[0] == "ENV":
			t.Errorf("%v: an environment variable would override a mounted configuration file", words)
		}
	}
	if len(command) == 0 || command[0] != "serve" {
		t.Fatalf("got the command %q", command)
	}
	var s serverConfig
	parseYAML(t, configFile, &s)
	for name, l := range s.Listeners {
		host, port, _ := strings.Cut(l.Address, ":")
		if host != "0.0.0.0" {
			t.Errorf("%s listens on %s, where docker run -p does not reach it", name, l.Address)
		}
		if !slices.Contains(exposedPorts, port) {
			t.Errorf("the image exposes the ports %q, but %s listens on %s", exposedPorts, name, l.Address)
		}
	}
	path, err := filepath.Abs(filepath.Join(repoRoot, configFile))
	if err != nil {
		t.Fatal(err)
	}
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	checkConfigCmd := exec.CommandContext(t.Context(), binary, "check-config", path)
	checkConfigCmd.Dir, checkConfigCmd.Env = t.TempDir(), []string{"PATH=" + os.Getenv("PATH")}
	if out, err := checkConfigCmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}

	srv := testserver.Start(t, append(command[1:], "--config", path)...)
	firstLine, _, _ := strings.Cut(srv.Log(), "\n")
	if want := "WARNING: natstomp accepts clients without authentication (allow_insecure is true and auth.mode is none)"; firstLine != want {
		t.Errorf("the first line is %q, want %q", firstLine, want)
	}
	c := rig.Connect(t, srv.TCPAddr)
	c.Subscribe("1", "/queue/orders")
	c.Publish("/queue/orders", "one coffee")
	c.ExpectMessage("one coffee")
	if names := slices.Sorted(maps.Keys(s.Listeners)); !slices.Equal(names, []string{"admin", "tcp", "ws"}) {
		t.Errorf("got the listeners %q", names)
	}
}

// TestImageHealthCheck checks that the image's HEALTHCHECK command succeeds only while the server is ready. Docker
// expects the exit code 1 from a failed check.
func TestImageHealthCheck(t *testing.T) {
	t.Parallel()
	var command []string
	for _, words := range dockerfileInstructions(t) {
		if i := slices.Index(words, "CMD"); words[0] == "HEALTHCHECK" {
			if err := json.Unmarshal([]byte(strings.Join(words[i+1:], " ")), &command); err != nil {
				t.Fatal(err)
			}
		}
	}
	if len(command) < 2 || command[0] != "/natstomp" {
		t.Fatalf("got the health check %q", command)
	}
	srv := testserver.Start(t)
	configFile, err := filepath.Abs(filepath.Join(repoRoot, "deploy", "image.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	// Use the image's configuration and its wildcard address, but the port of the test server.
	_, port, _ := strings.Cut(srv.AdminAddr, ":")
	configFlags := []string{"--config", configFile, "--listeners-admin-address", "0.0.0.0:" + port}
	checkHealth := func(wantExitCode int, wantOutput string) {
		t.Helper()
		out, err := srv.Command(slices.Concat(command[1:], configFlags)...)
		exitCode := 0
		if exitErr, ok := errors.AsType[*exec.ExitError](err); ok {
			exitCode = exitErr.ExitCode()
		}
		if exitCode != wantExitCode || !strings.Contains(out, wantOutput) {
			t.Errorf("got %v and %q, want exit code %d and %q", err, out, wantExitCode, wantOutput)
		}
	}
	checkHealth(0, "The node is ready.")
	if out, err := srv.Command(append([]string{"drain"}, configFlags...)...); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	checkHealth(1, "natstomp: not ready: node was drained")
	if err := srv.Stop(); err != nil {
		t.Fatal(err)
	}
	checkHealth(1, "refused")
}
