package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/broker"
	"github.com/natstomp/natstomp/bridge/internal/nodestore"
	"github.com/natstomp/natstomp/bridge/transaction"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/router"
)

// Directory is the data directory of a node that is not running.
type Directory struct {
	Path string
	// TempDir is where the temporary copy of the directory goes. If it is empty, os.TempDir is used.
	TempDir string
	// Destinations is needed to recognize the queues whose streams an operator has created.
	Destinations config.Destinations
	// AllowDamage saves the remaining messages of a directory that is known to have lost some.
	AllowDamage bool
}

// Create writes a backup of the directory to w. It runs a NATS server that nobody can log in to on a temporary copy,
// and migrates that copy. It does not start the Bridge, so no setting is applied to the streams, and no message moves.
func (d Directory) Create(ctx context.Context, w io.Writer) (err error) {
	r, err := router.New(d.Destinations)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(d.TempDir, ".natstomp-data-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	damagedFiles, err := broker.CopyStore(ctx, dir, d.Path, maxEntryBytes, d.AllowDamage)
	if err != nil {
		return err
	}
	log := slog.New(slog.DiscardHandler)
	b, err := broker.Start(ctx, broker.Config{
		Embedded: config.EmbeddedNATS{StoreDir: dir, Listen: "off", Durability: config.DurabilityOS}, PublishTimeout: time.Minute,
	}, broker.Options{Logger: log, MaxPayload: maxEntryBytes, Cluster: config.Cluster{AllowDamagedData: true}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.Stop(time.Minute, broker.DeliveryWatermarks{})) }()
	damage := nodestore.RecordedLoss(d.Path)
	if damagedFiles = append(damagedFiles, b.DamagedFiles...); len(damagedFiles) > 0 {
		damage = strings.Replace(damagedFiles[0].String(), b.StoreDir(), d.Path, 1)
	}
	if damage != "" && !d.AllowDamage {
		return fmt.Errorf("%s; to save the remaining messages, add --cluster-allow-damaged-data", damage)
	}
	for _, damage := range b.DamagedFiles {
		if damage.IsUnloaded() { // Remove it from the copy, so that the other streams can be saved.
			if err := os.RemoveAll(damage.Path); err != nil {
				return err
			}
		}
	}
	br := bridge.New(bridge.Config{Broker: b, Router: r, Logger: log})
	defer br.Streams.Stop()
	redo := transaction.New(transaction.Config{Broker: b, Bridge: br})
	n := New(Config{Broker: b, Bridge: br, Redo: redo, Router: r, Logger: log})
	if err := n.MigrateDirectory(ctx); err != nil {
		return err
	}
	_, err = n.write(ctx, w, bridge.ReadLimitsFile(d.Path))
	return err
}
