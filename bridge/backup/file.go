package backup

import (
	"archive/zip"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/dataformat"
)

const (
	// formatVersion changes when an older natstomp would misread the file or its manifest. The streams have a number of
	// their own, manifest.DataFormat.
	formatVersion = 3
	// manifestName is the name of the last entry in the ZIP file.
	manifestName = "manifest.json"
	// maxIndexBytes limits the manifest and the directory of the ZIP file, which are both read into memory.
	maxIndexBytes = 128 << 20
)

// manifest lists the content of a backup. The ZIP file can also have entries that are left over from failed attempts.
type manifest struct {
	Format int `json:"format"`
	// DataFormat is the format of the streams. Earlier backups lack it; see dataformat.OfBackup.
	DataFormat int           `json:"data_format"`
	Summary    Summary       `json:"summary"`
	Streams    []savedStream `json:"streams"`
	// Transactions holds the IDs of the redo records to restore. The other records in the snapshot are either finished
	// or newer than the backup.
	Transactions []string `json:"transactions"`
	// LastRedoSequence is where the redo stream ended when the backup began. Later deduplication IDs are not restored,
	// because the messages of their transactions may be missing.
	LastRedoSequence uint64 `json:"last_redo_sequence"`
	// DefaultHost is the stored name of the default virtual host, if it has one.
	DefaultHost string `json:"default_host,omitempty"`
}

// savedStream is one stream in a backup.
type savedStream struct {
	// Entry is the name of the ZIP entry that holds the snapshot.
	Entry  string                 `json:"entry"`
	Config jetstream.StreamConfig `json:"config"`
}

// createEntry starts an entry of the ZIP file. Snapshots are already compressed.
func createEntry(w *zip.Writer, name string) (io.Writer, error) {
	header := &zip.FileHeader{Name: name, Method: zip.Store, Modified: time.Now()}
	header.SetMode(0o600)
	return w.CreateHeader(header)
}

// file is a backup in a temporary file.
type file struct {
	manifest
	temp    *os.File
	entries map[string]*zip.File
}

// receiveFile copies a backup to a temporary file and reads its manifest. The caller must close the result.
func (n *Node) receiveFile(r io.Reader) (_ *file, err error) {
	temp, err := os.CreateTemp(n.cfg.Broker.StoreDir(), "natstomp-restore-*")
	if err != nil {
		return nil, fmt.Errorf("creating a temporary file for the backup: %w", err)
	}
	// If the OS allows it, remove the file while it is open, so that a crash cannot leave it behind. Otherwise, close
	// removes it.
	_ = os.Remove(temp.Name())
	f := &file{temp: temp}
	size, err := io.Copy(writerFunc(func(p []byte) (int, error) {
		if err := n.cfg.Broker.ReserveDiskSpace(len(p)); err != nil {
			return 0, err
		}
		return temp.Write(p)
	}), r)
	if err != nil {
		err = fmt.Errorf("receiving the backup: %w", err)
	} else if err = f.readManifest(size); err != nil && !errors.Is(err, ErrRefused) {
		err = fmt.Errorf("%w: %w", ErrInvalid, err)
	}
	if err != nil {
		f.close()
		return nil, err
	}
	return f, nil
}

func (f *file) close() {
	// The content is no longer needed, and the file is usually removed already.
	_ = f.temp.Close()
	_ = os.Remove(f.temp.Name())
}

func (f *file) readManifest(size int64) error {
	source := &limitedReaderAt{ReaderAt: f.temp, remainingBytes: maxIndexBytes, isLimited: true}
	archive, err := zip.NewReader(source, size)
	if err != nil {
		return err
	}
	source.isLimited = false
	f.entries = make(map[string]*zip.File, len(archive.File))
	for _, entry := range archive.File {
		f.entries[entry.Name] = entry
	}
	var decodeErr error // Another format may have fields of other types.
	err = f.readEntry(manifestName, func(r io.Reader) error {
		decodeErr = json.NewDecoder(io.LimitReader(r, maxIndexBytes)).Decode(&f.manifest)
		return nil
	})
	const newer = "the backup has %s %d, but this version of natstomp reads format %d and older ones; %v"
	switch {
	case err != nil:
	case f.Format > formatVersion:
		return refusef(newer, "format", f.Format, formatVersion, dataformat.ErrNewer)
	case f.DataFormat > dataformat.Current:
		return refusef(newer, "data of format", f.DataFormat, dataformat.Current, dataformat.ErrNewer)
	case decodeErr == nil && (f.Format < 1 || f.DataFormat < 0):
		return errors.New("the manifest has no valid format")
	}
	return cmp.Or(err, decodeErr)
}

// readEntry passes the content of an entry to read, and then verifies the entry's checksum.
func (f *file) readEntry(name string, read func(io.Reader) error) error {
	entry := f.entries[name]
	if entry == nil || entry.Method != zip.Store {
		return fmt.Errorf("the file has no uncompressed entry %q", name)
	}
	r, err := entry.Open()
	if err != nil {
		return err
	}
	if err = read(r); err == nil {
		_, err = io.Copy(io.Discard, r)
	}
	return errors.Join(err, r.Close())
}

// limitedReaderAt fails after remainingBytes have been read, as long as isLimited is true.
type limitedReaderAt struct {
	io.ReaderAt
	remainingBytes int
	isLimited      bool
}

func (r *limitedReaderAt) ReadAt(p []byte, offset int64) (int, error) {
	if r.isLimited {
		if r.remainingBytes -= len(p); r.remainingBytes < 0 {
			return 0, errors.New("the file has too many entries")
		}
	}
	return r.ReaderAt.ReadAt(p, offset)
}

// writerFunc adapts a function to io.Writer.
type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
