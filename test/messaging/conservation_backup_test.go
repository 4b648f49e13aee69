package messaging_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/bubble"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// TestConservationOfBackups takes the steps of TestConservation while a backup waits for its reader. It checks that a
// server that restores the backup has exactly the messages that the ledger expects at the end of the backup.
func TestConservationOfBackups(t *testing.T) {
	t.Parallel()
	for seed := range tier.Pick[uint64](2, 100) {
		t.Run(fmt.Sprint(seed+1), bubble.Wrap(func(t *testing.T) { newScenario(t, seed+1).runWithBackups() }))
	}
}

func (s *scenario) runWithBackups() {
	const roundCount, stepsPerBackup, maxStall = 3, 20, 30 * time.Second
	steps := slices.Concat(
		slices.Repeat([]func(){s.sendToQueue, s.work, s.transact}, 4),
		slices.Repeat([]func(){s.sendToTopic, s.joinQueue, s.joinBacklog, s.operate, s.endTransaction}, 2),
		[]func(){s.leave, s.createQueue, s.operateOnBacklog, func() { time.Sleep(time.Second) }},
	)
	stepCount := uint64(0)
	take := func(step func()) {
		stepCount++
		s.rand = rand.New(rand.NewPCG(s.seed, stepCount))
		step()
		s.observe()
	}
	takeRandom := func() { take(func() { pick(s.rand, steps...)() }) }
	for range roundCount {
		take(s.restart)
		for range stepsPerBackup {
			takeRandom()
		}
		// The snapshot of a stream has more than 100 bytes, so the backup stops before it has read the last one.
		streamCount, startedAt := len(s.queues), time.Now()
		if streamCount == 0 {
			continue
		}
		backup := rig.StartBackup(s.t, s.adminAddr())
		backup.Read(100 * s.rand.IntN(streamCount))
		s.record("backup started")
		for i := 0; i < stepsPerBackup && time.Since(startedAt) < maxStall; i++ {
			takeRandom()
		}
		s.checkBackup(backup.Finish())
	}
}

// checkBackup restores a backup on a new server with the same settings. No client has acted since the backup's moment,
// but messages may have expired or moved on either server.
func (s *scenario) checkBackup(file []byte) {
	s.record("backup finished")
	target := &scenario{ledger: ledger{t: s.t, messages: s.messages, counts: map[string]int{}}, storeDir: natstest.StoreDir(s.t)}
	s.must(target.configure(s.settings))
	defer target.stop()
	s.must(target.server.Start(s.t.Context()))
	poll.Until(s.t, target.server.Ready)
	status, response := requestAdminAPI(s.t, target.adminAddr(), "POST", "restore?replace=true", string(file))
	if status != http.StatusOK {
		s.failf("restore", "got %d %s", status, response)
	}
	conn, js := natstest.Connect(s.t, target.server.Status().NATS.ClientAddress)
	defer conn.Close()
	target.js = js
	var restored []*stay
	for _, q := range target.readStreams() {
		restored = append(restored, q.stays...)
	}
	s.observe()
	for _, stored := range restored {
		switch other := findStay(restored, stored.trackedMessage); {
		case other != stored:
			s.failf(stored.id, "was restored in both %s and %s", stored.queue, other.queue)
		case stored.isUncommitted:
			s.failf(stored.id, "was restored without a COMMIT")
		case !stored.ackedAt.IsZero():
			s.failf(stored.id, "was acked, but restored in %s", stored.queue)
		}
	}
	for _, m := range s.messages {
		isInQueue := findStay(restored, m) != nil
		if m.isOwed && !isInQueue && m.nackedIn == nil {
			s.failf(m.id, "is missing from the backup")
		}
		if (m.isOwed || len(m.owedTo) > 0) && !isInQueue && findStay(target.topics.stays, m) == nil {
			s.failf(m.id, "is missing from the subscriptions in the backup")
		}
	}
}
