package backup_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/backup"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/testnet"
)

// dataDir is the data directory of a single node. Its queue and its topic "kept" hold one message each.
type dataDir struct {
	t           *testing.T
	path        string
	isEncrypted bool
}

// forEachDataDir runs test on the fake clock with a plain and an encrypted directory, whose node is running.
func forEachDataDir(t *testing.T, test func(*testing.T, *dataDir, *node)) {
	t.Parallel()
	for _, name := range []string{"plain", "encrypted"} {
		t.Run(name, bubble.Wrap(func(t *testing.T) {
			d := &dataDir{t, natstest.StoreDir(t), name == "encrypted"}
			n := startNode(t, d.use)
			n.subscribeDurably("/topic/kept")
			n.send("/topic/kept", "kept")
			n.send("/queue/kept", "kept")
			test(t, d, n)
		}))
	}
}

func (d *dataDir) use(c *connector.Config) {
	if c.NATS.Embedded.StoreDir = d.path; d.isEncrypted {
		c.NATS.Embedded.ConfigFile = rig.WriteFile(d.t, "nats.conf", "jetstream { key: secret }")
	}
}

func (d *dataDir) must(errs ...error) {
	d.t.Helper()
	if err := errors.Join(errs...); err != nil {
		d.t.Fatal(err)
	}
}

func (d *dataDir) queueDir(name string) string {
	return natstest.StreamDir(d.path, rig.QueueStream(name))
}

// forgetCleanStop makes the next start assume a crash.
func (d *dataDir) forgetCleanStop() {
	d.must(os.RemoveAll(filepath.Join(d.path, "jetstream", "natstomp-files.json")), os.RemoveAll(filepath.Join(d.path, "natstomp-marks.json")))
}

// keepOnly removes the other entries of dir.
func (d *dataDir) keepOnly(dir string, names ...string) {
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		if !slices.Contains(names, entry.Name()) {
			d.must(os.RemoveAll(filepath.Join(dir, entry.Name())))
		}
	}
	d.must(err)
}

// partialConsumers returns the sets of files that can remain while NATS deletes a consumer.
func (d *dataDir) partialConsumers() (sets [][]string) {
	files := []string{"meta.inf", "meta.sum", "o.dat"}
	if d.isEncrypted {
		files = append(files, "meta.key")
	}
	sets = [][]string{nil}
	for _, file := range files {
		for _, set := range sets {
			sets = append(sets, append(slices.Clone(set), file))
		}
	}
	return sets[:len(sets)-1]
}

func (d *dataDir) backUp(allowDamage bool) error {
	dir := backup.Directory{Path: d.path, TempDir: natstest.StoreDir(d.t), Destinations: connector.DefaultConfig().Destinations, AllowDamage: allowDamage}
	return dir.Create(d.t.Context(), io.Discard)
}

// expectHealthy checks the backups, the health and the kept messages, and that the given directories are gone.
func (d *dataDir) expectHealthy(removedDirs ...string) {
	d.t.Helper()
	if !d.isEncrypted {
		d.must(d.backUp(false))
	}
	n := startNode(d.t, d.use)
	defer n.Stop()
	if status := n.storeStatus(); status != http.StatusOK {
		d.t.Errorf("/readyz?store: got %d", status)
	}
	n.expectNoWarnings()
	n.backup()
	for _, destination := range []string{"/queue/kept", "/topic/kept"} {
		c := n.connect()
		c.SendFrame(rig.Subscribe("s", destination, "durable", "true", "ack", "client"))
		c.ExpectMessage("kept")
		c.SendWithReceipt("DISCONNECT")
	}
	for _, dir := range removedDirs {
		if _, err := os.Stat(dir); err == nil {
			d.t.Errorf("%s still exists", dir)
		}
	}
}

// storeStatus waits for the periodic checks and deletions, and returns the status of /readyz?store.
func (n *node) storeStatus() int {
	time.Sleep(30 * time.Second)
	response, err := testnet.HTTPClient().Get("http://" + n.ListenerAddr("admin") + "/readyz?store")
	if err != nil {
		n.t.Fatal(err)
	}
	defer response.Body.Close()
	return response.StatusCode
}

// subscriptionDir returns the directory of the subscription to /topic/kept with the given id, which it first creates.
func (n *node) subscriptionDir(id string, headerPairs ...string) string {
	n.t.Helper()
	c := n.connect()
	c.Subscribe(id, "/topic/kept", append(headerPairs, "durable", "true")...)
	c.SendWithReceipt("DISCONNECT")
	return n.findSubscriptionDir(id)
}

