package backup_test

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/bridge/backup"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/release"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// releasesDir has the data that released builds have written. Package release describes it.
const releasesDir = "testdata/releases"

// releaseChecksums has the SHA-256 of each file in releasesDir. Users have such data, so never change or remove an
// entry. If this build cannot read a file, it needs a migration.
var releaseChecksums = map[string]string{
	"0.1.0/backup.zip":   "30bf7fd2dd39600dae192eaabde2fe8237ce13f6a6b7653cd2d8be98e0dbab18",
	"0.1.0/data.zip":     "e4d2b1313182b8c16d4a863698cae8aee8d44120165b0cf0bb0072ae19996892",
	"0.1.0/powercut.zip": "ee9a6c6b0237bc2303caef03fca6dccce642dfb183242e45fd5f0afa5cbff9bf",

	"8714425b/backup.zip":   "061eafdf4e2457b9468eb5700a6e073722e3e616332874cea6280a806459d4eb",
	"8714425b/cluster.zip":  "be75cedb809129da46adeb931a1b2a0dc014229c061424b8094efed99bdd3b41",
	"8714425b/external.zip": "3c2f057d1181229071622e295fd4a42da1443387b56038df871ef393dc3727e1",
	"8714425b/killed.zip":   "9c932f8eb03a8266cf0e938d0df01e8ce7c311e061864452da308d89872ea04c",
	"8714425b/stopped.zip":  "98277cef97cb57ec76f146c73bd1887f1e82ccc272dfd3167fee39d7dd460405",

	"a2345aeb/backup.zip":   "c9e40e78a1571fe52771c58b10989872967d9a21d577313e5d8e78a7677c50f5",
	"a2345aeb/cluster.zip":  "02e3ae3f05aa1b81d71a644beae3684e687a55ff3980862510cf0be2a349b1db",
	"a2345aeb/external.zip": "db13c68e01b1abd5413e6a67d635534e0752f0794e4c84a97b742a5a8e1dd7f4",
	"a2345aeb/killed.zip":   "e87a80843a77a48d35aec6874b32ba1ea82ea753a58b05a1c13561b234fa0be6",
	"a2345aeb/stopped.zip":  "8e704ed8c8374913230a399297823c4f72f46b6b98d0cb5645894b92a2aac949",

	"c47ccef9/backup.zip":   "6a79f7eb09e3d2c552ecfa232c590b9221008b3b6a8c41c4fd4a37c9d8581285",
	"c47ccef9/cluster.zip":  "6b0e30b73811ed7006e89bc1c13042e683c9749c812183967181c1b545ff92bf",
	"c47ccef9/external.zip": "5a28338025cac75631b3f8f33d7b53846f0f50c2846d416ae0965f9c3fcf3908",
	"c47ccef9/killed.zip":   "004ba88f023dd48c66737771ef7322b3e575b2a84f70741dacfd9b88f68214cd",
	"c47ccef9/stopped.zip":  "1d858a6e99e93e5cf83d374db0afaebb1417e6622b3078fb1f6367d93a713c28",
}

// TestReleases checks that this build reads the data of every release. The test with this name in test/cluster starts
// the clusters.
func TestReleases(t *testing.T) {
	t.Parallel()
	t.Run("checksums", testReleaseChecksums)
	testPowerCutRelease(t)
	for _, tt := range []struct {
		name   string
		kind   release.Kind
		open   func(*testing.T, *release.Data) *node
		isLong bool // The other cases cover most of it, and each one takes a second.
	}{
		{"stopped-opened-twice", release.Stopped, openReleaseTwice, false},
		{"killed", release.Killed, openRelease, false},
		{"external", release.External, openRelease, false},
		{"backup", release.Backup, restoreRelease, false},
		{"backup-of-killed", release.Killed, restoreRelease, false},
		{"stopped", release.Stopped, openRelease, true},
		{"killed-opened-twice", release.Killed, openReleaseTwice, true},
		{"external-opened-twice", release.External, openReleaseTwice, true},
		{"backup-of-stopped", release.Stopped, restoreRelease, true},
		{"backup-of-cluster", release.Cluster, restoreRelease, true},
	} {
		for _, commit := range release.Commits(t, tt.kind) {
			t.Run(commit+"-"+tt.name, func(t *testing.T) {
				if tt.isLong {
					tier.Long(t)
				}
				t.Parallel()
				d := release.Load(t, commit, tt.kind)
				bubble.RunAt(t, d.StartTime(), func(t *testing.T) {
					n := tt.open(t, d)
					poll.Until(t, n.Ready)
					d.Check(t, n.ListenerAddr("tcp"), n.ListenerAddr("admin"))
				})
			})
		}
	}
}

