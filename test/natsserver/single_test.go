package natsserver

import (
	"os"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"
)

// TestInterruptedUpdateHidesStream updates a stream while meta.sum cannot be written, and restarts the server. A crash
// between the writes of meta.inf and meta.sum leaves the same files.
//
// Expected: the stream is recovered. Actual: the server ignores it, because the checksum does not match.
func TestInterruptedUpdateHidesStream(t *testing.T) {
	t.Parallel()
	n := startServer(t, server.Options{})
	n.createStream(jetstream.StreamConfig{Name: "S"})
	check(t, os.Mkdir(n.streamFile("meta.sum.tmp"), 0o700))
	if _, err := n.js.UpdateStream(t.Context(), jetstream.StreamConfig{Name: "S", MaxMsgs: 7}); err == nil {
		t.Fatal("the update succeeded; block the temporary file that this version uses")
	}
	check(t, os.Remove(n.streamFile("meta.sum.tmp")))
	n.stop()
	n.start()
	_, err := n.js.Stream(t.Context(), "S")
	expectDefect(t, is(t, err, jetstream.ErrStreamNotFound), "2.15.4", "nodestore.PrepareForServer replaces wrong checksums only in older data")
}

// TestFailedUpdateIsApplied updates a stream while meta.inf cannot be written, as on a full disk.
//
// Expected: the update fails, and the stream keeps its configuration. Actual: the update fails, but the stream has the
// new configuration until the next restart. A client that compares configurations does not repeat the update.
func TestFailedUpdateIsApplied(t *testing.T) {
	t.Parallel()
	n := startServer(t, server.Options{})
	s := n.createStream(jetstream.StreamConfig{Name: "S"})
	check(t, os.Mkdir(n.streamFile("meta.inf.new.tmp"), 0o700))
	if _, err := n.js.UpdateStream(t.Context(), jetstream.StreamConfig{Name: "S", MaxMsgs: 7}); err == nil {
		t.Fatal("the update succeeded; block the temporary file that this version uses")
	}
	info, err := s.Info(t.Context())
	check(t, err)
	expectDefect(t, info.Config.MaxMsgs == 7, notFixed, "cluster.Locker.HasFailedUpdate can be removed")
}

// TestRecreatedStreamInheritsMessages deletes a stream while the files of an earlier stream of that name are still
// being removed, and creates it again.
//
// Expected: the new stream is empty. Actual: it has the old messages. The server deletes a stream by renaming its
// directory, and ignores the error if the new name is taken.
func TestRecreatedStreamInheritsMessages(t *testing.T) {
	t.Parallel()
	n := startServer(t, server.Options{})
	n.createStream(jetstream.StreamConfig{Name: "S"})
	n.publish(1, 10)
	check(t, os.MkdirAll(n.streamFile("../.S/msgs"), 0o700))
	check(t, n.js.DeleteStream(t.Context(), "S"))
	s := n.createStream(jetstream.StreamConfig{Name: "S"})
	expectDefect(t, s.CachedInfo().State.Msgs > 0, "2.15.4", "the purge after a failed restore must stay for older external servers")
}

// TestKeyChangeHidesUnusedStream creates an encrypted stream, and restarts the server with a new key and prev_key.
//
// Expected: the stream is converted. Actual: the server cannot convert an empty block, and starts without the stream.
func TestKeyChangeHidesUnusedStream(t *testing.T) {
	t.Parallel()
	n := startServer(t, server.Options{JetStreamKey: "old"})
	n.createStream(jetstream.StreamConfig{Name: "S"})
	n.stop()
	n.opts.JetStreamKey, n.opts.JetStreamOldKey = "new", "old"
	n.start()
	_, err := n.js.Stream(t.Context(), "S")
	expectDefect(t, is(t, err, jetstream.ErrStreamNotFound), "2.15.4",
		"prev_key could be allowed again, if the conversion also survives a crash (see broker.checkEncryptionKey)")
}

// TestDeletedMessageReturns deletes the second message of block 1 while block 2 is the last. It then starts
// block 3, deletes both messages of block 2, and crashes the server.
//
// Expected: all three messages stay deleted. Actual: the last is back. The server keeps the file of block 2 for the
// tombstone in it, but writes no tombstone for the message that empties a block.
func TestDeletedMessageReturns(t *testing.T) {
	t.Parallel()
	const size = 12_000 // With this MaxBytes, a block has 32,000 bytes, and holds two messages.
	n := startServer(t, server.Options{})
	s := n.createStream(jetstream.StreamConfig{Name: "S", MaxBytes: 100_000})
	n.publish(3, size)
	check(t, s.DeleteMsg(t.Context(), 2))
	n.publish(2, size)
	check(t, s.DeleteMsg(t.Context(), 3))
	check(t, s.DeleteMsg(t.Context(), 4))
	_, err := os.Stat(n.streamFile("msgs/3.blk"))
	check(t, err)
	n.crash()
	n.start()
	s, err = n.js.Stream(t.Context(), "S")
	check(t, err)
	_, err = s.GetMsg(t.Context(), 4)
	expectDefect(t, !is(t, err, jetstream.ErrMsgNotFound), "2.15.4",
		"transaction.finishedList must stay, for external servers and because a power cut can undo a deletion too")
}