func (n *node) findSubscriptionDir(id string) (dir string) {
	s, err := n.js.Stream(n.t.Context(), "DURABLE_TOPICS")
	if err != nil {
		n.t.Fatal(err)
	}
	for info := range s.ListConsumers(n.t.Context()).Info() {
		if info.Config.Metadata[storedtopic.NameKey] == id {
			dir = filepath.Join(natstest.StreamDir(n.Status().NATS.StoreDir, info.Stream), "obs", info.Name)
		}
	}
	return dir
}

// TestInterruptedCreation builds the states that a crash can leave while NATS creates a stream or a consumer.
func TestInterruptedCreation(t *testing.T) {
	forEachDataDir(t, func(t *testing.T, d *dataDir, n *node) {
		filesByDir, c := map[string][]string{}, n.connect()
		for i, files := range [][]string{
			nil,
			{"msgs"},
			{"msgs", "obs", "meta.key"},
			{"msgs", "obs", "meta.key", "meta.inf.tmp"},
			{"msgs", "obs", "meta.inf.new", "meta.sum"},
			{"msgs", "obs", "meta.key", "meta.inf.new", "meta.sum"},
		} {
			c.Subscribe(fmt.Sprint(i), fmt.Sprint("/queue/", i))
			filesByDir[d.queueDir(fmt.Sprint(i))] = files
		}
		for i, files := range [][]string{
			nil, {"meta.key"}, {"meta.key", "meta.inf.tmp"}, {"meta.key", "meta.inf"}, {"meta.key", "meta.inf.new", "meta.sum"},
		} {
			filesByDir[n.subscriptionDir(fmt.Sprint(i))] = files
		}
		c.Subscribe("a", "/queue/unsynced")
		c.Subscribe("b", "/queue/complete")
		c.SendWithReceipt("DISCONNECT")
		unsyncedDir, completeDir := n.subscriptionDir("unsynced"), n.subscriptionDir("complete")
		n.Stop()
		d.forgetCleanStop()
		dirs := []string{d.queueDir("unsynced"), unsyncedDir}
		for dir, files := range filesByDir {
			d.must(os.WriteFile(filepath.Join(dir, "meta.inf.tmp"), []byte("{"), 0o600))
			d.must(os.Link(filepath.Join(dir, "meta.inf"), filepath.Join(dir, "meta.inf.new")))
			d.keepOnly(dir, files...)
			dirs = append(dirs, dir)
		}
		// After a power cut, new files can be empty.
		d.must(os.Truncate(filepath.Join(dirs[0], "meta.inf"), 0), os.Truncate(filepath.Join(unsyncedDir, "meta.inf"), 0),
			os.Truncate(filepath.Join(unsyncedDir, "o.dat"), 0))
		// NATS can use these two without their last file.
		d.must(os.Remove(filepath.Join(d.queueDir("complete"), "meta.sum")), os.Remove(filepath.Join(completeDir, "o.dat")))
		d.expectHealthy(dirs...)
	})
}

// TestUnwrittenSettings builds the states in which a power cut has kept the size of a new file, but not its content.
func TestUnwrittenSettings(t *testing.T) {
	forEachDataDir(t, func(t *testing.T, d *dataDir, n *node) {
		names, c := []string{"meta.inf", "meta.sum", "o.dat", "torn"}, n.connect()
		if d.isEncrypted {
			names = append(names, "meta.key")
		}
		var subscriptionDirs []string
		for _, name := range names {
			c.Subscribe("queue "+name, "/queue/"+name)
			c.Subscribe(name, "/topic/"+name, "durable", "true")
			subscriptionDirs = append(subscriptionDirs, n.findSubscriptionDir(name))
		}
		c.SendWithReceipt("DISCONNECT")
		n.Stop()
		d.forgetCleanStop()
		for i, name := range names {
			dir := subscriptionDirs[i]
			d.must(os.Remove(filepath.Join(dir, "natstomp-first-position")))
			if name == "o.dat" {
				d.zeroFrom(filepath.Join(dir, name), 0)
				continue
			}
			d.must(os.Truncate(filepath.Join(dir, "o.dat"), 0)) // It is synced last.
			for _, dir := range []string{dir, d.queueDir(name)} {
				if name == "torn" {
					d.zeroFrom(filepath.Join(dir, "meta.inf"), 256)
				} else {
					d.zeroFrom(filepath.Join(dir, name), 0)
				}
			}
		}
		n = startNode(t, d.use)
		for _, name := range names {
			for _, destination := range []string{"/queue/" + name, "/topic/" + name} {
				c := n.connect()
				c.Subscribe(name, destination, "durable", "true")
				n.send(destination, name)
				c.ExpectMessage(name)
				c.SendWithReceipt("DISCONNECT")
			}
		}
		n.Stop()
		d.expectHealthy()
	})
}

