package deploy_test

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/evidence"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

var shouldDeploy = flag.Bool("deploy", false, "run TestDeploy on the engine and the cluster that doc.go describes")

const commandTimeout = 20 * time.Minute

// TestDeploy is "make deploy-test". See doc.go.
func TestDeploy(t *testing.T) {
	if !*shouldDeploy {
		t.Skip("runs in make deploy-test")
	}
	for _, name := range []string{"DEPLOY_DOCKER_HOST", "DEPLOY_KUBE_CONTEXT", "DEPLOY_PUSH"} {
		if os.Getenv(name) == "" {
			t.Errorf("%s is not set", name)
		}
	}
	if t.Failed() {
		t.Fatal("this test runs only on a Docker engine and a Kubernetes cluster that you name: see test/deploy/doc.go")
	}
	root := newShell(t)
	root.run("docker version; kubectl version")
	root.cleanUp(`for image in $CLIENT_IMAGE $IMAGE; do
		if [[ $(docker images --quiet $image) ]]; then docker rmi $image; fi
	done`)
	root.run(root.replace(root.guideCommand(installGuide, "docker build"), "-t natstomp", "-t $IMAGE"))
	root.with("CONTEXT=" + t.TempDir()).run(`CGO_ENABLED=0 GOOS=linux go build -o "$CONTEXT" ./test/deploy/client
		chmod 755 "$CONTEXT/client"
		docker build -t $CLIENT_IMAGE --file test/deploy/testdata/client.Dockerfile "$CONTEXT"
		$DEPLOY_PUSH $IMAGE
		$DEPLOY_PUSH $CLIENT_IMAGE`)

	run := func(name string, test func(shell)) {
		t.Run(name, func(t *testing.T) {
			s := root.with("NAME=" + uniqueName())
			s.t = t
			test(s)
		})
	}
	run("Image", testImage)
	run("MemoryLimit", testMemoryLimit)
	run("Compose", testCompose)
	run("ComposeExternalNATS", testComposeExternalNATS)
	run("ChartTrial", testChartTrial)
	run("ChartProduction", testChartProduction)
	run("ChartScaling", testChartScaling)
	run("ManifestsExternalNATS", testManifestsExternalNATS)
}

func uniqueName() string { return "deploy-test-" + strings.ToLower(rand.Text()[:10]) }

// A shell runs bash scripts, which can use these variables:
//
//	IMAGE, CLIENT_IMAGE   the images of natstomp and of the program in the client directory
//	REPOSITORY, TAG       the two parts of IMAGE
//	NAME                  the name of the subtest's container, volume, Compose project or namespace
//	CLIENT                the command that runs the client in its container or pod
type shell struct {
	t   *testing.T
	ctx context.Context
	dir string
	env []string
}

// ambientVariable matches the variables that could lead a command to another engine, cluster, project or server.
var ambientVariable = regexp.MustCompile(`^(DOCKER_CONTEXT|COMPOSE_|HELM_|KUBERNETES_|NATS)`)

// newShell returns a shell in the repository that knows only the engine and the cluster that the caller has named.
func newShell(t *testing.T) shell {
	// A signal fails the running command instead of ending the process, so that the test cleans up.
	ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt, syscall.SIGTERM)
	t.Cleanup(stop)
	binary, err := testserver.Binary()
	if err != nil {
		t.Fatal(err)
	}
	s := shell{t: t, ctx: ctx, dir: repoRoot, env: slices.DeleteFunc(os.Environ(), ambientVariable.MatchString)}
	kubeconfig := filepath.Join(t.TempDir(), "kubeconfig")
	s.with("FILE=" + kubeconfig).run(`umask 077
		kubectl config view --context "$DEPLOY_KUBE_CONTEXT" --minify --flatten > "$FILE"`)
	repository, tag := cmp.Or(os.Getenv("DEPLOY_REPOSITORY"), "natstomp-test"), uniqueName()
	return s.with("DOCKER_HOST="+os.Getenv("DEPLOY_DOCKER_HOST"), "BUILDX_BUILDER=default", "KUBECONFIG="+kubeconfig,
		"PATH="+filepath.Dir(binary)+":"+os.Getenv("PATH"), "REPOSITORY="+repository, "TAG="+tag,
		"IMAGE="+repository+":"+tag, "CLIENT_IMAGE="+repository+":"+tag+"-client")
}

// with returns a shell that has more variables. Their values may refer to the existing ones.
func (s shell) with(variables ...string) shell {
	for _, v := range variables {
		s.env = append(slices.Clip(s.env), os.Expand(v, s.getenv))
	}
	return s
}

func (s shell) getenv(name string) string {
	for _, v := range slices.Backward(s.env) {
		if value, ok := strings.CutPrefix(v, name+"="); ok {
			return value
		}
	}
	return ""
}

