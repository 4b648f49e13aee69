package stream

import (
	"log/slog"
	"testing"
	"time"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/test/fixture/brokertest"
	"github.com/natstomp/natstomp/test/fixture/poll"
)

// TestAfterOutageRunsAgain checks that AfterOutage is called again if another reconnect happens while it is running.
func TestAfterOutageRunsAgain(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, config.DurabilityMemory)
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
