// Package powercut simulates power cuts under load. natstomp's store is on a file system whose disk is implemented by
// the test and has a volatile write cache. The disk logs every write and flush, so the test can later rebuild its state
// at any moment: all flushed data, plus none, some or all of the unflushed data. The test starts natstomp on each such
// image and checks that every confirmed message is there, and that no confirmed ack is undone. A test whose name has
// the word "encrypted" sets a key.
//
// Run the tests with "make powercut". They need Linux, root, mkfs.ext4 and mkfs.xfs.
package powercut
