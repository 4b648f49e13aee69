package soak_test

import (
	"bytes"
	"fmt"
	"strconv"
	"testing"
	"time"

	"github.com/natstomp/natstomp/test/fixture/testserver"
)

const (
	// healthyReaderCount is the number of subscribers that read normally. A subscriber that has stopped reading must
	// not delay them.
	healthyReaderCount = 50
	// sendInterval is the time between two sends.
	sendInterval = 4 * time.Millisecond
)

// maxExtraLatency is the extra delay that a misbehaving client may cause for other clients. The tests measure a
// latency, or the time between two messages, with and without the misbehaving client. The results may differ by at most
// this duration.
var maxExtraLatency = extendForRaceDetector(100 * time.Millisecond)

// arrivalGapMeter measures the longest gap between message arrivals.
type arrivalGapMeter struct {
	lastArrival time.Time
	maxGap      time.Duration
}

// recordArrival records that a message has just arrived.
func (g *arrivalGapMeter) recordArrival() {
	now := time.Now()
	if !g.lastArrival.IsZero() {
		g.maxGap = max(g.maxGap, now.Sub(g.lastArrival))
	}
	g.lastArrival = now
}

// compareArrivalGaps checks that a client that has stopped reading does not delay other clients. runBaseline runs
// without such a client, and runWithStalledReader runs with one. Each returns the longest gap between two messages. In
// at least two of three rounds, the gap with the stalled reader must exceed the baseline by no more than
// maxExtraLatency.
//
// Unrelated load on the machine can also cause gaps. compareArrivalGaps therefore measures the latency of a second,
// idle server at the same time. If that latency is longer than the result of runBaseline, it becomes the baseline.
func compareArrivalGaps(t *testing.T, runBaseline func() time.Duration, runWithStalledReader func(round int) time.Duration) {
	t.Helper()
	idleServerClient := newEchoClient(t, testserver.Start(t))
	passedRounds, failedRounds := 0, 0
	for round := 1; passedRounds < 2 && failedRounds < 2; round++ {
		baselineGap, gapWithStalledReader := runBaseline(), time.Duration(0)
		idleServerClient.measureP99Latency(t, func() { gapWithStalledReader = runWithStalledReader(round) })
		idleServerMaxLatency := quantile(idleServerClient.latencies, 1)
		t.Logf("round %d: largest gap %v idle, %v beside a reader that does not read (machine: %v)", round, baselineGap, gapWithStalledReader, idleServerMaxLatency)
		if gapWithStalledReader <= max(baselineGap, idleServerMaxLatency)+maxExtraLatency {
			passedRounds++
		} else {
			failedRounds++
		}
	}
	if failedRounds > 1 {
		t.Errorf("in two of three rounds the longest gap exceeded the baseline by more than %v", maxExtraLatency)
	}
}

// makeNumberedPayload returns a body of the given size that starts with the round and the message number.
func makeNumberedPayload(size, round, number int) []byte {
	b := fmt.Appendf(nil, "%d:%d ", round, number)
	return append(b, bytes.Repeat([]byte{'x'}, max(0, size-len(b)))...)
}

// parsePayload returns the round and the message number of a body created by makeNumberedPayload.
func parsePayload(body []byte) (round, number int, err error) {
	prefix, _, _ := bytes.Cut(body, []byte{' '})
	roundText, numberText, found := bytes.Cut(prefix, []byte{':'})
	if !found {
		return 0, 0, fmt.Errorf("body %.40q was not created by payload", body)
	}
	if round, err = strconv.Atoi(string(roundText)); err == nil {
		number, err = strconv.Atoi(string(numberText))
	}
	return round, number, err
}
