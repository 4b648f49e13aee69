package deploy_test

import (
	"maps"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
)

const (
	clusterCompose  = "docker-compose.yml"
	externalCompose = "deploy/external-nats/docker-compose.yml"
)

// composeFile has the fields that the Compose files use.
type composeFile struct {
	Name              string                    `yaml:"name"`
	SharedEnvironment map[string]string         `yaml:"x-environment"`
	SharedToken       string                    `yaml:"x-token"`
	SharedNode        composeService            `yaml:"x-node"`
	Services          map[string]composeService `yaml:"services"`
	Volumes           map[string]any            `yaml:"volumes"`

	dir string // The directory of the file, relative to the repository.
}

type composeService struct {
	Image           string            `yaml:"image"`
	Build           string            `yaml:"build"`
	Entrypoint      []string          `yaml:"entrypoint"`
	Command         []string          `yaml:"command"`
	Environment     map[string]string `yaml:"environment"`
	Volumes         []string          `yaml:"volumes"`
	Ports           []string          `yaml:"ports"`
	DependsOn       []string          `yaml:"depends_on"`
	ReadOnly        bool              `yaml:"read_only"`
	CapDrop         []string          `yaml:"cap_drop"`
	SecurityOpt     []string          `yaml:"security_opt"`
	StopGracePeriod string            `yaml:"stop_grace_period"`
	StopSignal      string            `yaml:"stop_signal"`
	Restart         string            `yaml:"restart"`
}

func loadCompose(t *testing.T, file string) composeFile {
	t.Helper()
	c := composeFile{dir: path.Dir(file)}
	parseYAML(t, file, &c)
	return c
}

// portMappingPattern matches a port that is published on loopback, and captures the host port and the container port.
var portMappingPattern = regexp.MustCompile(`^127\.0\.0\.1:([0-9]+):([0-9]+)$`)

func TestComposeFiles(t *testing.T) {
	t.Parallel()
	for _, file := range []string{clusterCompose, externalCompose} {
		t.Run(file, func(t *testing.T) {
			f := loadCompose(t, file)
			checkServices(t, f)
			checkMounts(t, f)
			checkPorts(t, f, readFile(t, file))
		})
	}
}

// checkServices checks the dependencies of the services, and the restrictions of the natstomp containers.
func checkServices(t *testing.T, f composeFile) {
	t.Helper()
	for name, s := range f.Services {
		for _, dependency := range s.DependsOn {
			if _, ok := f.Services[dependency]; !ok {
				t.Errorf("%s depends on %s, which does not exist", name, dependency)
			}
		}
		if s.Build != "" && (!s.ReadOnly || !slices.Contains(s.CapDrop, "ALL") || s.StopGracePeriod != "15s") {
			t.Errorf("%s: got %+v", name, s)
		}
	}
}

// checkMounts checks that every mounted file exists and is read-only, and that every volume is declared and used by
// exactly one service.
func checkMounts(t *testing.T, f composeFile) {
	t.Helper()
	var usedVolumes []string
	for name, s := range f.Services {
		for _, v := range s.Volumes {
			source, _, _ := strings.Cut(v, ":")
			if !strings.HasPrefix(source, "./") {
				usedVolumes = append(usedVolumes, source)
				continue
			}
			if info, err := os.Stat(filepath.Join(repoRoot, f.dir, source)); err != nil || !info.Mode().IsRegular() {
				t.Errorf("%s: %s is not a regular file: %v", name, source, err)
			}
			if !strings.HasSuffix(v, ":ro") {
				t.Errorf("%s: %s can be written", name, source)
			}
		}
	}
	slices.Sort(usedVolumes)
	if declared := slices.Sorted(maps.Keys(f.Volumes)); !slices.Equal(usedVolumes, declared) {
		t.Errorf("the services use the volumes %q, but the file declares %q", usedVolumes, declared)
	}
}

// checkPorts checks that the published ports are listed in the header comment of the file's text. They must be bound to
// the loopback address, because the examples have no authentication.
func checkPorts(t *testing.T, f composeFile, text string) {
	t.Helper()
	headerComment, _, _ := strings.Cut(text, "\nname:")
	serviceByHostPort := map[string]string{}
	for name, s := range f.Services {
		for _, p := range s.Ports {
			m := portMappingPattern.FindStringSubmatch(p)
			if m == nil {
				t.Errorf("%s publishes %q, not on 127.0.0.1", name, p)
				continue
			}
			if otherService, ok := serviceByHostPort[m[1]]; ok {
				t.Errorf("%s and %s publish port %s", name, otherService, m[1])
			}
			serviceByHostPort[m[1]] = name
			if !regexp.MustCompile(`\b` + m[1] + `\b`).MatchString(headerComment) {
				t.Errorf("the header comment does not mention port %s of %s", m[1], name)
			}
		}
	}
}

// TestExternalNATSServers checks that the NATS servers of the example have the tested version, store their data in a
// volume, require the nodes' token and accept the largest message.
func TestExternalNATSServers(t *testing.T) {
	t.Parallel()
	options, err := server.ProcessConfigFile(filepath.Join(repoRoot, "deploy/external-nats/nats.conf"))
	if err != nil {
		t.Fatal(err)
	}
	if !options.JetStream || options.MaxPayload < 5<<20 {
		t.Errorf("JetStream %v, max_payload %d: a body of limits.body with headers does not fit", options.JetStream, options.MaxPayload)
	}
	f := loadCompose(t, externalCompose)
	image := "nats:" + goModValue(t, "github.com/nats-io/nats-server/v2 v") + "-alpine"
	for _, name := range []string{"nats-1", "nats-2", "nats-3"} {
		if s := f.Services[name]; s.Image != image || !slices.Contains(s.Volumes, name+":"+options.StoreDir) {
			t.Errorf("%s: got %+v, want the image %s and a volume at %s", name, s, image, options.StoreDir)
		}
		if command := strings.Join(f.Services[name].Command, " "); !strings.HasSuffix(command, " --auth "+f.SharedToken) {
			t.Errorf("%s requires no token: %s", name, command)
		}
	}
	for _, name := range []string{"natstomp-1", "natstomp-2"} {
		if token := f.Services[name].Environment["NATSTOMP_NATS_TOKEN"]; token == "" || token != f.SharedToken {
			t.Errorf("%s has the token %q, want %q", name, token, f.SharedToken)
		}
	}
}
