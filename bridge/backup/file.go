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

	"github.com/nats-io/nats-server/v2/server/archive"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/dataformat"
)

const (
	// formatVersion changes when an older natstomp would misread the file or its manifest. The streams have a number of
	// their own, manifest.DataFormat.
	formatVersion = 4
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
	// Transactions holds the IDs of the redo records to restore. The other records in the snapshot are either applied
	// or newer than the backup.
	Transactions []string `json:"transactions"`
	// LastRedoSequence is where the redo stream ended at the moment of the backup. Later deduplication IDs are not
	// restored, because the messages of their transactions may be missing.
	LastRedoSequence uint64 `json:"last_redo_sequence"`
	// DefaultHost is the stored name of the default virtual host, if it has one.
	DefaultHost string `json:"default_host,omitempty"`
	// Limits is the result of Bridge.LoadLimits. Earlier backups lack it, so each limit of a restore counts as new.
	Limits []byte `json:"limits,omitempty"`
}

// savedStream is one stream in a backup.
type savedStream struct {
	// Entry is the name of the ZIP entry with a snapshot that holds the state and the consumers. Up to format 3, it
	// also holds the messages.
	Entry  string                 `json:"entry"`
	Config jetstream.StreamConfig `json:"config"`
	// MessageEntries names the snapshots that hold the messages, in their order.
	MessageEntries []string `json:"message_entries,omitempty"`
	// Removed lists the messages in those snapshots that are not restored, sorted by First. Messages before the first
	// sequence of the state are not restored either.
	Removed []sequenceRange `json:"removed,omitempty"`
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
	temp, err := createTemp(n.cfg.Broker.StoreDir(), "natstomp-restore-*")
	if err != nil {
		return nil, fmt.Errorf("creating a temporary file for the backup: %w", err)
	}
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

func (f *file) close() { removeTemp(f.temp) }

// createTemp is like os.CreateTemp. The caller must call removeTemp.
func createTemp(dir, pattern string) (*os.File, error) {
	temp, err := os.CreateTemp(dir, pattern)
	if err == nil {
		// If the OS allows it, remove the file while it is open, so that a crash cannot leave it behind.
		_ = os.Remove(temp.Name())
	}
	return temp, err
}

func removeTemp(temp *os.File) {
	// The content is no longer needed, and the file is usually removed already.
	_ = temp.Close()
	_ = os.Remove(temp.Name())
}

func (f *file) readManifest(size int64) error {
	source := &limitedReaderAt{ReaderAt: f.temp, remainingBytes: maxIndexBytes, isLimited: true}
	index, err := zip.NewReader(source, size)
	if err != nil {
		return err
	}
	source.isLimited = false
	f.entries = make(map[string]*zip.File, len(index.File))
	for _, entry := range index.File {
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

// readStream passes a stream of the backup to read, as one snapshot. migration may be nil.
func (f *file) readStream(s *savedStream, migration *dataformat.StreamMigration, read func(*snapshotReader) error) error {
	return f.readEntry(s.Entry, func(entry io.Reader) error {
		snapshot, err := newSnapshotReader(entry, migration)
		if err != nil {
			return err
		}
		if len(s.MessageEntries) > 0 {
			snapshot.source = func(yield func(*archive.Header, []byte) bool) {
				snapshot.err = cmp.Or(snapshot.err, f.readMessages(s, snapshot.state.FirstSeq, yield))
			}
		}
		return read(snapshot)
	})
}

// readMessages yields the messages in s.MessageEntries from firstSeq on, except for the removed ones.
func (f *file) readMessages(s *savedStream, firstSeq uint64, yield func(*archive.Header, []byte) bool) (err error) {
	removed := s.Removed
	isStopped := false
	for i := 0; i < len(s.MessageEntries) && err == nil && !isStopped; i++ {
		err = f.readEntry(s.MessageEntries[i], func(entry io.Reader) error {
			snapshot, err := newSnapshotReader(entry, nil)
			if err != nil {
				return err
			}
			for m, data := range snapshot.messages() {
				removed = skipRanges(removed, m.Sequence)
				isRemoved := m.Sequence < firstSeq || len(removed) > 0 && removed[0].First <= m.Sequence
				if !isRemoved && !yield(m, data) {
					isStopped = true
					break
				}
			}
			return snapshot.err
		})
	}
	return err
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
