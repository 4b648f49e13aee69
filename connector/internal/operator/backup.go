package operator

import (
	"context"
	"errors"
	"io"

	"github.com/natstomp/natstomp/bridge/backup"
	"github.com/natstomp/natstomp/connector/adminapi"
	"github.com/natstomp/natstomp/connector/internal/admin"
)

// Backup implements admin.Server.
func (o *Operator) Backup(ctx context.Context, w io.Writer) error {
	if !o.cfg.Node.IsStarted() {
		return ErrNotStarted
	}
	// The start is audited too, because a caller can keep the part of a backup that it has read.
	audit := o.cfg.Env.Logs.Audit.With("by", admin.CallerName(ctx))
	audit.Info("backup.started")
	summary, err := o.cfg.Node.Backups().Create(ctx, w)
	if err != nil {
		audit.Warn("backup.failed", "err", err)
		return withBackupStatus(err)
	}
	audit.Info("backup.finished", "queues", summary.Queues, "messages", summary.Messages)
	return nil
}

// Restore implements admin.Server.
func (o *Operator) Restore(ctx context.Context, r io.Reader, replace bool, dataFormat int) (adminapi.BackupSummary, error) {
	if !o.cfg.Node.IsStarted() {
		return adminapi.BackupSummary{}, ErrNotStarted
	}
	audit := o.cfg.Env.Logs.Audit.With("by", admin.CallerName(ctx))
	audit.Info("restore.started", "replace", replace)
	summary, err := o.cfg.Node.Backups().Restore(ctx, r, backup.RestoreOptions{Replace: replace, DataFormat: dataFormat})
	if err != nil {
		audit.Warn("restore.failed", "err", err)
		return adminapi.BackupSummary{}, withBackupStatus(err)
	}
	audit.Info("restore.finished", "queues", summary.Queues, "messages", summary.Messages)
	return adminapi.BackupSummary(summary), nil
}

// withBackupStatus gives an error of package backup its HTTP status.
func withBackupStatus(err error) error {
	switch {
	case errors.Is(err, backup.ErrInvalid):
		return badRequestError("%v", err)
	case errors.Is(err, backup.ErrRefused):
		return conflictError("%v", err)
	}
	return err
}
