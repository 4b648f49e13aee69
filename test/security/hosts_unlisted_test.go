package security_test

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	natsserver "github.com/nats-io/nats-server/v2/server"

	"github.com/natstomp/natstomp/connector"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/rig"
)

// expectHostRefused checks that a CONNECT to a host gets an ERROR that names the setting.
func (s *policyServer) expectHostRefused(host string) {
	s.t.Helper()
	c := s.dial("tcp")
	c.SendCommand("CONNECT", "accept-version", "1.2", "login", "ann", "host", host)
	if text := c.ExpectError("header host is").Get("message"); !strings.Contains(text, "destinations.hosts") {
		s.t.Errorf("%s: the error does not name the setting: %s", host, text)
	}
}

func TestUnlistedHosts(t *testing.T) {
	t.Parallel()
	const addresses = "/ localhost LocalHost:61613 127.0.0.1 10.0.0.7:61613 ::1 [::1]:61613 "
	for _, tt := range []struct{ dialect, listed, inDefaultHost, refused string }{
		{"rabbitmq", "", addresses + "production /production", "staging /staging Production mq.example.com"},
		{"rabbitmq", "", addresses + "mq.example.com", "production"},
		{"rabbitmq", "shop", "/", "production Shop /hr localhost"},
		{"strict", "shop", addresses + "mq.example.com production", "/production /Shop"},
		{"strict", "", addresses + "/production /staging", ""},
		{"activemq", "shop", addresses + "/production staging", ""},
		{"activemq", "", addresses + "/production staging", ""},
	} {
		t.Run(tt.dialect+" "+tt.listed, func(t *testing.T) {
			t.Parallel()
			s := startHostServer(t, func(cfg *connector.Config) {
				cfg.Headers.Dialect = tt.dialect
				cfg.Destinations.Hosts = strings.Fields(tt.listed)
			})
			if tt.dialect == "rabbitmq" {
				s.expectHostRefused(strings.Repeat("x", 256))
			}
			c := s.loginAs("ann")
			c.Subscribe("1", "/queue/a")
			for host := range strings.FieldsSeq(tt.inDefaultHost) {
				s.loginTo(host, "ann").PublishWithReceipt("/queue/a", host)
				c.ExpectMessage(host)
			}
			for host := range strings.FieldsSeq(tt.refused) {
				s.expectHostRefused(host)
			}
		})
	}
}

// TestNameOfDefaultHostIsStored restarts a node, and then follows both pieces of advice in its ERROR.
func TestNameOfDefaultHostIsStored(t *testing.T) {
	t.Parallel()
	dir := natstest.StoreDir(t)
	defaultHost := ""
	start := func(hosts ...string) *policyServer {
		return startHostServer(t, func(cfg *connector.Config) {
			cfg.Headers.Dialect = "rabbitmq"
			cfg.Destinations.Hosts = hosts
			cfg.Destinations.DefaultHost = defaultHost
			cfg.NATS.Embedded.StoreDir = dir
		})
	}
	s := start()
	s.loginTo("production", "ann").PublishWithReceipt("/queue/a", "order")
	s.Stop()

	s = start()
	s.expectHostRefused("staging")
	s.Stop()

	s = start("staging")
	staging := s.loginTo("staging", "ann")
	staging.Subscribe("1", "/queue/a")
	production := s.loginTo("production", "ann")
	production.Subscribe("1", "/queue/a")
	production.ExpectMessage("order")
	staging.ExpectIdle()
	s.expectHostRefused("test")
	s.Stop()

	defaultHost = "live"
	s = start()
	s.loginTo("/live", "ann").PublishWithReceipt("/queue/b", "renamed")
	c := s.loginTo("/", "ann")
	c.Subscribe("1", "/queue/b")
	c.ExpectMessage("renamed")
	s.expectHostRefused("production")
}

// TestNodesAgreeOnNameOfDefaultHost lets the clients of two nodes use different names at the same time.
func TestNodesAgreeOnNameOfDefaultHost(t *testing.T) {
	t.Parallel()
	url := natstest.Start(t, &natsserver.Options{Host: "127.0.0.1", Port: -1, JetStream: true}).ClientURL()
	var nodes []string
	for range 2 {
		nodes = append(nodes, rig.Start(t, func(cfg *connector.Config) {
			cfg.Headers.Dialect = "rabbitmq"
			cfg.NATS.URL = url
		}).ListenerAddr("tcp"))
	}
	var acceptedCount atomic.Int32
	var wg sync.WaitGroup
	for i := range 8 {
		wg.Go(func() {
			conn, err := rig.Open(nodes[i%2], "host", fmt.Sprint("team", i))
			if err == nil {
				acceptedCount.Add(1)
				_ = conn.Close()
			} else if !strings.Contains(err.Error(), "destinations.hosts") {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if got := acceptedCount.Load(); got != 1 {
		t.Errorf("%d names were accepted, want 1", got)
	}
}