// TestPurgeDeletesLaterMessages stores five messages, deletes the last two, and purges the stream before 4. It then
// stores four more, and purges before 7.
//
// Expected: three messages remain. Actual: none does. The first purge empties the last block but leaves its first
// sequence, so the second counts the old messages again.
func TestPurgeDeletesLaterMessages(t *testing.T) {
	t.Parallel()
	n := startServer(t, server.Options{})
	s := n.createStream(jetstream.StreamConfig{Name: "S"})
	n.publish(5, 1)
	check(t, s.DeleteMsg(t.Context(), 5))
	check(t, s.DeleteMsg(t.Context(), 4))
	check(t, s.Purge(t.Context(), jetstream.WithPurgeSequence(4)))
	n.publish(4, 1)
	check(t, s.Purge(t.Context(), jetstream.WithPurgeSequence(7)))
	expectDefect(t, n.state().Msgs < 3, "2.15.4", "broker.PurgeSubjectBefore needs its special case only for older external servers")
}

// TestPurgeForgetsNak acks message 1, naks message 2, purges their subject below 2, and pulls.
//
// Expected: message 2 is redelivered. Actual: message 3 arrives. Message 2 returns only after AckWait.
func TestPurgeForgetsNak(t *testing.T) {
	t.Parallel()
	n := startServer(t, server.Options{})
	s := n.createStream(jetstream.StreamConfig{Name: "S"})
	n.publish(3, 0)
	c, err := s.CreateConsumer(t.Context(), jetstream.ConsumerConfig{Durable: "C", AckWait: time.Hour})
	check(t, err)
	for _, response := range []string{"+ACK", "-NAK"} {
		m, err := c.Next()
		check(t, err)
		_, err = n.js.Conn().Request(m.Reply(), []byte(response), time.Minute)
		check(t, err)
	}
	check(t, s.Purge(t.Context(), jetstream.WithPurgeSubject("S"), jetstream.WithPurgeSequence(2)))
	m, err := c.Next()
	check(t, err)
	metadata, err := m.Metadata()
	check(t, err)
	expectDefect(t, metadata.Sequence.Stream != 2, "2.15.4", "storedtopic.consumerActivity must stay for older external servers")
}

// TestBlockWithoutKeyHidesStream adds an empty block to an encrypted stream. A crash between the creation of a block
// and that of its key leaves the same files.
//
// Expected: the stream is recovered. Actual: the server cannot convert an empty block, and starts without the stream.
func TestBlockWithoutKeyHidesStream(t *testing.T) {
	t.Parallel()
	n := startServer(t, server.Options{JetStreamKey: "secret"})
	n.createStream(jetstream.StreamConfig{Name: "S"})
	n.publish(1, 10)
	n.stop()
	check(t, os.WriteFile(n.streamFile("msgs/2.blk"), nil, 0o600))
	n.start()
	_, err := n.js.Stream(t.Context(), "S")
	expectDefect(t, is(t, err, jetstream.ErrStreamNotFound), "2.15.4", "no workaround is needed")
}

// TestCompactionDeletesLastMessage deletes all messages but the last, so that their tombstones fill a block. It waits
// until the server has removed that block, and crashes the server.
//
// Expected: the last message is still there. Actual: it is gone. An empty block ends with the stream's last sequence,
// so the server writes a tombstone for that sequence when it removes the block.
func TestCompactionDeletesLastMessage(t *testing.T) {
	t.Parallel()
	const count = 2200 // With this MaxBytes, a block holds 1,066 tombstones.
	n := startServer(t, server.Options{SyncInterval: 100 * time.Millisecond})
	s := n.createStream(jetstream.StreamConfig{Name: "S", MaxBytes: 100_000})
	n.publish(count, 0)
	for seq := uint64(1); seq < count; seq++ {
		check(t, s.DeleteMsg(t.Context(), seq))
	}
	waitUntil(t, "the block of tombstones is removed", func() bool {
		_, err := os.Stat(n.streamFile("msgs/4.blk"))
		return err != nil
	})
	n.crash()
	n.start()
	expectDefect(t, n.state().Msgs == 0, "2.15.4", "nodestore.RemoveFalseTombstones must stay for older data")
}
