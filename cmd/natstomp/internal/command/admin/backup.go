package admin

import (
	"archive/zip"
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/natstomp/natstomp/bridge/backup"
	"github.com/natstomp/natstomp/cmd/natstomp/internal/cli"
	"github.com/natstomp/natstomp/connector/adminapi"
)

// describeBackup returns the content of a backup in a few words.
func describeBackup(s adminapi.BackupSummary) string {
	text := cli.FormatCount(s.Messages, "message") + ", " + cli.FormatCount(s.Queues, "queue") + ", " +
		cli.FormatCount(s.Subscriptions, "durable subscription")
	if s.Transactions > 0 {
		text += ", " + cli.FormatCount(s.Transactions, "unfinished transaction")
	}
	return text
}

// NewBackupCommand returns the backup command, which saves the stored messages in a file.
func NewBackupCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "backup FILE",
		Short: "Save all stored messages in a file",
		Long: `Save the queues, stored topics and durable subscriptions of a running server or
cluster in FILE. The backup is the state of one moment near its end, for which
clients pause briefly. It has every message that was receipted before it began
and has not been consumed, even if the message moves between queues meanwhile.

Only your user can read FILE. An existing FILE is replaced once the new backup is
complete and verified. The configuration and users files are not included.

If FILE is "-", the backup goes to standard output and its checksums are not
verified. If the exit code is not 0, the output is incomplete.

With --data-dir, the command needs no server. It reads the data directory of a
stopped node, such as the last node of a cluster, and leaves the data unchanged.
It needs room for a copy of the directory beside FILE, or in $TMPDIR for "-".`,
		Example: "  natstomp backup natstomp-backup.zip\n  natstomp backup - | gpg --encrypt -r ops > natstomp-backup.zip.gpg",
		Args:    exactlyOneArg("file", "example: natstomp backup natstomp-backup.zip"),
	}
	dataDir := c.Flags().String("data-dir", "", "back up the data `directory` of a stopped node")
	return withClient(c, p, func(api *Client, args []string) error {
		// Handle the signals, so that the temporary files are removed.
		ctx, stop := signal.NotifyContext(c.Context(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		context.AfterFunc(ctx, stop) // A second signal also ends a write that blocks.
		create := api.downloadBackup
		if *dataDir != "" {
			config, err := api.configSource.Lookup("destinations")
			if err != nil {
				return err
			}
			dir := backup.Directory{Path: *dataDir, Destinations: config.Destinations, AllowDamage: config.Cluster.AllowDamagedData}
			if args[0] != "-" {
				dir.TempDir = filepath.Dir(args[0])
			}
			create = dir.Create
		}
		if args[0] == "-" {
			if cli.IsTerminal(api.Stdout) {
				return cli.NewUsageError(c, errors.New("standard output is a terminal; redirect it, or name a file"))
			}
			return create(ctx, api.Stdout)
		}
		summary, err := saveBackup(ctx, args[0], create)
		if err != nil {
			return err
		}
		_, err = fmt.Fprintf(api.Stdout, "Saved to %s: %s.\n", args[0], describeBackup(summary))
		return err
	})
}

// saveBackup lets create write a backup into a temporary file, verifies it, and renames it to path.
func saveBackup(ctx context.Context, path string, create func(context.Context, io.Writer) error) (summary adminapi.BackupSummary, err error) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		return summary, fmt.Errorf("%s is not a regular file", path)
	}
	file, err := os.CreateTemp(filepath.Dir(path), "."+filepath.Base(path)+".*")
	if err != nil {
		return summary, fmt.Errorf("cannot write %s: %s", path, cli.FileErrorReason(err))
	}
	defer os.Remove(file.Name()) //nolint:errcheck // The file no longer exists after the rename.
	var size int64
	if err = create(ctx, file); err == nil {
		size, err = file.Seek(0, io.SeekCurrent)
	}
	if err == nil {
		summary, err = verifyBackup(file, size)
	}
	if err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err != nil {
		return summary, err
	}
	if err := os.Rename(file.Name(), path); err != nil || runtime.GOOS == "windows" {
		return summary, err
	}
	dir, err := os.Open(filepath.Dir(path))
	if err != nil {
		return summary, err
	}
	return summary, errors.Join(dir.Sync(), dir.Close())
}