func testReleaseChecksums(t *testing.T) {
	got := checksums(t, releasesDir)
	for name, want := range releaseChecksums {
		if got[name] != want {
			t.Errorf("%s is missing or has changed; restore it from the history", name)
		}
	}
	for name, sum := range got {
		if releaseChecksums[name] == "" {
			t.Errorf("releaseChecksums lacks the entry %q: %q,", name, sum)
		}
	}
}

// checksums returns the SHA-256 of each file below dir, by its relative path.
func checksums(t *testing.T, dir string) map[string]string {
	sums := map[string]string{}
	must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(filepath.Join(dir, name))
		sums[name] = fmt.Sprintf("%x", sha256.Sum256(content))
		return err
	}))
	return sums
}

// unpackRelease returns the option that makes a node use a copy of the data.
func unpackRelease(t *testing.T, d *release.Data) option {
	if d.Kind != release.External {
		dir := d.Unpack(t, natstest.StoreDir(t))
		return func(c *connector.Config) { c.NATS.Embedded.StoreDir = dir }
	}
	external := serveRelease(t, d, &server.Options{})
	return func(c *connector.Config) { c.NATS.URL = external.ClientURL() }
}

func openRelease(t *testing.T, d *release.Data) *node {
	return startNode(t, d.Configure, unpackRelease(t, d))
}

// openReleaseTwice checks that the second start finds the streams as the first one has left them.
func openReleaseTwice(t *testing.T, d *release.Data) *node {
	useData := unpackRelease(t, d)
	n := startNode(t, d.Configure, useData)
	before := n.describeStreams()
	n.Stop()
	n = startNode(t, d.Configure, useData)
	after := n.describeStreams()
	for name, want := range before {
		if after[name] != want {
			t.Errorf("the second start has changed %s\nfrom %s\nto   %s", name, want, after[name])
		}
	}
	for name := range after {
		if before[name] == "" {
			t.Errorf("the second start has created %s", name)
		}
	}
	return n
}

// describeStreams waits until the node is ready. It returns the settings and positions of the streams that hold
// messages and of their durable consumers, by name.
func (n *node) describeStreams() map[string]string {
	poll.Until(n.t, n.Ready)
	time.Sleep(time.Second)
	return n.describeStoppedStreams()
}

// describeStoppedStreams is like describeStreams, but needs only NATS to run.
func (n *node) describeStoppedStreams() map[string]string {
	descriptions := map[string]string{}
	add := func(name string, values ...any) {
		text, err := json.Marshal(values)
		must(n.t, err)
		descriptions[name] = string(text)
	}
	streams := n.js.ListStreams(n.t.Context())
	for info := range streams.Info() {
		name := info.Config.Name
		if strings.HasPrefix(name, "KV_") || strings.HasPrefix(name, "natstomp_") { // Each start writes to these.
			continue
		}
		add(name, info.Config, info.State.LastSeq, info.State.LastTime)
		stream, err := n.js.Stream(n.t.Context(), name)
		must(n.t, err)
		consumers := stream.ListConsumers(n.t.Context())
		for c := range consumers.Info() {
			if c.Config.Durable != "" {
				add(name+"/"+c.Name, c.Config, c.AckFloor.Stream, c.NumPending+uint64(c.NumAckPending))
			}
		}
		must(n.t, consumers.Err())
	}
	must(n.t, streams.Err())
	return descriptions
}

// restoreRelease restores a backup into a new node. If the data is a directory, it first makes that backup.
func restoreRelease(t *testing.T, d *release.Data) *node {
	file := d.Archive
	if d.Kind != release.Backup {
		file = backUpRelease(t, d)
	}
	n := startNode(t, d.Configure)
	n.restore(file)
	d.IsRestored = true
	return n
}

func backUpRelease(t *testing.T, d *release.Data) []byte {
	dir := d.Unpack(t, natstest.StoreDir(t))
	if d.Kind == release.Cluster {
		dir = filepath.Join(dir, release.NodeNames[0])
	}
	cfg := connector.DefaultConfig()
	d.Configure(&cfg)
	before := checksums(t, dir)
	var file bytes.Buffer
	must(t, backup.Directory{Path: dir, TempDir: natstest.StoreDir(t), Destinations: cfg.Destinations}.Create(t.Context(), &file))
	if !maps.Equal(checksums(t, dir), before) {
		t.Error("the backup has changed the data directory")
	}
	return file.Bytes()
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
