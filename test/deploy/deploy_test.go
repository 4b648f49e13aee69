package deploy_test

import (
	"bytes"
	"debug/elf"
	"fmt"
	"net"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"go.yaml.in/yaml/v3"

	"github.com/natstomp/natstomp/test/rig"
	"github.com/natstomp/natstomp/test/testserver"
	"github.com/natstomp/natstomp/test/tier"
)

func TestMain(m *testing.M) { rig.Main(m, nil) }

const repoRoot = "../.."

// composeFile has the fields that docker-compose.yml uses.
type composeFile struct {
	Name     string                    `yaml:"name"`
	Services map[string]composeService `yaml:"services"`
	Volumes  map[string]any            `yaml:"volumes"`
}

type composeService struct {
	Image           string   `yaml:"image"`
	Build           string   `yaml:"build"`
	Command         []string `yaml:"command"`
	Volumes         []string `yaml:"volumes"`
	Ports           []string `yaml:"ports"`
	DependsOn       []string `yaml:"depends_on"`
	ReadOnly        bool     `yaml:"read_only"`
	CapDrop         []string `yaml:"cap_drop"`
	SecurityOpt     []string `yaml:"security_opt"`
	StopGracePeriod string   `yaml:"stop_grace_period"`
	Restart         string   `yaml:"restart"`
}

// parseYAML decodes a YAML file of the repository into v. The test fails if the file has a key for which v has no
// field.
func parseYAML(t *testing.T, name string, v any) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repoRoot, name))
	if err != nil {
		t.Fatal(err)
	}
	dec := yaml.NewDecoder(bytes.NewReader(text))
	dec.KnownFields(true)
	if err := dec.Decode(v); err != nil {
		t.Fatalf("%s: %v", name, err)
	}
}

func loadCompose(t *testing.T) composeFile {
	t.Helper()
	var c composeFile
	parseYAML(t, "docker-compose.yml", &c)
	return c
}

// serverConfig has the natstomp settings that the shipped configuration files use.
type serverConfig struct {
	AllowInsecure bool `yaml:"allow_insecure"`
	Listeners     map[string]struct {
		Address string `yaml:"address"`
	} `yaml:"listeners"`
	NATS struct {
		URL      string `yaml:"url"`
		Replicas string `yaml:"replicas"`
	} `yaml:"nats"`
	Log         map[string]string `yaml:"log"`
	MemoryLimit string            `yaml:"memory_limit"`
}

// listenerPorts returns the port of each listener, by listener name.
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
	return ports
}

func loadServerConfig(t *testing.T) serverConfig {
	t.Helper()
	var s serverConfig
	parseYAML(t, "deploy/natstomp.yaml", &s)
	return s
}