// downloadBackup writes a backup to w. It holds back the end of the response until the download is complete,
// because the end of a failed backup is the server's error message.
func (c *Client) downloadBackup(ctx context.Context, w io.Writer) error {
	response, err := c.send(ctx, http.MethodPost, "/api/v1/backup", "", nil)
	if err == nil && response.StatusCode != http.StatusOK {
		_, err = c.readResponse(response, nil)
	}
	if err != nil {
		return err
	}
	defer response.Body.Close() //nolint:errcheck // Closing a response body cannot lose data.
	const bufferSize, tailSize = 256 << 10, 4 << 10
	body := bufio.NewReaderSize(response.Body, bufferSize)
	for isComplete := false; !isComplete; {
		data, err := body.Peek(bufferSize)
		if err == nil {
			data = data[:bufferSize-tailSize]
		} else if isComplete = errors.Is(err, io.EOF) && endsZipFile(data); !isComplete {
			return fmt.Errorf("the backup failed: %w", backupFailure(data, err))
		}
		if _, err := w.Write(data); err != nil {
			return fmt.Errorf("writing the backup: %w", err)
		}
		_, _ = body.Discard(len(data)) // Discarding buffered data cannot fail.
	}
	return nil
}

// endsZipFile reports whether tail ends with the last record of a zip file that has no comment. A proxy can end a
// truncated response without an error.
func endsZipFile(tail []byte) bool {
	const recordSize, signature = 22, "PK\x05\x06"
	return bytes.HasPrefix(tail[max(0, len(tail)-recordSize):], []byte(signature)) && len(tail) >= recordSize
}

// backupFailure returns the server's error message at the end of an incomplete backup, or readErr if there is none.
func backupFailure(tail []byte, readErr error) error {
	if i := bytes.LastIndex(tail, []byte(adminapi.BackupFailurePrefix)); i >= 0 {
		return errors.New(cli.SanitizeForTerminal(string(bytes.TrimSpace(tail[i+len(adminapi.BackupFailurePrefix):]))))
	}
	if errors.Is(readErr, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return readErr
}

// verifyBackup verifies the checksums of a backup, and returns the summary in its manifest.
func verifyBackup(file io.ReaderAt, size int64) (adminapi.BackupSummary, error) {
	var manifest struct{ Summary *adminapi.BackupSummary }
	archive, err := zip.NewReader(file, size)
	for i := 0; err == nil && i < len(archive.File); i++ {
		var entry io.ReadCloser
		if entry, err = archive.File[i].Open(); err != nil {
			break
		}
		if archive.File[i].Name == "manifest.json" {
			err = json.NewDecoder(entry).Decode(&manifest)
		}
		_, readErr := io.Copy(io.Discard, entry)
		err = errors.Join(err, readErr, entry.Close())
	}
	if err == nil && manifest.Summary == nil {
		err = errors.New("it has no manifest")
	}
	if err != nil {
		return adminapi.BackupSummary{}, fmt.Errorf("the received backup is damaged: %w", err)
	}
	return *manifest.Summary, nil
}

// NewRestoreCommand returns the restore command, which loads a backup into a running server.
func NewRestoreCommand(p cli.Process) *cobra.Command {
	c := &cobra.Command{
		Use:   "restore FILE",
		Short: "Load a backup into a running server",
		Long: `Load a file from "natstomp backup" into a running server or cluster. The restored
data gets the replicas of that server, wherever the backup was made. All nodes
disconnect their clients, and refuse new ones until the restore has finished.

The server checks the whole file before it changes anything. Without --replace,
it refuses to overwrite messages or durable subscriptions. Queues that are not
in the backup stay as they are. Restored messages are flagged as redelivered.

If FILE is "-", the backup is read from standard input.`,
		Example: "  natstomp restore natstomp-backup.zip\n  natstomp restore natstomp-backup.zip --replace",
		Args:    exactlyOneArg("file", "example: natstomp restore natstomp-backup.zip"),
	}
	replace := c.Flags().Bool("replace", false, "delete the messages and durable subscriptions that the backup overwrites")
	dataFormat := c.Flags().String("data-format", "", "the `number` of the data's format, if the restore of an old backup asks for it")
	return withClient(c, p, func(api *Client, args []string) error {
		input := api.Stdin
		if args[0] != "-" {
			file, err := os.Open(args[0])
			if err != nil {
				return fmt.Errorf("cannot read %s: %s", args[0], cli.FileErrorReason(err))
			}
			defer file.Close() //nolint:errcheck // The file is only read.
			input = file
		}
		path := fmt.Sprintf("/api/v1/restore?replace=%t", *replace)
		if *dataFormat != "" {
			path += "&data_format=" + url.QueryEscape(*dataFormat)
		}
		response, err := api.send(c.Context(), http.MethodPost, path, "application/zip", input)
		if err != nil {
			return err
		}
		var summary adminapi.BackupSummary
		if _, err := api.readResponse(response, &summary); err != nil {
			return err
		}
		_, err = fmt.Fprintf(api.Stdout, "Restored the backup of %s: %s.\n", summary.StartedAt.Format(time.RFC3339), describeBackup(summary))
		return err
	})
}
