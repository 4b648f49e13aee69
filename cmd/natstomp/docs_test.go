package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// TestSpringGuide runs the sh code blocks of the Spring guide, which check its example configuration and policy.
func TestSpringGuide(t *testing.T) {
	t.Parallel()
	commands, files := readCodeBlocks(t, "migrate/spring")
	if strings.Count(commands, "natstomp ") < 5 {
		t.Fatalf("only these commands were found:\n%s", commands)
	}
	dir := t.TempDir()
	writeGuideScript(t, filepath.Join(dir, "spring.txtar"), commands, files)
	testscript.Run(t, testscript.Params{Dir: dir})
}

// readCodeBlocks reads a page in docs/. It returns the page's sh code blocks joined into one script. It also returns
// the code blocks that are labeled with a file name, keyed by that name.
func readCodeBlocks(t *testing.T, pageName string) (shellCommands string, contentByFileName map[string]string) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", "docs", pageName+".md"))
	if err != nil {
		t.Fatal(err)
	}
	contentByFileName = make(map[string]string)
	parts := strings.Split("\n"+string(text), "\n```")
	for i := 1; i < len(parts); i += 2 { // The parts with an odd index are inside code fences.
		codeFenceLabel, text, _ := strings.Cut(parts[i], "\n")
		language, name, _ := strings.Cut(codeFenceLabel, " ")
		switch {
		case language == "sh":
			shellCommands += text + "\n"
		case name != "":
			contentByFileName[name] = text + "\n"
		}
	}
	return shellCommands, contentByFileName
}

// writeGuideScript writes a test script to path. The script creates a guide's files and then runs its shell commands.
func writeGuideScript(t *testing.T, path, commands string, contentByFileName map[string]string) {
	t.Helper()
	script := "exec sh -eu commands.sh\n-- commands.sh --\n" + commands
	for name, text := range contentByFileName {
		script += fmt.Sprintf("-- %s --\n%s", name, text)
	}
	if err := os.WriteFile(path, []byte(withFreePorts(t, script)), 0o600); err != nil {
		t.Fatal(err)
	}
}

// withFreePorts moves the listeners in a guide's test script to free loopback ports. This includes the default
// listeners, if the guide configures none.
func withFreePorts(t *testing.T, script string) string {
	t.Helper()
	env := "env NATSTOMP_LISTENERS_ADMIN_ADDRESS=127.0.0.1:8161\n"
	if !strings.Contains(script, "\nlisteners:\n") {
		env += "env NATSTOMP_LISTENERS_TCP_ADDRESS=127.0.0.1:61613 NATSTOMP_URL=tcp://127.0.0.1:61613\n" +
			"env NATSTOMP_LISTENERS_WS_ADDRESS=off NATSTOMP_NATS_EMBEDDED_LISTEN=off\n"
	}
	replacements := []string{"0.0.0.0:", "127.0.0.1:"}
	documentedPorts := []string{"61613", "61614", "15673", "8161"}
	for i, port := range testnet.FreePorts(t, len(documentedPorts)) {
		replacements = append(replacements, documentedPorts[i], fmt.Sprint(port))
	}
	return strings.NewReplacer(replacements...).Replace(env + script)
}
