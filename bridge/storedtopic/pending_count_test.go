package storedtopic_test

import (
	"bytes"
	"encoding/json"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/bridge/queue"
	"github.com/natstomp/natstomp/bridge/storedtopic"
	"github.com/natstomp/natstomp/bridge/stream"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/test/fixture/bridgetest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// hidePendingCount simulates a queue whose messages JetStream has stored, but not yet counted as pending. The queue's
// consumer reports no pending messages and responds "no messages" to pulls that do not wait. The first pull that
// waits gets nothing either, as from a replica that lags.
func hidePendingCount(node *bridgetest.Node, srv *server.Server, channel string) {
	node.T.Helper()
	var hasWaited atomic.Bool
	handlers := map[string]nats.MsgHandler{
		"INFO": func(m *nats.Msg) {
			response, err := node.Conn.Request("forwarded.INFO", m.Data, poll.Timeout)
			var info map[string]any
			if err != nil || json.Unmarshal(response.Data, &info) != nil {
				return // The test has closed the connection, or the caller's request times out.
			}
			info["num_pending"] = 0
			data, _ := json.Marshal(info)
			_ = m.Respond(data)
		},
		"MSG.NEXT": func(m *nats.Msg) {
			if bytes.Contains(m.Data, []byte("no_wait")) || !hasWaited.Swap(true) {
				_ = m.RespondMsg(&nats.Msg{Header: nats.Header{"Status": {"404"}}})
			} else {
				_ = node.Conn.PublishRequest("forwarded.MSG.NEXT", m.Reply, m.Data)
			}
		},
	}
	for api, handler := range handlers {
		account, subject := srv.GlobalAccount(), "$JS.API.CONSUMER."+api+"."+queue.StreamName(channel)+"."+stream.DurableName
		_, err := node.Conn.Subscribe("intercepted."+api, handler)
		err = errors.Join(err, node.Conn.Flush(), account.AddMapping(subject, "intercepted."+api), account.AddMapping("forwarded."+api, subject))
		if err != nil {
			node.T.Fatal(err)
		}
	}
}

// TestOperationsWithLaggingPendingCount checks that a move, a redrive and a purge include the messages that were stored
// just before they started, even if the count stays wrong, as after a crash of a cluster.
func TestOperationsWithLaggingPendingCount(t *testing.T) {
	t.Parallel()
	for name, operation := range map[string]func(*bridgetest.Node) (count int, err error){
		"move": func(node *bridgetest.Node) (int, error) {
			result, err := node.NewRedoLog(&bridgetest.LogBuffer{}).Move(t.Context(), "dlq.x", node.Route("/queue/y", router.Send), transaction.Selection{})
			return result.MovedCount, err
		},
		"redrive": func(node *bridgetest.Node) (int, error) {
			result, err := node.NewRedoLog(&bridgetest.LogBuffer{}).Redrive(t.Context(), "dlq.x", transaction.Selection{})
			return result.MovedCount, err
		},
		"purge": func(node *bridgetest.Node) (int, error) {
			result, err := storedtopic.PurgeConsumer(node.Broker, node.Streams, queue.StreamName("dlq.x"), stream.DurableName, 0, poll.Timeout)
			return int(result.Count), err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			srv := bridgetest.StartNATS(t)
			node := bridgetest.NewNodeOnServer(t, srv, nil)
			for range 3 {
				node.StoreDeadLetter("letter")
			}
			hidePendingCount(node, srv, "dlq.x")
			if count, err := operation(node); count != 3 || err != nil {
				t.Errorf("got %d messages and the error %v, want 3 messages", count, err)
			}
		})
	}
}
