package main

import (
	"os"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

func main() {
	if os.Getenv("GOGC") == "" {
		tuneGC(defaultGCPercent)
		releaseMemoryWhenQuiet(burstDetector{})
	}
	enableFastFailover()
	broker.EnableSmallBlocks(adjustBlockSizes)
	os.Exit(run(os.Args[1:], cli.Process{Environ: os.Environ(), Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}))
}
