package deploy_test

import (
	"crypto/tls"
	"fmt"
	"io"
	"net/http"
	"slices"
	"testing"

	"github.com/natstomp/natstomp/test/fixture/poll"
	"github.com/natstomp/natstomp/test/fixture/rig"
	"github.com/natstomp/natstomp/test/fixture/stompclient"
)

// endpoints are the loopback addresses at which clients reach an example. Each has one entry for a load balancer, or
// one for each node.
type endpoints struct {
	stomp, webSocket []string
}

// connect logs in at the first address that accepts the client. Like a client that fails over, it keeps trying.
func connect(t *testing.T, addresses []string, dial func(string) (*stompclient.Conn, error)) *rig.Client {
	t.Helper()
	var conn *stompclient.Conn
	poll.Until(t, func() (err error) {
		for _, address := range addresses {
			if conn, err = dial(address); err != nil {
				continue
			}
			if _, err = conn.Connect("1.2"); err == nil {
				return nil
			}
			conn.Close()
		}
		return err
	})
	return rig.NewClient(t, conn)
}

func dialWebSocket(address string) (*stompclient.Conn, error) {
	return stompclient.DialWebSocket("ws://" + address + "/stomp")
}

// waitUntilOK waits until a GET request returns status 200. Like a Kubernetes probe, it accepts any certificate.
func waitUntilOK(t *testing.T, url string) {
	t.Helper()
	client := http.Client{Timeout: poll.Timeout, Transport: &http.Transport{
		DisableKeepAlives: true, TLSClientConfig: &tls.Config{InsecureSkipVerify: true},
	}}
	poll.Until(t, func() error {
		resp, err := client.Get(url)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s: %s: %s", url, resp.Status, body)
		}
		return err
	})
}

// checkSurvivesStop sends a message, stops the containers, and sends another one. It then receives both over WebSocket.
// The queue is named after the first container.
func checkSurvivesStop(t *testing.T, e endpoints, containers ...*container) {
	t.Helper()
	queue := "/queue/without-" + containers[0].name()
	connect(t, e.stomp, stompclient.Dial).SendFrameWithReceipt(rig.Send(queue, "before"))
	for _, c := range containers {
		c.stop(t)
	}
	connect(t, e.stomp, stompclient.Dial).SendFrameWithReceipt(rig.Send(queue, "after"))
	webSocket := slices.Clone(e.webSocket)
	slices.Reverse(webSocket) // Use another node than the producer, if the client can choose.
	consumer := connect(t, webSocket, dialWebSocket)
	consumer.Subscribe("1", queue)
	consumer.ExpectMessage("before")
	consumer.ExpectMessage("after")
}
