package deploy_test

import (
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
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
	Log map[string]string `yaml:"log"`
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

func TestDockerfile(t *testing.T) {
	t.Parallel()
	var clusterConfig serverConfig
	parseYAML(t, "deploy/natstomp.yaml", &clusterConfig)
	portByListener := clusterConfig.listenerPorts(t)
	var baseImages, user, exposedPorts, workDir, volumes []string
	for _, words := range dockerfileInstructions(t) {
		switch words[0] {
		case "FROM":
			baseImages, user = append(baseImages, words[1]), nil
		case "USER":
			user = words[1:]
		case "ENV":
			t.Errorf("%v: an environment variable would override a mounted configuration file", words)
		case "EXPOSE":
			exposedPorts = words[1:]
		case "WORKDIR":
			workDir = words[1:]
		case "VOLUME":
			volumes = words[1:]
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
	if want := []string{"golang:" + goModValue(t, "\ntoolchain go"), "scratch"}; !slices.Equal(baseImages, want) {
		t.Errorf("stages: got %q, want %q", baseImages, want)
	}
	if !slices.Equal(volumes, workDir) {
		t.Errorf("volumes: got %q, want %q, which holds the data directory", volumes, workDir)
	}
	if len(user) != 1 || !regexp.MustCompile(`^[1-9][0-9]*:[1-9][0-9]*$`).MatchString(user[0]) {
		t.Errorf("user: got %q, want a numeric user and group other than root", user)
	}
	if want := []string{portByListener["tcp"], portByListener["ws"], portByListener["nats"], portByListener["admin"], portByListener["cluster"]}; !slices.Equal(exposedPorts, want) {
		t.Errorf("exposed: got %q, want %q", exposedPorts, want)
	}
}

// TestContainerConfigs checks that natstomp accepts the configuration files that the containers use.
func TestContainerConfigs(t *testing.T) {
	t.Parallel()
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	for file, env := range map[string][]string{
		"deploy/image.yaml":                  {},
		"deploy/external-nats/natstomp.yaml": {},
		externalManifests + "/natstomp.yaml": {},
		"deploy/natstomp.yaml": {
			"NATSTOMP_CLUSTER_NAME=natstomp-1", "NATSTOMP_CLUSTER_ADVERTISE=natstomp-1:6222",
			"NATSTOMP_CLUSTER_TOKEN=insecure-example-token",
		},
	} {
		cmd := exec.CommandContext(t.Context(), binary, "check-config", file)
		cmd.Dir, cmd.Env = repoRoot, env
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", file, err, out)
		}
	}
}
