package message

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"fmt"
	"hash/fnv"
	mathrand "math/rand/v2"
	"net/url"
	"regexp"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/router"
)

// This file holds what a message needs for the settings headers.jms and headers.jmsx_user_id.

// The NATS headers that record how a message was sent. They stay with a message that moves to another queue.
const (
	idHeader   = "Nats-Stomp-Id"   // the message-id
	textHeader = "Nats-Stomp-Text" // present if the SEND had no content-length
	userHeader = "Nats-Stomp-User" // the verified name of the sender, percent-encoded because NATS trims values
)

// A stamp is a header that natstomp adds to a SEND frame. Its name is a NUL byte and the name of the NATS header that
// it becomes. Neither a client nor a hook can set it, because their headers cannot contain that byte.
var idStamp, textStamp, userStamp = []byte("\x00" + idHeader), []byte("\x00" + textHeader), []byte("\x00" + userHeader)

// IsStamp reports whether name belongs to a stamp, such as the header that NewIDStamp returns.
func IsStamp[T ~string | ~[]byte](name T) bool { return len(name) > 0 && name[0] == 0 }

// NewIDStamp returns the header that gives a SEND a new, random message-id.
func NewIDStamp() frame.Header {
	return frame.Header{Name: idStamp, Value: []byte(idPrefix + rand.Text()[:26])}
}

// TextStamp returns the header that makes the MESSAGE frames of a SEND omit content-length.
func TextStamp() frame.Header { return frame.Header{Name: textStamp, Value: []byte("1")} }

// UserStamp returns the header that makes the MESSAGE frames of a SEND show userName as JMSXUserID.
func UserStamp(userName string) frame.Header {
	return frame.Header{Name: userStamp, Value: []byte(url.PathEscape(userName))}
}

// DropSender removes the headers that name the verified sender: user-id, and that of UserStamp.
func DropSender(h nats.Header) {
	delete(h, "user-id")
	delete(h, userHeader)
	if encoded, _ := url.ParseQuery(h.Get(formEncodedHeadersKey)); encoded.Has("user-id") {
		encoded.Del("user-id")
		h.Set(formEncodedHeadersKey, encoded.Encode())
	}
}

// senderName returns the name that UserStamp has recorded.
func senderName(h nats.Header) (string, bool) {
	name, err := url.PathUnescape(h.Get(userHeader))
	return name, err == nil && name != ""
}

const (
	// idPrefix starts every stable message-id. ActiveMQ has a colon there, which not all clients unescape.
	idPrefix = "ID-"
	// idLinePrefix starts a frame tail that has a stable message-id.
	idLinePrefix = "message-id:"
	maxIDBytes   = 64
)

// IsStableID reports whether id has the form of a stable message-id. Such an ID needs no escaping in any version.
func IsStableID(id string) bool {
	if len(id) > maxIDBytes || !strings.HasPrefix(id, idPrefix) {
		return false
	}
	for i := range len(id) {
		if !isHTTPTokenByte[id[i]] {
			return false
		}
	}
	return true
}

// generatedIDPattern matches the results of NewIDStamp and Metadata.stableID, and the suffix of NumberID.
var generatedIDPattern = regexp.MustCompile(`^` + idPrefix + `([A-Z2-7]{26}|[0-9a-f]+-[0-9a-f]{10,}(-[0-9a-f]+)?)(-\d+)*$`)

// IsGeneratedID reports whether natstomp could have generated the stable message-id id.
func IsGeneratedID(id string) bool { return generatedIDPattern.MatchString(id) }

// StableIDOf returns the message-id of a frame tail that was encoded with DeliveryOptions.IsJMS, as a subslice.
func StableIDOf(frameTail []byte) []byte {
	return frameTail[len(idLinePrefix):bytes.IndexByte(frameTail, '\n')]
}

// stableID returns the message-id of m. A message from a native publisher, or one that was sent without headers.jms,
// has none. If it is stored, the ID is derived from where and when it was stored. Otherwise the ID is random, and meta
// remembers it for the other subscribers.
func (meta *Metadata) stableID(m *nats.Msg) string {
	if id := m.Header.Get(idHeader); IsStableID(id) {
		return id
	}
	if meta.isStored() {
		subjectHash := fnv.New64a()
		_, _ = subjectHash.Write([]byte(m.Subject)) // Never fails.
		return fmt.Sprintf("%s%x-%x-%x", idPrefix, subjectHash.Sum64(), meta.Timestamp, meta.Sequence)
	}
	if meta.randomID == 0 {
		meta.randomID = mathrand.Uint64() //nolint:gosec // The ID is no secret.
	}
	return fmt.Sprintf("%s%x-%x", idPrefix, meta.randomID, meta.Timestamp)
}

// KeepID records the message-id of the stored message m in dst, the headers of its copy in another queue.
func KeepID(dst nats.Header, m *nats.Msg, info *DeliveryInfo) {
	meta := Metadata{Sequence: info.Sequence, Timestamp: info.StoredAt.UnixMilli()}
	dst[idHeader] = []string{meta.stableID(m)}
}

// NumberID gives repetition n of a scheduled message its own message-id, or consumers would take it for a duplicate.
func NumberID(m *nats.Msg, n int) {
	if id := m.Header.Get(idHeader); id != "" {
		SetHeader(m, idHeader, fmt.Sprintf("%s-%d", id, n))
	}
}

// virtualTopicOf returns the channel of the topic to which a message with the given subject was sent, or "" if
// destination is not the queue of a virtual topic.
func virtualTopicOf(destination, subject string) string {
	topic := router.ParseOrigin(destination).VirtualTopicChannel()
	if strings.ContainsAny(topic, "*>") {
		return cmp.Or(router.VirtualTopicOfSubject(subject), "VirtualTopic") // "VirtualTopic.>" also matches its parent.
	}
	return topic
}
