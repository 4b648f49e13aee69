package headers

import (
	"bytes"
	"crypto/rand"
	"strconv"
)

// A message-id is <connection>-<subscription>-<number>, K7QX3M2PLWEA-1-57 for example. The first part is the id of the
// connection, which no other ever has: programs remember ids to skip what they have seen, and acknowledge on a new
// connection what they got on the last one. No part needs escaping in any version.

// connectionIDSize gives 60 random bits.
const connectionIDSize = 12

// NewConnectionID returns letters and digits.
func NewConnectionID() string { return rand.Text()[:connectionIDSize] }

// ParseMessageID takes a message-id apart. ok is false for what no natstomp can have made.
func ParseMessageID(id []byte) (connection []byte, subscription uint32, number uint64, ok bool) {
	connection, rest, _ := bytes.Cut(id, []byte{'-'})
	first, second, _ := bytes.Cut(rest, []byte{'-'})
	index, indexErr := strconv.ParseUint(string(first), 10, 32)
	number, numberErr := strconv.ParseUint(string(second), 10, 64)
	ok = isConnectionID(connection) && indexErr == nil && numberErr == nil && first[0] != '0' && second[0] != '0'
	return connection, uint32(index), number, ok
}

// isConnectionID says whether NewConnectionID could have returned id.
func isConnectionID(id []byte) bool {
	for _, c := range id {
		if (c < 'A' || c > 'Z') && (c < '2' || c > '7') {
			return false
		}
	}
	return len(id) == connectionIDSize
}

// MessageIDPrefix returns the text that all message ids of a subscription start with.
func MessageIDPrefix(connectionID string, subscription uint32) string {
	return connectionID + "-" + strconv.FormatUint(uint64(subscription), 10) + "-"
}