func (s shell) command(script string) *exec.Cmd {
	ctx, cancel := context.WithTimeout(s.ctx, commandTimeout)
	s.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", script)
	cmd.Dir, cmd.Env = s.dir, s.env
	// End the script's children too, so that they create nothing after the cleanup.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// run runs a script that must succeed, and returns its standard output without surrounding space.
func (s shell) run(script string) string {
	s.t.Helper()
	s.t.Log("$", script)
	var stderr bytes.Buffer
	cmd := s.command(script)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		s.t.Fatalf("%v\n%s%s", err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// expect runs a script whose output must match the regular expression.
func (s shell) expect(script, pattern string) {
	s.t.Helper()
	if out := s.run(script); !regexp.MustCompile(pattern).MatchString(out) {
		s.t.Fatalf("the output does not match %q:\n%s", pattern, out)
	}
}

// waitFor repeats a command until it succeeds, for up to five minutes.
func (s shell) waitFor(command string) {
	s.t.Helper()
	s.run("until " + command + "; do ((SECONDS < 300)) || exit; sleep 1; done")
}

// cleanUp runs a script when the test ends, even if it was interrupted.
func (s shell) cleanUp(script string) {
	s.ctx = context.Background()
	s.t.Cleanup(func() { s.run(script) })
}

// saveOnFailure runs a script if the test fails. It keeps the output, and the files that the script puts in $EVIDENCE.
func (s shell) saveOnFailure(script string) {
	s.ctx = context.Background()
	dir := s.t.TempDir()
	s.t.Cleanup(func() {
		if s.t.Failed() {
			out, _ := s.with("EVIDENCE=" + dir).command("set +e\n" + script).CombinedOutput()
			evidence.SaveLog(s.t, dir, string(out))
			evidence.SaveDir(s.t, dir)
		}
	})
}

var (
	codeBlockPattern = regexp.MustCompile("(?s)( *)```[a-z]+\n(.*?)\n *```")
	codeSpanPattern  = regexp.MustCompile("()`([^`\n]+)`")
)

// guideCode returns the first code block of a page that contains the text, or else the first such inline code.
func (s shell) guideCode(page, text string) string {
	s.t.Helper()
	for _, pattern := range []*regexp.Regexp{codeBlockPattern, codeSpanPattern} {
		for _, m := range pattern.FindAllStringSubmatch(readFile(s.t, page), -1) {
			if indent, code := m[1], m[2]; strings.Contains(code, text) {
				return strings.ReplaceAll("\n"+code, "\n"+indent, "\n")[1:]
			}
		}
	}
	s.t.Fatalf("%s has no code with %q", page, text)
	return ""
}

// guideCommand is like guideCode, but returns only the line that contains the text.
func (s shell) guideCommand(page, text string) string {
	s.t.Helper()
	return regexp.MustCompile(".*" + regexp.QuoteMeta(text) + ".*").FindString(s.guideCode(page, text))
}

// replace replaces pairs of old and new text. It fails the test unless each old text occurs exactly once, so that a
// changed guide cannot make the test use a name that belongs to the caller.
func (s shell) replace(code string, pairs ...string) string {
	s.t.Helper()
	for pair := range slices.Chunk(pairs, 2) {
		if strings.Count(code, pair[0]) != 1 {
			s.t.Fatalf("%q does not occur exactly once in\n%s", pair[0], code)
		}
		code = strings.Replace(code, pair[0], pair[1], 1)
	}
	return code
}

// allowProblems lets "natstomp cluster status" in the code report a node that is down or still catching up.
func (s shell) allowProblems(code string) string {
	s.t.Helper()
	return s.replace(code, "cluster status", "cluster status || test $? = 3")
}

// underLoad calls disturb while clients use the addresses, and fails the test if a receipted message is lost. The
// function checkpoint waits until messages flow, and logs the longest pauses since its previous call.
func (s shell) underLoad(addresses string, disturb func(checkpoint func(event string))) {
	s.t.Helper()
	cmd := s.command("$CLIENT load " + addresses)
	cmd.Stderr = s.t.Output()
	stdin, stdinErr := cmd.StdinPipe()
	stdout, stdoutErr := cmd.StdoutPipe()
	if err := cmp.Or(stdinErr, stdoutErr, cmd.Start()); err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = cmd.Wait() })
	defer stdin.Close()
	reports := bufio.NewScanner(stdout)
	logReport := func(event string) {
		if !reports.Scan() {
			s.t.Fatalf("%s: the load failed: %v", event, cmd.Wait())
		}
		s.t.Logf("%s: %s", event, reports.Text())
	}
	checkpoint := func(event string) {
		_, _ = fmt.Fprintln(stdin) // logReport notices if the client has exited.
		logReport(event)
	}
	checkpoint("start")
	disturb(checkpoint)
	stdin.Close()
	logReport("result")
}
