package main

import (
	"os"

	"github.com/KimMachineGun/automemlimit/memlimit"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
)

func main() {
	if os.Getenv("GOGC") == "" {
		tuneGC(defaultGCPercent)
		releaseMemoryWhenQuiet(burstDetector{})
	}
	broker.ShortenElections()
	p := cli.Process{Environ: os.Environ(), Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}
	if limit, err := memlimit.FromCgroup(); err == nil { // It fails if there is no cgroup or no limit.
		p.CgroupMemory = limit
	}
	os.Exit(run(os.Args[1:], p))
}
