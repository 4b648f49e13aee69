package broker

import (
	"context"
	"log/slog"
	"sync"

	"github.com/nats-io/nats-server/v2/server"
)

// adjustBlockSizes is nil unless EnableSmallBlocks was called.
var adjustBlockSizes func(context.Context, *server.Server, *slog.Logger)

// EnableSmallBlocks runs adjust beside each embedded server of this process. The context ends when the server stops.
//
// Only the natstomp program calls it, before Start. adjust depends on unexported fields of nats-server, and a library
// does not control the version of that module.
func EnableSmallBlocks(adjust func(context.Context, *server.Server, *slog.Logger)) {
	adjustBlockSizes = adjust
}

// startBlockSizing runs adjustBlockSizes, if there is one, until stop is called.
func (b *Broker) startBlockSizing() (stop func()) {
	var wg sync.WaitGroup
	ctx, cancel := context.WithCancel(context.Background())
	if adjustBlockSizes != nil {
		wg.Go(func() { adjustBlockSizes(ctx, b.srv, b.log) })
	}
	return func() { cancel(); wg.Wait() }
}
