package stream

import (
	"log/slog"
	"testing"
	"time"

	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/natstest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// TestAfterOutageRunsAgain checks that AfterOutage is called again if another reconnect happens while it is running.
func TestAfterOutageRunsAgain(t *testing.T) {
	t.Parallel()
	cfg := config.DefaultNATS()
	cfg.Embedded = config.EmbeddedNATS{StoreDir: natstest.StoreDir(t), Listen: "off", Durability: config.DurabilityMemory}
	b, err := broker.Start(t.Context(), cfg, broker.Options{Logger: slog.New(slog.DiscardHandler), MaxPayload: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := b.Stop(time.Minute, broker.DeliveryWatermarks{}); err != nil {
			t.Error(err)
		}
	}()
	callbackStarted, releaseCallback := make(chan struct{}), make(chan struct{})
	c := New(Config{Broker: b, Logger: slog.New(slog.DiscardHandler), AfterOutage: func() {
		callbackStarted <- struct{}{}
		<-releaseCallback
	}})
	c.Start()
	defer c.Stop()
	c.handleReconnect()
	<-callbackStarted
	c.handleReconnect()
	c.handleReconnect()
	releaseCallback <- struct{}{}
	select {
	case <-callbackStarted:
		releaseCallback <- struct{}{}
	case <-time.After(poll.Timeout):
		t.Error("AfterOutage was not called for the second outage")
	}
}
