package cluster_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/tier"
)

// pinnedDurableStore adds a flow whose pins fill the store of durable subscriptions. It kills a node while that moves
// the pins to their dead-letter queues, and again while it redrives them. In a cluster, the leaders then change during
// further moves.
func (s *scenario) pinnedDurableStore(node int) {
	s.restartWithConfig(node, "store: {max_bytes: "+tier.Pick("8MiB", "32MiB")+"}")
	f := pinFlow(len(s.pinQueues), tier.Pick(8<<10, 32<<10))
	queues := []string{hr.Channel("dlq.Consumer.a.VirtualTopic." + f.name), hr.Channel("dlq.VirtualTopic." + f.name)}
	s.pinQueues = append(s.pinQueues, queues...)
	s.addFlow(f)

	s.killAndStart(s.waitForPinMove(f))
	s.waitForReceipts()
	for _, queue := range queues {
		s.waitUntil(func() error {
			count := redrive(s.nodes[node].AdminAddr, queue, selectFewPins(s.nodes[node].AdminAddr, queue))
			if s.redrivenCount += count; count == 0 {
				return fmt.Errorf("%s has no dead letters", queue)
			}
			return nil
		})
	}

	mover := s.waitForPinMove(f)
	if s.is(embeddedCluster) {
		s.movedLeaders(mover)
	}
	address, movedCount := s.nodes[mover].AdminAddr, make(chan int)
	first, second := selectFewPins(address, queues[0]), selectFewPins(address, queues[1])
	go func() { movedCount <- redrive(address, queues[0], first) + redrive(address, queues[1], second) }()
	s.sleep(0, 50*time.Millisecond)
	s.killAndStart(mover)
	s.redrivenCount += <-movedCount

	f.hasEnded.Store(true)
	s.waitForReceipts()
	s.restartWithConfig(node, "")
	s.startConsumer(f.outputs[0], nil)
	s.redrivePins()
}

// waitForPinMove returns a node as soon as it has moved another pin. Its next moves follow at once. The time until
// then depends on the rate of f, so only a stall of f fails the test.
func (s *scenario) waitForPinMove(f *flow) int {
	counts, start := map[int]int{}, time.Now()
	for ; time.Since(start) < maxStall || s.checkProgress("receipts", s.newestReceipted, time.Now().Add(-maxStall), f) == nil; time.Sleep(50 * time.Millisecond) {
		for node, server := range s.nodes {
			count, err := strconv.Atoi(rig.Metric(s.t, server.AdminAddr, `natstomp_dead_letters_total{reason="store_full"}`))
			must(s.t, err)
			if previous, ok := counts[node]; ok && count > previous {
				s.logf("%s has moved %d pins since its start", s.nodeName(node), count)
				return node
			}
			counts[node] = count
		}
	}
	s.t.Fatalf("%s the flow %s has stalled, and no pin was moved", clock(time.Now()), f)
	return 0
}

// redrivePins tries once to redrive all pins. The recovery of a move can add one at any time.
func (s *scenario) redrivePins() {
	for _, queue := range s.pinQueues {
		s.redrivenCount += redrive(s.nodes[0].AdminAddr, queue, adminapi.RedriveRequest{})
	}
}

// redriveClient keeps no connection to a node that may be killed.
var redriveClient = http.Client{Transport: &http.Transport{DisableKeepAlives: true}}

// selectFewPins selects the oldest dead letters of a queue, or none if it cannot list them. Redriven pins stay unacked.
// With more than about 20, their subscription would count as a backlog, and rightly keep the store full.
func selectFewPins(adminAddress, queue string) adminapi.RedriveRequest {
	request := adminapi.RedriveRequest{IDs: []string{}}
	response, err := redriveClient.Get("http://" + adminAddress + "/api/v1/queues/" + queue + "/messages?limit=8")
	if err != nil {
		return request
	}
	defer response.Body.Close()
	var list adminapi.MessageList
	_ = json.NewDecoder(response.Body).Decode(&list) // An error response has no messages.
	for _, m := range list.Messages {
		request.IDs = append(request.IDs, m.ID)
	}
	return request
}

// redrive returns the number of moved messages, or 0 if the request fails.
func redrive(adminAddress, queue string, request adminapi.RedriveRequest) int {
	body, _ := json.Marshal(request) // The struct can always be encoded.
	response, err := redriveClient.Post("http://"+adminAddress+"/api/v1/queues/"+queue+"/redrive", "application/json", bytes.NewReader(body))
	if err != nil {
		return 0
	}
	defer response.Body.Close()
	var result adminapi.RedriveResult
	_ = json.NewDecoder(response.Body).Decode(&result) // An error response has no count.
	return result.MovedCount
}