// serviceNames returns the sorted names of the services that start with prefix.
func (c composeFile) serviceNames(prefix string) []string {
	var names []string
	for name := range c.Services {
		if strings.HasPrefix(name, prefix) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func TestComposeServices(t *testing.T) {
	t.Parallel()
	c := loadCompose(t)
	if got := c.serviceNames("natstomp-"); len(got) != 2 {
		t.Errorf("natstomp: got %q, want two", got)
	}
	if got := c.serviceNames("nats-"); len(got) != 3 {
		t.Errorf("NATS: got %q, want three", got)
	}
	if len(c.Services) != 6 {
		t.Errorf("got %d services, want the natstomp and NATS nodes and Prometheus", len(c.Services))
	}
	for name, s := range c.Services {
		for _, dependency := range s.DependsOn {
			if _, ok := c.Services[dependency]; !ok {
				t.Errorf("%s depends on %s, which does not exist", name, dependency)
			}
		}
	}
	for _, name := range c.serviceNames("natstomp-") {
		s := c.Services[name]
		if s.Build != "." || !s.ReadOnly || !slices.Contains(s.CapDrop, "ALL") || s.StopGracePeriod != "15s" {
			t.Errorf("%s: got %+v", name, s)
		}
	}
}

// TestComposeMounts checks that every mounted file exists and is read-only, and that every volume is declared and used
// by exactly one service.
func TestComposeMounts(t *testing.T) {
	t.Parallel()
	c := loadCompose(t)
	usedVolumes := map[string]bool{}
	for name, s := range c.Services {
		for _, v := range s.Volumes {
			source, targetAndMode, _ := strings.Cut(v, ":")
			target, mode, _ := strings.Cut(targetAndMode, ":")
			if !strings.HasPrefix(target, "/") {
				t.Errorf("%s: %q has no target", name, v)
			}
			if !strings.HasPrefix(source, "./") {
				if _, ok := c.Volumes[source]; !ok {
					t.Errorf("%s: volume %s is not declared", name, source)
				}
				if usedVolumes[source] {
					t.Errorf("%s: volume %s is also used by another service", name, source)
				}
				usedVolumes[source] = true
				continue
			}
			if info, err := os.Stat(filepath.Join(repoRoot, source)); err != nil || !info.Mode().IsRegular() {
				t.Errorf("%s: %s is not a regular file: %v", name, source, err)
			}
			if mode != "ro" {
				t.Errorf("%s: %s can be written", name, source)
			}
		}
	}
	if len(usedVolumes) != len(c.Volumes) {
		t.Errorf("got the volumes %v, of which %v are used", c.Volumes, usedVolumes)
	}
}

// TestConfigurationIsAccepted checks that check-config accepts the configuration file of each natstomp service.
func TestConfigurationIsAccepted(t *testing.T) {
	t.Parallel()
	c := loadCompose(t)
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range c.serviceNames("natstomp-") {
		s := c.Services[name]
		i := slices.Index(s.Command, "--config")
		if len(s.Command) == 0 || s.Command[0] != "serve" || i < 0 {
			t.Fatalf("%s: command %q names no configuration", name, s.Command)
		}
		file := ""
		for _, v := range s.Volumes {
			if source, targetAndMode, _ := strings.Cut(v, ":"); strings.HasPrefix(targetAndMode, s.Command[i+1]+":") {
				file = source
			}
		}
		cmd := exec.CommandContext(t.Context(), binary, "check-config", filepath.Join(repoRoot, file))
		cmd.Env = []string{"PATH=" + os.Getenv("PATH")}
		out, err := cmd.CombinedOutput()
		if err != nil || !strings.Contains(string(out), "configuration is valid") {
			t.Errorf("%s: check-config %s: %v\n%s", name, file, err, out)
		}
	}
}

// portMappingPattern matches a published port and captures the host address, the host port and the container port.
var portMappingPattern = regexp.MustCompile(`^(127\.0\.0\.1):([0-9]+):([0-9]+)$`)

// TestComposePorts checks that the published ports match the listeners and are listed in the file's header comment.
// They must be bound to the loopback address, because the example has no authentication.
func TestComposePorts(t *testing.T) {
	t.Parallel()
	c, portByListener := loadCompose(t), loadServerConfig(t).listenerPorts(t)
	serviceByHostPort := map[string]string{}
	for name, s := range c.Services {
		var containerPorts []string
		for _, p := range s.Ports {
			m := portMappingPattern.FindStringSubmatch(p)
			if m == nil {
				t.Errorf("%s publishes %q, not on 127.0.0.1", name, p)
				continue
			}
			if otherService, ok := serviceByHostPort[m[2]]; ok {
				t.Errorf("%s and %s publish port %s", name, otherService, m[2])
			}
			serviceByHostPort[m[2]] = name
			containerPorts = append(containerPorts, m[3])
		}
		if strings.HasPrefix(name, "natstomp-") {
			want := []string{portByListener["tcp"], portByListener["ws"], portByListener["admin"]}
			if !slices.Equal(containerPorts, want) {
				t.Errorf("%s publishes the ports %q, want %q", name, containerPorts, want)
			}
		}
	}
	text, err := os.ReadFile(filepath.Join(repoRoot, "docker-compose.yml"))
	if err != nil {
		t.Fatal(err)
	}
	headerComment, _, _ := strings.Cut(string(text), "\nname:")
	for port, name := range serviceByHostPort {
		if !regexp.MustCompile(`\b` + port + `\b`).MatchString(headerComment) {
			t.Errorf("the header comment does not mention port %s of %s", port, name)
		}
	}
}

// TestNATSConfig checks that the NATS server can parse deploy/nats.conf, and that its host names, ports and store
// directory agree with the compose file and the natstomp configuration.
func TestNATSConfig(t *testing.T) {
	t.Parallel()
	c, s := loadCompose(t), loadServerConfig(t)
	options, err := server.ProcessConfigFile(filepath.Join(repoRoot, "deploy", "nats.conf"))
	if err != nil {
		t.Fatal(err)
	}
	var urls, routes []string
	for _, name := range c.serviceNames("nats-") {
		urls = append(urls, fmt.Sprintf("nats://%s:%d", name, options.Port))
		routes = append(routes, fmt.Sprintf("nats://%s:%d", name, options.Cluster.Port))
		if command := c.Services[name].Command; !slices.Contains(command, name) {
			t.Errorf("%s has another name: %q", name, command)
		}
		if !slices.ContainsFunc(c.Services[name].Volumes, func(v string) bool { return strings.HasSuffix(v, ":"+options.StoreDir) }) {
			t.Errorf("%s has no volume at %s", name, options.StoreDir)
		}
	}
	if s.NATS.URL != strings.Join(urls, ",") {
		t.Errorf("nats.url: got %s, want %s", s.NATS.URL, strings.Join(urls, ","))
	}
	if got := urlStrings(options.Routes); !slices.Equal(got, routes) {
		t.Errorf("routes: got %q, want %q", got, routes)
	}
	if s.NATS.Replicas != strconv.Itoa(len(urls)) {
		t.Errorf("nats.replicas: got %s", s.NATS.Replicas)
	}
	if !options.JetStream || options.MaxPayload < 5<<20 {
		t.Errorf("JetStream %v, max_payload %d: a body of limits.body with headers does not fit", options.JetStream, options.MaxPayload)
	}
	version := goModValue(t, "github.com/nats-io/nats-server/v2 v")
	for _, name := range c.serviceNames("nats-") {
		if got := c.Services[name].Image; got != "nats:"+version {
			t.Errorf("%s: got the image %s, want the version that is tested, %s", name, got, version)
		}
	}
}

func urlStrings(urls []*url.URL) []string {
	list := make([]string, len(urls))
	for i, u := range urls {
		list[i] = u.String()
	}
	return list
}

// goModValue returns the text that follows prefix in go.mod, up to the end of the line.
func goModValue(t *testing.T, prefix string) string {
	t.Helper()
	mod, err := os.ReadFile(filepath.Join(repoRoot, "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	_, textAfterPrefix, ok := strings.Cut(string(mod), prefix)
	if !ok {
		t.Fatalf("go.mod has no %q", prefix)
	}
	line, _, _ := strings.Cut(textAfterPrefix, "\n")
	return strings.TrimSpace(line)
}

func TestPrometheusConfig(t *testing.T) {
	t.Parallel()
	c, portByListener := loadCompose(t), loadServerConfig(t).listenerPorts(t)
	var p struct {
		Global struct {
			ScrapeInterval string `yaml:"scrape_interval"`
		} `yaml:"global"`
		RuleFiles     []string `yaml:"rule_files"`
		ScrapeConfigs []struct {
			JobName       string `yaml:"job_name"`
			StaticConfigs []struct {
				Targets []string `yaml:"targets"`
			} `yaml:"static_configs"`
		} `yaml:"scrape_configs"`
	}
	parseYAML(t, "deploy/prometheus.yml", &p)
	for _, file := range p.RuleFiles {
		if mount := "./deploy/" + file + ":/etc/prometheus/" + file + ":ro"; !slices.Contains(c.Services["prometheus"].Volumes, mount) {
			t.Errorf("Prometheus does not find %s", file)
		}
	}
	var want []string
	for _, name := range c.serviceNames("natstomp-") {
		want = append(want, name+":"+portByListener["admin"])
	}
	if len(p.ScrapeConfigs) != 1 || len(p.ScrapeConfigs[0].StaticConfigs) != 1 || !slices.Equal(p.ScrapeConfigs[0].StaticConfigs[0].Targets, want) {
		t.Errorf("got %+v, want the targets %q", p.ScrapeConfigs, want)
	}
}

// dockerfileInstructions returns the words of each line of the Dockerfile, without comments and empty lines.
func dockerfileInstructions(t *testing.T) [][]string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(repoRoot, "Dockerfile"))
	if err != nil {
		t.Fatal(err)
	}
	var instructions [][]string
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) > 0 && !strings.HasPrefix(line, "#") {
			instructions = append(instructions, fields)
		}
	}
	return instructions
}

func TestDockerfile(t *testing.T) {
	t.Parallel()
	portByListener := loadServerConfig(t).listenerPorts(t)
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
	if want := []string{portByListener["tcp"], portByListener["ws"], portByListener["admin"]}; !slices.Equal(exposedPorts, want) {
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
