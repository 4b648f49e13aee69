package main

import "os"

func main() {
	if os.Getenv("GOGC") == "" {
		paceCollector(leastGCPercent)
	}
	os.Exit(run(os.Args[1:], process{os.Environ(), os.Stdin, os.Stdout, os.Stderr}))
}
