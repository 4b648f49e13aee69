package headers

import "testing"

// TestParseMessageID checks that a generated message id is split into its parts, and that malformed ids and the ids of
// other brokers are rejected.
func TestParseMessageID(t *testing.T) {
	t.Parallel()
	connID := NewConnectionID()
	gotConnID, index, number, ok := ParseMessageID([]byte(MessageIDPrefix(connID, 7) + "18446744073709551615"))
	if string(gotConnID) != connID || index != 7 || number != 1<<64-1 || !ok {
		t.Errorf("got %s, %d, %d, %t, want %s, 7, %d, true", gotConnID, index, number, ok, connID, uint64(1<<64-1))
	}
	for _, id := range []string{
		"", "-", "--", "1-5", "1-1-5", connID, connID + "-1", connID + "-1-", connID + "--1",
		connID + "-1-0", connID + "-1-1-1", connID + "-1--1", connID + "-1-+1", connID + "-1-01", connID + "-01-1",
		connID + "-4294967296-1", connID + "-1-18446744073709551616", connID[1:] + "-1-1", "A" + connID + "-1-1",
		"k7qx3m2plwea-1-1", "K7QX3M2PLWE0-1-1",
		"ID:host-37973-1797496983465-5:27:-1:1:1", "T_1@@session-PNZaBKFsuPwAIco8ocuymA@@1",
	} {
		if _, _, _, ok := ParseMessageID([]byte(id)); ok {
			t.Errorf("ParseMessageID accepted the invalid id %q", id)
		}
	}
}
