package headers

import (
	"bytes"
	"crypto/rand"
	"strconv"
)

// A message id has the form <connection>-<subscription>-<number>, for example K7QX3M2PLWEA-1-57. No part needs escaping
// in any STOMP version.
//
// The connection id is random, so message ids do not repeat across connections. That matters for two reasons. Some
// clients remember ids to skip duplicates. A client that has reconnected may also ack a message from its previous
// connection.

// connectionIDSize is the length of a connection id in base32 characters, which gives 60 random bits.
const connectionIDSize = 12

// NewConnectionID returns a random connection id made of the characters A-Z and 2-7.
func NewConnectionID() string { return rand.Text()[:connectionIDSize] }

// ParseMessageID splits a message id into its parts. ok is false if id is not in the format that natstomp generates.
// The returned connection id is a subslice of id.
func ParseMessageID(id []byte) (connectionID []byte, subscriptionIndex uint32, msgNum uint64, ok bool) {
	connectionID, indexAndNumber, _ := bytes.Cut(id, []byte{'-'})
	indexText, numberText, _ := bytes.Cut(indexAndNumber, []byte{'-'})
	index, indexErr := strconv.ParseUint(string(indexText), 10, 32)
	msgNum, numberErr := strconv.ParseUint(string(numberText), 10, 64)
	ok = isConnectionID(connectionID) && indexErr == nil && numberErr == nil && indexText[0] != '0' && numberText[0] != '0'
	return connectionID, uint32(index), msgNum, ok
}

// isConnectionID reports whether NewConnectionID could have returned id.
func isConnectionID(id []byte) bool {
	for _, c := range id {
		if (c < 'A' || c > 'Z') && (c < '2' || c > '7') {
			return false
		}
	}
	return len(id) == connectionIDSize
}

// MessageIDPrefix returns the text that all message ids of a subscription start with.
func MessageIDPrefix(connectionID string, subscriptionIndex uint32) string {
	return connectionID + "-" + strconv.FormatUint(uint64(subscriptionIndex), 10) + "-"
}