// zeroFrom overwrites a file with zeros, from offset to its end.
func (d *dataDir) zeroFrom(path string, offset int64) {
	d.t.Helper()
	info, err := os.Stat(path)
	d.must(err)
	d.must(os.Truncate(path, offset), os.Truncate(path, info.Size()))
}

// TestInterruptedDeletion builds the states that a crash can leave while NATS deletes a stream or a consumer.
func TestInterruptedDeletion(t *testing.T) {
	forEachDataDir(t, func(t *testing.T, d *dataDir, n *node) {
		sets, filesByDir, copies := d.partialConsumers(), map[string][]string{}, t.TempDir()
		filesByDir[n.subscriptionDir("restored", "x-expires", "3600000")] = []string{"o.dat"}
		n.expectResponse("restore?replace=true", n.backup(), http.StatusOK, "")
		var deletedDirs []string
		for i, files := range sets {
			filesByDir[n.subscriptionDir(fmt.Sprint("expiring", i), "x-expires", "3600000")] = files
			deletedDirs = append(deletedDirs, n.subscriptionDir(fmt.Sprint(i)))
		}
		c := n.connect()
		for i, dir := range deletedDirs {
			filesByDir[dir] = sets[i]
			d.must(os.CopyFS(filepath.Join(copies, filepath.Base(dir)), os.DirFS(dir)))
			c.SendWithReceipt("UNSUBSCRIBE", "id", fmt.Sprint(i), "destination", "/topic/kept", "durable", "true")
		}
		c.SendWithReceipt("DISCONNECT")
		// NATS removes meta.inf, and then fails to rename the directory, because the new name is in use.
		n.send("/queue/deleted", "deleted")
		dirs := []string{d.queueDir("deleted")}
		d.must(os.MkdirAll(natstest.StreamDir(d.path, "."+rig.QueueStream("deleted")+"/msgs"), 0o700))
		request, err := http.NewRequest(http.MethodDelete, "http://"+n.ListenerAddr("admin")+"/api/v1/queues/deleted", nil)
		d.must(err)
		response, err := testnet.HTTPClient().Do(request)
		d.must(err)
		d.must(response.Body.Close())
		n.Stop()
		d.forgetCleanStop()
		d.must(os.CopyFS(filepath.Dir(deletedDirs[0]), os.DirFS(copies)))
		for dir, files := range filesByDir {
			d.keepOnly(dir, files...)
			dirs = append(dirs, dir)
		}
		time.Sleep(time.Hour) // The subscriptions cannot have expired earlier.
		d.expectHealthy(dirs...)
	})
}

// TestBackupRefusesSymbolicLink checks that a backup of a stopped node cannot change the original files.
func TestBackupRefusesSymbolicLink(t *testing.T) {
	forEachDataDir(t, func(t *testing.T, d *dataDir, n *node) {
		n.Stop()
		streams, moved := filepath.Dir(d.queueDir("kept")), filepath.Join(d.path, "moved")
		d.must(os.Rename(streams, moved), os.Symlink(moved, streams))
		if err := d.backUp(true); err == nil || !strings.Contains(err.Error(), "symbolic link") {
			t.Errorf("got %v, want an error about the link", err)
		}
	})
}

// expectRefusal checks that a start and a backup fail and name dir.
func (d *dataDir) expectRefusal(dir, change string) {
	d.t.Helper()
	cfg := rig.Config(d.path)
	d.use(&cfg)
	s, err := connector.New(cfg)
	d.must(err)
	if err := s.Start(d.t.Context()); err == nil || !strings.Contains(err.Error(), dir+" ") {
		d.t.Fatalf("%s: got %v, want an error that names %s; shutdown: %v", change, err, dir, s.Shutdown(d.t.Context()))
	}
	if d.isEncrypted {
		return
	}
	if err := d.backUp(false); err == nil || !strings.Contains(err.Error(), dir+" ") {
		d.t.Errorf("%s: backup: got %v, want an error that names %s", change, err, dir)
	}
}

