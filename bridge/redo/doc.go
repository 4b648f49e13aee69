// Package redo does wholly, or not at all, what no batch of JetStream can (DESIGN section 4.6): it stores messages in several streams, and
// takes others out of theirs. A COMMIT over several queues is that, a COMMIT that also acknowledges, and a dead letter, which goes from
// one queue to another.
//
// The work is written into one stream first, as a record, in an atomic batch: with its PubAck it is decided. Then it is done, part by part,
// and the record removed. Whoever finds a record does what may be missing; nothing happens twice by that, since each part leaves a marker
// beside its messages until the record is gone.
//
//	redo.go, apply.go  what is decided and done    record.go    how a record is kept
//	input.go           what it takes, once         letters.go   dead letters
//	finish.go          what others left undone     redrive.go   and their way back, by fetch.go
//
// Neighbours: connector calls it, package bridge stores the messages.
package redo
