package deploy_test

import (
	"debug/elf"
	"encoding/json"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

func TestMain(m *testing.M) { rig.Main(m, nil) }

const repoRoot = "../.."

// readFile returns the contents of a file of the repository.
func readFile(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repoRoot, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// parseYAML decodes a YAML file of the repository into v. The test fails if the file has a key for which v has no
// field.
func parseYAML(t *testing.T, name string, v any) {
	t.Helper()
	dec := yaml.NewDecoder(strings.NewReader(readFile(t, name)))
	dec.KnownFields(true)
	if err := dec.Decode(v); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
}

// serverConfig has the natstomp settings that the shipped configuration files use.
type serverConfig struct {
	AllowInsecure bool `yaml:"allow_insecure"`
	Listeners     map[string]struct {
		Address string `yaml:"address"`
	} `yaml:"listeners"`
	NATS    map[string]any `yaml:"nats"`
	Cluster struct {
		Listen string   `yaml:"listen"`
		Routes []string `yaml:"routes"`
	} `yaml:"cluster"`
	Log         map[string]string `yaml:"log"`
	MemoryLimit string            `yaml:"memory_limit"`
}

// listenerPorts returns the port of each listener, by listener name. The port between the nodes is named "cluster".
func (s serverConfig) listenerPorts(t *testing.T) map[string]string {
	t.Helper()
	ports := map[string]string{}
	for name, l := range s.Listeners {
		_, port, err := net.SplitHostPort(l.Address)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		ports[name] = port
	}
	if _, port, ok := strings.Cut(s.Cluster.Listen, ":"); ok {
		ports["cluster"] = port
	}
	return ports
}

// goModValue returns the text that follows prefix in go.mod, up to the end of the line.
func goModValue(t *testing.T, prefix string) string {
	t.Helper()
	_, textAfterPrefix, ok := strings.Cut(readFile(t, "go.mod"), prefix)
	if !ok {
		t.Fatalf("go.mod has no %q", prefix)
	}
	line, _, _ := strings.Cut(textAfterPrefix, "\n")
	return strings.TrimSpace(line)
}

// dockerfileInstructions returns the words of each line of the Dockerfile, without comments and empty lines.
func dockerfileInstructions(t *testing.T) [][]string {
	t.Helper()
	var instructions [][]string
	for line := range strings.Lines(readFile(t, "Dockerfile")) {
		if fields := strings.Fields(line); len(fields) > 0 && !strings.HasPrefix(line, "#") {
			instructions = append(instructions, fields)
		}
	}
	return instructions
}

// dockerfileArguments returns the arguments of the last instruction with the given name.
func dockerfileArguments(t *testing.T, name string) []string {
	t.Helper()
	for _, words := range slices.Backward(dockerfileInstructions(t)) {
		if words[0] == name {
			return words[1:]
		}
	}
	t.Fatalf("the Dockerfile has no %s", name)
	return nil
}

// dockerfileCommand returns the arguments that the image passes to natstomp by default.
func dockerfileCommand(t *testing.T) []string {
	t.Helper()
	var command []string
	if err := json.Unmarshal([]byte(strings.Join(dockerfileArguments(t, "CMD"), " ")), &command); err != nil {
		t.Fatal(err)
	}
	return command
}

func TestDockerfile(t *testing.T) {
	t.Parallel()
	var clusterConfig serverConfig
	parseYAML(t, "deploy/natstomp.yaml", &clusterConfig)
	portByListener := clusterConfig.listenerPorts(t)
	var baseImages, user, exposedPorts []string
	for _, words := range dockerfileInstructions(t) {
		switch words[0] {
		case "FROM":
			baseImages, user = append(baseImages, words[1]), nil
		case "USER":
			user = words[1:]
		case "EXPOSE":
			exposedPorts = words[1:]
		case "COPY":
			if strings.HasPrefix(words[1], "--from=") {
				continue
			}
			for _, source := range words[1 : len(words)-1] {
				if _, err := os.Stat(filepath.Join(repoRoot, source)); err != nil {
					t.Errorf("COPY: %v", err)
				}
			}
		}
	}
	if want := []string{"golang:" + goModValue(t, "\ngo "), "scratch"}; !slices.Equal(baseImages, want) {
		t.Errorf("stages: got %q, want %q", baseImages, want)
	}
	if len(user) != 1 || !regexp.MustCompile(`^[1-9][0-9]*:[1-9][0-9]*$`).MatchString(user[0]) {
		t.Errorf("user: got %q, want a numeric user and group other than root", user)
	}
	if want := []string{portByListener["tcp"], portByListener["ws"], portByListener["admin"], portByListener["cluster"]}; !slices.Equal(exposedPorts, want) {
		t.Errorf("exposed: got %q, want %q", exposedPorts, want)
	}
}

// TestImageBinaryIsStatic builds the binary with the Dockerfile's command and checks that it is statically linked,
// because the scratch image has no shared libraries. It also checks the size of the binary.
func TestImageBinaryIsStatic(t *testing.T) {
	// This test is slow, because the Dockerfile's build flags make Go recompile all dependencies.
	tier.Long(t)
	t.Parallel()
	var buildCommand string
	for _, words := range dockerfileInstructions(t) {
		if line := strings.Join(words[1:], " "); words[0] == "RUN" && strings.Contains(line, "go build") {
			buildCommand = line
		}
	}
	binary := filepath.Join(t.TempDir(), "natstomp")
	if !strings.Contains(buildCommand, " -o /out/natstomp ") {
		t.Fatalf("got %q", buildCommand)
	}
	cmd := exec.CommandContext(t.Context(), "sh", "-c", strings.Replace(buildCommand, "/out/natstomp", binary, 1))
	cmd.Dir = repoRoot
	cmd.Env = append(os.Environ(), "VERSION=1.2.3", "GOFLAGS=-buildvcs=false", "GOOS=linux")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", buildCommand, err, out)
	}
	f, err := elf.Open(binary)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for _, p := range f.Progs {
		if p.Type == elf.PT_INTERP || p.Type == elf.PT_DYNAMIC {
			t.Errorf("the binary has a segment %v: it is not static", p.Type)
		}
	}
	info, err := os.Stat(binary)
	if err != nil || info.Size() > 45<<20 {
		t.Errorf("the binary has %d bytes, want at most 45 MiB", info.Size())
	}
	t.Logf("%d bytes", info.Size())
}
