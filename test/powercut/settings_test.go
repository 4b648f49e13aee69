//go:build linux

package powercut

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
	"github.com/natstomp/natstomp/test/fixture/testnet"
	"github.com/natstomp/natstomp/test/fixture/testserver"
)

// settingsRoundCount is the number of rounds of changeSettings.
const settingsRoundCount = 20

// settingsRound records one round of changeSettings.
type settingsRound struct {
	startedAtDiskOp, endedAtDiskOp uint64
	// backlog is the message that waits for the round's durable subscription, and in its queue.
	backlog messageHistory
}

// roundName returns the name of a round's topic and queue.
func roundName(round int) string { return fmt.Sprint("round", round) }

// TestSettingsOverPowerCuts cuts the power while the settings of streams and consumers change, and other queues cause
// frequent syncs.
func TestSettingsOverPowerCuts(t *testing.T) {
	for _, name := range []string{"xfs fsync", "ext4 fsync", "xfs os", "ext4 os", "xfs fsync encrypted", "ext4 os encrypted"} {
		t.Run(name, func(t *testing.T) {
			words := strings.Fields(name)
			s := startServerOnSimulatedDisk(t, words[0], words[1])
			l := &workload{disk: s.disk, srv: s.srv}
			if words[1] == "os" {
				l.allowedLossPeriod = 4 * time.Second
			}
			l.runSettingsChanges(t)
			s.stop()
			if t.Failed() {
				t.Fatalf("the log of natstomp:\n%s", s.srv.LogTail(50))
			}
			cutPoints := make([]uint64, *powerCutCount/4)
			for i := range cutPoints {
				r := l.settingsRounds[cutRandom.IntN(len(l.settingsRounds))]
				cutPoints[i] = s.afterFlushes(r.startedAtDiskOp+cutRandom.Uint64N(r.endedAtDiskOp-r.startedAtDiskOp+1), i%2)
			}
			copy(cutPoints[:len(cutPoints)/2], s.findSettingsWrites(l.settingsRounds[0].startedAtDiskOp))
			slices.Sort(cutPoints)
			s.simulatePowerCuts(cutPoints, func(cutPoint uint64, survivalMode cacheSurvivalMode, content []byte) {
				r := l.checkDiskImage(t, cutPoint, content)
				t.Logf("cut after %6d operations, %s of the cache kept: %+v", cutPoint, survivalMode, r)
			})
		})
	}
}

// findSettingsWrites returns moments just before or after unencrypted settings were written, in random order. It omits
// those before firstDiskOp.
func (d *disk) findSettingsWrites(firstDiskOp uint64) (cutPoints []uint64) {
	for i := firstDiskOp; i < uint64(len(d.log)); i++ {
		if bytes.HasPrefix(d.log[i].data, []byte(`{"Created":`)) {
			cutPoints = append(cutPoints, d.afterFlushes(i, cutRandom.IntN(2)))
		}
	}
	cutRandom.Shuffle(len(cutPoints), func(i, j int) { cutPoints[i], cutPoints[j] = cutPoints[j], cutPoints[i] })
	return cutPoints
}

// runSettingsChanges changes settings while a few queues become empty over and over.
func (l *workload) runSettingsChanges(t *testing.T) {
	t.Helper()
	var clients sync.WaitGroup
	defer clients.Wait()
	for i := range queueCount {
		q := &smallQueue{load: l, index: i, sender: rig.Connect(t, l.srv.TCPAddr), consumer: rig.Connect(t, l.srv.TCPAddr)}
		q.consumer.Subscribe("s", queueName(i), "ack", "client-individual")
		clients.Go(func() {
			if err := q.passMessages(30 * time.Millisecond); err != nil {
				t.Errorf("queue %d: %v", i, err)
			}
		})
	}
	var isDone atomic.Bool
	defer isDone.Store(true)
	for range 4 { // Each unrelated sync can put a rename on disk.
		clients.Go(func() {
			for !isDone.Load() && !t.Failed() {
				l.commitJournal(t, time.Millisecond)
			}
		})
	}
	if err := l.changeSettings(); err != nil {
		t.Error(err)
	}
}

// changeSettings changes the settings of streams and consumers in each way that clients and operators have.
func (l *workload) changeSettings() error {
	for i := range settingsRoundCount {
		r := settingsRound{startedAtDiskOp: l.disk.opCount.Load()}
		c, err := rig.Open(l.srv.TCPAddr)
		if err != nil {
			return err
		}
		topic, queue := "/topic/"+roundName(i), "/queue/"+roundName(i)
		for _, f := range []stompclient.Frame{
			rig.Subscribe("durable", topic, "durable", "true"), // This adds a subject to the stream of all subscriptions.
			rig.Frame("UNSUBSCRIBE", "id", "durable"),
			rig.Subscribe("temporary", queue+"-temporary", "auto-delete", "true"),
			rig.Send(topic, "backlog"),
			rig.Send(queue, "backlog"),
		} {
			err = errors.Join(err, c.Confirm(f, poll.Timeout))
		}
		r.backlog = messageHistory{receiptedAtDiskOp: l.disk.opCount.Load(), receiptTime: time.Now()}
		err = errors.Join(err, c.Close(), callAdminAPI(l.srv, http.MethodPatch, "queues/"+roundName(i), `{"max_length": "1000"}`))
		if err = errors.Join(err, l.pauseAndResume()); err != nil {
			return err
		}
		r.endedAtDiskOp = l.disk.opCount.Load()
		l.settingsRounds = append(l.settingsRounds, r)
		time.Sleep(100 * time.Millisecond)
	}
	return nil
}

// pauseAndResume changes the settings of a consumer on disk, that of a virtual topic's queue.
func (l *workload) pauseAndResume() error {
	c, err := rig.Open(l.srv.TCPAddr)
	if err != nil {
		return err
	}
	defer c.Close()
	const name = "Consumer.a.VirtualTopic.paused"
	return errors.Join(c.Confirm(rig.Subscribe("s", "/queue/"+name), poll.Timeout),
		callAdminAPI(l.srv, http.MethodPost, "queues/"+name+"/pause", ""), callAdminAPI(l.srv, http.MethodPost, "queues/"+name+"/resume", ""))
}

func callAdminAPI(srv *testserver.Server, method, path, body string) error {
	request, err := http.NewRequest(method, "http://"+srv.AdminAddr+"/api/v1/"+path, strings.NewReader(body))
	if err != nil {
		return err
	}
	request.Header.Set("Content-Type", "application/json")
	response, err := testnet.HTTPClient().Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s: %s", method, path, response.Status)
	}
	return nil
}

// readBacklogs checks that the subscriptions and queues of changeSettings work, and counts their lost messages.
func (l *workload) readBacklogs(t *testing.T, srv *testserver.Server, cutPoint uint64, r *powerCutResult) {
	t.Helper()
	for i, round := range l.settingsRounds {
		if round.startedAtDiskOp > cutPoint {
			break
		}
		for destination, headerPairs := range map[string][]string{"/topic/" + roundName(i): {"durable", "true"}, "/queue/" + roundName(i): nil} {
			c := rig.Connect(t, srv.TCPAddr)
			c.SendFrame(rig.Subscribe("durable", destination, headerPairs...))
			c.Publish(destination, "end")
			if string(c.ExpectFrame("MESSAGE").Body) != "backlog" && round.backlog.receiptedAtDiskOp <= cutPoint && l.mustSurvive(round.backlog, cutPoint) {
				t.Logf("%s has lost its message", destination)
				r.LostCount++
			}
			_ = c.Close()
		}
	}
}
