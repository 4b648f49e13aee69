package deploy_test

import (
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/testserver"
)

// TestImageServes checks that a server started with the command and configuration of the image delivers a message. The
// server runs as a local process on loopback ports.
func TestImageServes(t *testing.T) {
	t.Parallel()
	var file string
	var command, exposed []string
	for _, words := range dockerfileInstructions(t) {
		switch {
		case words[0] == "COPY" && words[len(words)-1] == "/etc/natstomp/natstomp.yaml":
			file = strings.TrimPrefix(words[len(words)-2], "/src/")
		case words[0] == "CMD":
			if err := json.Unmarshal([]byte(strings.Join(words[1:], " ")), &command); err != nil {
				t.Fatal(err)
			}
		case words[0] == "EXPOSE":
			exposed = words[1:]
		case words[0] == "ENV":
			t.Errorf("%v: an environment variable would override a mounted configuration file", words)
		}
	}
	if len(command) == 0 || command[0] != "serve" {
		t.Fatalf("got the command %q", command)
	}
	var s serverConfig
	parseYAML(t, file, &s)
	var listenPorts []string
	for name, l := range s.Listeners {
		host, port, _ := strings.Cut(l.Address, ":")
		if host != "0.0.0.0" {
			t.Errorf("%s listens on %s, where docker run -p does not reach it", name, l.Address)
		}
		listenPorts = append(listenPorts, port)
	}
	if slices.Sort(listenPorts); !slices.Equal(listenPorts, slices.Sorted(slices.Values(exposed))) {
		t.Errorf("the image exposes the ports %q, but the server listens on %q", exposed, listenPorts)
	}
	path, err := filepath.Abs(filepath.Join(repoRoot, file))
	if err != nil {
		t.Fatal(err)
	}
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	check := exec.CommandContext(t.Context(), binary, "check-config", path)
	check.Dir, check.Env = t.TempDir(), []string{"PATH=" + os.Getenv("PATH")}
	if out, err := check.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}

	srv := testserver.Start(t, append(command[1:], "--config", path)...)
	firstLine, _, _ := strings.Cut(srv.Log(), "\n")
	if want := "natstomp lets in everybody who reaches it: allow_insecure is on and auth.mode is none"; firstLine != want {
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
