package main

import (
	"fmt"
	"io"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

// version is set by -ldflags "-X main.Version=1.2.3" when a release is built.
var version string

// buildInfo is what is known about this binary.
type buildInfo struct {
	version           string // Without a leading v; "dev" if unknown.
	commit            string // "unknown" outside a repository.
	goVersion         string
	natsServerVersion string
	natsClientVersion string
}

func currentBuildInfo() buildInfo {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		info = &debug.BuildInfo{}
	}
	return newBuildInfo(version, info)
}

// newBuildInfo takes the version that was stamped, else that of the module.
func newBuildInfo(stamped string, info *debug.BuildInfo) buildInfo {
	b := buildInfo{version: stamped, commit: "unknown", goVersion: runtime.Version(), natsServerVersion: "unknown", natsClientVersion: "unknown"}
	if b.version == "" && info.Main.Version != "(devel)" {
		b.version = info.Main.Version
	}
	if b.version = strings.TrimPrefix(b.version, "v"); b.version == "" {
		b.version = "dev"
	}
	modified := ""
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			b.commit = s.Value
		case s.Key == "vcs.modified" && s.Value == "true":
			modified = " (modified)"
		}
	}
	b.commit += modified
	for _, d := range info.Deps {
		switch d.Path {
		case "github.com/nats-io/nats-server/v2":
			b.natsServerVersion = d.Version
		case "github.com/nats-io/nats.go":
			b.natsClientVersion = d.Version
		}
	}
	return b
}

func newVersionCommand(p cli.Process) *cobra.Command {
	return &cobra.Command{
		Use:   "version",
		Short: "Show the version of natstomp and of what it is made of",
		Args:  cli.MaxArgs(0),
		RunE: func(*cobra.Command, []string) error {
			_, err := io.WriteString(p.Stdout, currentBuildInfo().String())
			return err
		},
	}
}

// String returns a line for each part.
func (b buildInfo) String() string {
	return fmt.Sprintf("natstomp     %s\ncommit       %s\ngo           %s\nnats-server  %s\nnats.go      %s\n",
		b.version, b.commit, b.goVersion, b.natsServerVersion, b.natsClientVersion)
}
