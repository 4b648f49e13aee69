package operate_test

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/test/fixture/evidence"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/release"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testserver"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// oldDirectory is the data directory of a release with the format 0 or 1, with bulk messages.
type oldDirectory struct {
	*release.Data
	t    *testing.T
	path string
}

func forEachOldRelease(t *testing.T, test func(t *testing.T, commit string)) {
	for _, commit := range []string{"8714425b", "a2345aeb"} {
		t.Run(commit, func(t *testing.T) { test(t, commit) })
	}
}

func unpackOldDirectory(t *testing.T, commit, path string) oldDirectory {
	d := release.Load(t, commit, release.Killed)
	plain := natstest.Start(t, &server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: true, StoreDir: d.Unpack(t, path)})
	release.AddBulk(t, plain.ClientURL())
	plain.Shutdown()
	plain.WaitForShutdown()
	t.Cleanup(func() { evidence.SaveDir(t, path) })
	return oldDirectory{Data: d, t: t, path: path}
}

func (d oldDirectory) isMigrated() bool {
	format, _ := os.ReadFile(filepath.Join(d.path, "natstomp-format")) // Format 0 has no such file.
	return string(format) == "3\n"
}

// interrupt starts a node, and kills it when fault has returned. hasEnded reports whether the node has migrated the
// directory or has exited. interrupt returns the node's output.
func (d oldDirectory) interrupt(fault func(hasEnded func() bool)) string {
	binary, err := testserver.Binary()
	if err != nil {
		d.t.Fatal(err)
	}
	var output bytes.Buffer
	cmd := exec.Command(binary, append(d.Flags(), "serve", "--nats-embedded-store-dir", d.path, "--nats-embedded-listen", "off",
		"--listeners-tcp-address", "127.0.0.1:0", "--listeners-admin-address", "127.0.0.1:0", "--listeners-ws-address", "127.0.0.1:0")...)
	cmd.Stdout = &output
	cmd.Stderr = &output
	if err := cmd.Start(); err != nil {
		d.t.Fatal(err)
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	fault(func() bool { return len(exited) > 0 || d.isMigrated() })
	_ = cmd.Process.Kill() // The process may have exited.
	<-exited               //nolint:errcheck // The process was killed, or its output has the error.
	d.t.Log(output.String())
	return output.String()
}

// measureMigration returns how long a node takes to start and to migrate the data of a release.
func measureMigration(t *testing.T, commit string) (duration time.Duration) {
	unpackOldDirectory(t, commit, natstest.StoreDir(t)).interrupt(func(hasEnded func() bool) {
		start := time.Now()
		poll.True(t, "the migration ends", hasEnded)
		duration = time.Since(start)
	})
	return duration
}

// check starts a node, which must have all messages.
func (d oldDirectory) check() {
	s := testserver.StartBinary(d.t, "", d.path, d.Flags()...)
	d.Check(d.t, s.TCPAddr, s.AdminAddr)
	release.CheckBulk(d.t, s.TCPAddr)
	if left, _ := filepath.Glob(natstest.StreamDir(d.path, "natstomp_migration_*")); len(left) > 0 || !d.isMigrated() {
		d.t.Errorf("the migration is not finished, and has left %q", left)
	}
}

// TestCrashDuringMigration kills a node at random times, up to four times in one migration.
func TestCrashDuringMigration(t *testing.T) {
	t.Parallel()
	forEachOldRelease(t, func(t *testing.T, commit string) {
		duration := measureMigration(t, commit)
		for round := range tier.Pick(1, 12) {
			t.Run(fmt.Sprint(round), func(t *testing.T) {
				d := unpackOldDirectory(t, commit, natstest.StoreDir(t))
				for kills := 0; kills < 4 && !d.isMigrated(); kills++ {
					d.interrupt(func(func() bool) { time.Sleep(rand.N(duration)) })
				}
				d.check()
			})
		}
	})
}

// TestFaultsFullDiskDuringMigration fills the disk before a migration, and then at random times during one.
func TestFaultsFullDiskDuringMigration(t *testing.T) {
	tier.Long(t)
	t.Parallel()
	forEachOldRelease(t, func(t *testing.T, commit string) {
		duration := measureMigration(t, commit)
		t.Run("no room for the copy", func(t *testing.T) {
			d, ballast := unpackOnSmallDisk(t, commit)
			fillDisk(t, ballast, 68<<20) // natstomp keeps 64 MiB free.
			output := d.interrupt(func(hasEnded func() bool) { poll.True(t, "the node exits", hasEnded) })
			if d.isMigrated() || !strings.Contains(output, "disk") || !strings.Contains(output, "the next start continues") {
				t.Errorf("got the output %q, want an error about the disk", output)
			}
			fillDisk(t, ballast, 200<<20)
			d.check()
		})
		for round := range 5 {
			t.Run(fmt.Sprint(round), func(t *testing.T) {
				d, ballast := unpackOnSmallDisk(t, commit)
				fillDisk(t, ballast, 100<<20)
				d.interrupt(func(hasEnded func() bool) {
					time.Sleep(rand.N(duration))
					fillDisk(t, ballast, 0)
					poll.True(t, "the node exits or has migrated the data", hasEnded)
				})
				fillDisk(t, ballast, 200<<20)
				d.check()
			})
		}
	})
}

func unpackOnSmallDisk(t *testing.T, commit string) (d oldDirectory, ballast string) {
	disk := rig.MountSmallDisk(t, "256m")
	return unpackOldDirectory(t, commit, filepath.Join(disk, "data")), filepath.Join(disk, "ballast")
}

// fillDisk resizes the file ballast so that its disk has freeBytes left.
func fillDisk(t *testing.T, ballast string, freeBytes int64) {
	file, err := os.OpenFile(ballast, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	for zeros := make([]byte, 8<<20); err == nil; {
		_, err = file.Write(zeros)
	}
	info, statErr := file.Stat()
	if !errors.Is(err, syscall.ENOSPC) || statErr != nil {
		t.Fatal(err, statErr)
	}
	if err := file.Truncate(info.Size() - freeBytes); err != nil {
		t.Fatal(err)
	}
}
