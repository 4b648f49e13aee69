package main

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/client"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/command/admin"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/settings"
)

var update = flag.Bool("update", false, "rewrite the generated files")

// TestGeneratedCLIReference checks that docs/reference/cli.md matches the help texts of the commands. With -update it
// rewrites the page.
func TestGeneratedCLIReference(t *testing.T) {
	const page = "../../docs/reference/cli.md"
	introduction, err := os.ReadFile("testdata/cli_head.md")
	if err != nil {
		t.Fatal(err)
	}
	want := string(introduction) + generateCLIReference()
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(page); err != nil || string(got) != want {
		t.Errorf("%s is stale (read error: %v); go generate ./cmd/natstomp rewrites it", page, err)
	}
}

// cliReference builds the generated part of the command-line reference.
type cliReference struct {
	strings.Builder
	// Many commands share these flags, so the page does not repeat them for each command.
	clientFlags, adminFlags, settingFlags *pflag.FlagSet
}

func generateCLIReference() string {
	var clientCommand, adminCommand, settingsCommand cobra.Command
	new(client.Flags).Register(&clientCommand, 0, "")
	admin.NewClient(&adminCommand, cli.Process{}, settings.AddFlags(&settingsCommand, cli.Process{}))
	r := &cliReference{
		// The meaning of --timeout differs between the client commands.
		clientFlags:  filterFlags(clientCommand.Flags(), func(name string) bool { return name != "timeout" }),
		adminFlags:   adminCommand.Flags(),
		settingFlags: settingsCommand.Flags(),
	}
	commands := newRootCommand(cli.Process{}).Commands()
	r.WriteString("\n## Commands\n\n| Command | Description |\n|---|---|\n")
	for _, c := range commands {
		fmt.Fprintf(&r.Builder, "| [`%s`](#natstomp-%[1]s) | %s. |\n", c.Name(), cli.MarkdownCell(c.Short))
	}
	for _, c := range commands {
		r.writeCommand(c, "###")
	}
	r.WriteString("\n## Client flags\n\nAll client commands accept these flags.\n")
	r.writeFlagTable(r.clientFlags)
	r.WriteString("\n## Admin flags\n\nAll admin commands accept these flags.\n")
	r.writeFlagTable(r.adminFlags)
	return r.String()
}

// filterFlags returns the flags for whose names keep returns true.
func filterFlags(flags *pflag.FlagSet, keep func(name string) bool) *pflag.FlagSet {
	result := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.VisitAll(func(f *pflag.Flag) {
		if keep(f.Name) {
			result.AddFlag(f)
		}
	})
	return result
}

// writeCommand writes the section for c, followed by the sections for its subcommands.
func (r *cliReference) writeCommand(c *cobra.Command, headingMarker string) {
	fmt.Fprintf(&r.Builder, "\n%s %s\n", headingMarker, c.CommandPath())
	if !c.HasSubCommands() {
		fmt.Fprintf(&r.Builder, "\n```text\n%s\n```\n", c.UseLine())
	}
	description := c.Long
	if description == "" {
		description = c.Short + "."
	}
	for paragraph := range strings.SplitSeq(description, "\n\n") {
		if strings.HasPrefix(paragraph, "  ") {
			fmt.Fprintf(&r.Builder, "\n```text\n%s\n```\n", removeIndent(paragraph))
		} else {
			fmt.Fprintf(&r.Builder, "\n%s\n", linkPages(cli.MarkdownText(paragraph)))
		}
	}
	r.writeFlags(c.Flags())
	if c.HasExample() {
		fmt.Fprintf(&r.Builder, "\n```sh\n%s\n```\n", removeIndent(c.Example))
	}
	for _, subcommand := range c.Commands() {
		r.writeCommand(subcommand, headingMarker+"#")
	}
}

func removeIndent(text string) string {
	return strings.ReplaceAll(strings.TrimPrefix(text, "  "), "\n  ", "\n")
}

// writeFlags lists the flags that are specific to a command, and links to its shared flags.
func (r *cliReference) writeFlags(flags *pflag.FlagSet) {
	isClient, isAdmin := flags.Lookup("url") != nil, flags.Lookup("admin-url") != nil
	r.writeFlagTable(filterFlags(flags, func(name string) bool {
		return r.settingFlags.Lookup(name) == nil &&
			(!isClient || r.clientFlags.Lookup(name) == nil) && (!isAdmin || r.adminFlags.Lookup(name) == nil)
	}))
	switch {
	case isClient:
		r.WriteString("\nThe command accepts the [client flags](#client-flags).\n")
	case isAdmin:
		r.WriteString("\nThe command accepts `--config` and the [admin flags](#admin-flags).\n")
	case flags.Lookup("limits-body") != nil:
		r.WriteString("\nThe command accepts `--config` and the [flags for settings](configuration.md#flags).\n")
	case flags.Lookup("auth-mode") != nil:
		r.WriteString("\nThe command accepts `--config` and the flags for the [`auth` settings](configuration.md#auth).\n")
	}
}

// envVarNotePattern matches the list of environment variables in a flag's help. The page has its own table of them.
var envVarNotePattern = regexp.MustCompile(`\s\[\$[^]]*]`)

func (r *cliReference) writeFlagTable(flags *pflag.FlagSet) {
	if !flags.HasFlags() {
		return
	}
	r.WriteString("\n| Flag | Default | Description |\n|---|---|---|\n")
	flags.VisitAll(func(f *pflag.Flag) {
		valueName, usage := pflag.UnquoteUsage(f)
		syntax := strings.TrimSpace("--" + f.Name + " " + strings.ToUpper(valueName))
		if f.Shorthand != "" {
			syntax = "-" + f.Shorthand + ", " + syntax
		}
		defaultCell := "`" + f.DefValue + "`"
		if f.DefValue == "" || f.DefValue == "false" || f.DefValue == "[]" {
			defaultCell = ""
		}
		usage = cli.MarkdownCell(envVarNotePattern.ReplaceAllString(usage, ""))
		fmt.Fprintf(&r.Builder, "| `%s` | %s | %s. |\n", syntax, defaultCell, strings.ToUpper(usage[:1])+usage[1:])
	})
}

// linkPages turns the URLs of the documentation site into relative links.
func linkPages(markdown string) string {
	return regexp.MustCompile("`https://natstomp[.]github[.]io/natstomp/([^`]+)/(#[^`]+)?`").
		ReplaceAllString(markdown, "[$1](../$1.md$2)")
}

// TestDurationFlagsAcceptDays fails for a flag that was added with pflag's DurationVar instead of cli.DurationVar.
func TestDurationFlagsAcceptDays(t *testing.T) {
	commands := []*cobra.Command{newRootCommand(cli.Process{})}
	for i := 0; i < len(commands); i++ {
		commands = append(commands, commands[i].Commands()...)
		commands[i].Flags().VisitAll(func(f *pflag.Flag) {
			if f.Value.Type() == "duration" && f.Value.Set("1d12h") != nil {
				t.Errorf("%s --%s does not accept days", commands[i].CommandPath(), f.Name)
			}
		})
	}
	if out := runAndCheck(t, exitOK, "", "config", "show", "--store-max-age", "14d"); !strings.Contains(out, "max_age: 14d") {
		t.Errorf("got the configuration %s", out)
	}
}
