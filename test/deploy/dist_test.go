package deploy_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestDist runs "make dist" for this machine's platform. It checks the checksums and the contents of the archive and
// the Debian package, and that the packaged binary delivers a message with the packaged configuration. If helm is
// installed, it also checks the chart. The installation guide must name the files of the changelog's newest version.
func TestDist(t *testing.T) {
	// This test is slow, because it compiles nfpm and recompiles all dependencies with the release flags.
	tier.Long(t)
	if _, err := exec.LookPath("dpkg-deb"); err != nil || runtime.GOOS != "linux" {
		tier.SkipMissing(t, "dpkg-deb on Linux")
	}
	version := regexp.MustCompile(`(?m)^## (\d\S+)`).FindStringSubmatch(readFile(t, "CHANGELOG.md"))[1]
	dir := t.TempDir()
	run := func(workDir string, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Dir = workDir
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%s: %v\n%s", cmd, err, out)
		}
		return string(out)
	}
	run(repoRoot, "make", "dist", "VERSION=v1.2.3-rc.1", "PLATFORMS=linux/"+runtime.GOARCH, "DIST="+dir, "IMAGE=example.com/natstomp")

	archiveDir, deb := "natstomp_1.2.3-rc.1_linux_"+runtime.GOARCH, "natstomp_1.2.3-rc.1_"+runtime.GOARCH+".deb"
	want := []string{deb, archiveDir + ".tar.gz"}
	if _, err := exec.LookPath("helm"); err == nil {
		const chart = "natstomp-1.2.3-rc.1.tgz"
		want = append(want, chart)
		manifests := run(dir, "helm", "template", chart, "--values", rig.WriteFile(t, "values.yaml", productionValues))
		if !strings.Contains(manifests, `image: "example.com/natstomp:1.2.3-rc.1"`) {
			t.Errorf("the chart does not use the image of the release:\n%s", manifests)
		}
	}
	got := strings.Fields(strings.ReplaceAll(run(dir, "sha256sum", "--check", "checksums.txt"), ": OK", ""))
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(got, want) {
		t.Errorf("checksums: got %q, want %q", got, want)
	}
	// Debian sorts a version with a tilde before the final release.
	if got := run(dir, "dpkg-deb", "--field", deb, "Version"); got != "1.2.3~rc.1\n" {
		t.Errorf("got the package version %q", got)
	}
	// The installation guide's commands download and unpack both files.
	dist, guide := dir, shell{t: t}
	dir = t.TempDir()
	commands := guide.guideCode(installGuide, "tar -xzf") + "\n" + guide.guideCode(installGuide, "apt install")
	commands = strings.NewReplacer("https://github.com/natstomp/natstomp/releases/download/v"+version, "file://"+dist,
		version, "1.2.3-rc.1", "amd64", runtime.GOARCH, "sudo install", "install", "/usr/local/bin/", ".",
		"sudo apt install", "dpkg-deb --extract").Replace(commands)
	run(dir, "bash", "-ec", commands+" .")
	for file, want := range map[string]string{
		archiveDir + "/THIRD_PARTY_LICENSES":                "==== github.com/nats-io/nats-server/v2 ====",
		archiveDir + "/completions/natstomp.ps1":            "Register-ArgumentCompleter",
		"lib/systemd/system/natstomp.service":               "\nExecStart=natstomp serve\n",
		"usr/share/bash-completion/completions/natstomp":    "complete -o",
		"usr/share/zsh/vendor-completions/_natstomp":        "#compdef natstomp",
		"usr/share/fish/vendor_completions.d/natstomp.fish": "complete -c natstomp",
	} {
		if text, err := os.ReadFile(filepath.Join(dir, file)); err != nil || !strings.Contains(string(text), want) {
			t.Errorf("%s does not contain %q: %v", file, want, err)
		}
	}
	packagedBinary := filepath.Join(dir, "usr", "bin", "natstomp")
	for _, binary := range []string{packagedBinary, filepath.Join(dir, "natstomp")} {
		if got := run(dir, binary, "version"); !strings.Contains(got, " 1.2.3-rc.1\n") {
			t.Errorf("%s printed the version\n%s", binary, got)
		}
	}

	t.Setenv("TEST_BINARY", packagedBinary)
	srv := testserver.Start(t, "--config", filepath.Join(dir, "etc", "natstomp", "natstomp.yaml"))
	c := rig.Connect(t, srv.TCPAddr)
	c.Subscribe("1", "/queue/orders")
	c.Publish("/queue/orders", "one coffee")
	c.ExpectMessage("one coffee")
}
