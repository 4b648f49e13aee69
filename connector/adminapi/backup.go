package adminapi

import "time"

// BackupSummary describes the content of a backup.
type BackupSummary struct {
	StartedAt     time.Time `json:"started_at"`
	Queues        int       `json:"queues"`
	Messages      uint64    `json:"messages"`
	Subscriptions int       `json:"subscriptions"`
	Transactions  int       `json:"transactions"`
}

// BackupFailurePrefix starts the last line of a backup that has failed after the response began.
const BackupFailurePrefix = "\nnatstomp backup failed: "