// TestDamagedSubscription checks that a node does not run without a subscription, whose backlog it would delete.
func TestDamagedSubscription(t *testing.T) {
	forEachDataDir(t, func(t *testing.T, d *dataDir, n *node) {
		dir := n.findSubscriptionDir("s")
		// A subscription does not inherit the record of an earlier deletion.
		n.subscriptionDir("again", "x-expires", "3600000")
		c := n.connect()
		c.SendWithReceipt("UNSUBSCRIBE", "id", "again", "destination", "/topic/kept", "durable", "true")
		c.SendWithReceipt("DISCONNECT")
		dirByName := map[string]string{
			"kept": dir, "again": n.subscriptionDir("again"), "expiring": n.subscriptionDir("expiring", "x-expires", "3600000"),
			"stream": filepath.Dir(filepath.Dir(dir)), "used": n.subscriptionDir("used", "x-expires", "120000"),
		}
		// This subscription gets older than its x-expires, with short visits and then with a subscriber that stays.
		for range 2 {
			time.Sleep(90 * time.Second)
			n.subscriptionDir("used")
		}
		n.connect().Subscribe("used", "/topic/kept", "durable", "true")
		time.Sleep(130 * time.Second)
		n.Stop()
		for _, change := range []string{
			"kept meta.inf change", "kept meta.inf remove", "kept meta.sum empty", "kept o.dat remove", "kept o.dat empty",
			"expiring meta.inf remove", "kept o.dat cut", "stream meta.inf remove", "crash",
			"kept meta.inf empty", "kept meta.inf cut", "kept meta.inf remove", "kept meta.sum remove", "kept meta.key remove",
			"again meta.inf remove", "expiring meta.inf empty", "expiring meta.sum remove", "stream meta.inf empty",
			"used meta.inf remove", "kept meta.inf zero", "kept meta.key zero", "stream meta.inf zero", "stream meta.key zero",
		} {
			words := strings.Fields(change)
			if change == "crash" {
				d.forgetCleanStop()
				continue
			} else if words[1] == "meta.key" && !d.isEncrypted {
				continue
			}
			path := filepath.Join(dirByName[words[0]], words[1])
			original, err := os.ReadFile(path)
			d.must(err, os.Remove(path))
			content, isKept := map[string][]byte{
				"empty": nil, "cut": original[:len(original)/2], "change": append(bytes.ReplaceAll(original, []byte("kept"), []byte("kelp")), ' '),
				"zero": make([]byte, len(original)),
			}[words[2]]
			if isKept {
				d.must(os.WriteFile(path, content, 0o600))
			}
			d.expectRefusal(filepath.Dir(path), change)
			d.must(os.WriteFile(path, original, 0o600))
		}
		d.expectHealthy()

		d.must(os.RemoveAll(dirByName["again"]))
		d.expectRefusal(dirByName["again"], "no directory")
		startNode(t, d.use, func(c *connector.Config) { c.Cluster.AllowDamagedData = true }).Stop()
		d.expectHealthy()
	})
}

// TestQueueWithoutSettingsIsKept removes the file that NATS removes first in a deletion, although none was requested.
func TestQueueWithoutSettingsIsKept(t *testing.T) {
	forEachDataDir(t, func(t *testing.T, d *dataDir, n *node) {
		n.Stop()
		d.forgetCleanStop()
		dir := d.queueDir("kept")
		original, err := os.ReadFile(filepath.Join(dir, "meta.inf"))
		d.must(err, os.Remove(filepath.Join(dir, "meta.inf")))
		if !d.isEncrypted {
			if err := d.backUp(false); err == nil || !strings.Contains(err.Error(), dir) {
				t.Errorf("backup: got %v, want an error that names %s", err, dir)
			}
			d.must(d.backUp(true))
		}
		n = startNode(t, d.use)
		if status := n.storeStatus(); status != http.StatusServiceUnavailable {
			t.Errorf("/readyz?store: got %d", status)
		}
		if overview := rig.HTTPGet(t, "http://"+n.ListenerAddr("admin")+"/api/v1/overview"); !strings.Contains(overview, "the directory "+dir) {
			t.Errorf("no warning names %s: %s", dir, overview)
		}
		// A new queue would apply this limit to the old message.
		n.connect().ExpectRefusal(rig.Send("/queue/kept", "new", "x-max-length", "1"), "files on the server are damaged")
		n.Stop()
		d.must(os.WriteFile(filepath.Join(dir, "meta.inf"), original, 0o600))
		d.expectHealthy()

		d.must(os.Remove(filepath.Join(dir, "meta.inf")))
		n = startNode(t, d.use, func(c *connector.Config) { c.Cluster.AllowDamagedData = true })
		c := n.connect()
		c.Subscribe("s", "/queue/kept", "ack", "client")
		c.ExpectMessage("kept")
		n.Stop()
		d.expectHealthy()
	})
}
