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

// TestImageServes does what a container of the image does, with its configuration and its command, but on ports of this machine.
func TestImageServes(t *testing.T) {
	var file string
	var command, exposed []string
	for _, i := range instructions(t) {
		switch {
		case i[0] == "COPY" && i[len(i)-1] == "/etc/natstomp/natstomp.yaml":
			file = strings.TrimPrefix(i[len(i)-2], "/src/")
		case i[0] == "CMD":
			if err := json.Unmarshal([]byte(strings.Join(i[1:], " ")), &command); err != nil {
				t.Fatal(err)
			}
		case i[0] == "EXPOSE":
			exposed = i[1:]
		case i[0] == "ENV":
			t.Errorf("%v: a variable would win over the file that somebody mounts", i)
		}
	}
	if len(command) == 0 || command[0] != "serve" {
		t.Fatalf("got the command %q", command)
	}
	var s settings
	parse(t, file, &s)
	var open []string
	for name, l := range s.Listeners {
		host, port, _ := strings.Cut(l.Address, ":")
		if host != "0.0.0.0" {
			t.Errorf("%s listens on %s, where docker run -p does not reach it", name, l.Address)
		}
		open = append(open, port)
	}
	if slices.Sort(open); !slices.Equal(open, slices.Sorted(slices.Values(exposed))) {
		t.Errorf("exposed are %q, listened on %q", exposed, open)
	}
	path, err := filepath.Abs(filepath.Join(root, file))
	if err != nil {
		t.Fatal(err)
	}
	program, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	check := exec.CommandContext(t.Context(), program, "check-config", path)
	check.Dir, check.Env = t.TempDir(), []string{"PATH=" + os.Getenv("PATH")}
	if out, err := check.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}

	srv := testserver.Start(t, append(command[1:], "--config", path)...)
	first, _, _ := strings.Cut(srv.Log(), "\n")
	if want := "natstomp lets in everybody who reaches it: allow_insecure is on and auth.mode is none"; first != want {
		t.Errorf("the first line is %q, want %q", first, want)
	}
	c := rig.Connect(t, srv.TCPAddr)
	c.Subscribe("1", "/queue/orders")
	c.Publish("/queue/orders", "one coffee")
	c.ExpectMessage("one coffee")
	if names := slices.Sorted(maps.Keys(s.Listeners)); !slices.Equal(names, []string{"admin", "tcp", "ws"}) {
		t.Errorf("got the listeners %q", names)
	}
}
