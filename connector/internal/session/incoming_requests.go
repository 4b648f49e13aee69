package session

import (
	"crypto/rand"
	"encoding/hex"
	"maps"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
)

// This file tracks the requests to /command and /query that a STOMP client has received and not replied to yet.
//
// Each request gets a reply-to header of the form /reply/q<random>-<number>-<deadline>. The random part is 64 bits
// chosen per connection, the number identifies the request, and the deadline is in Unix milliseconds. Only the
// connection that received the request can reply to it.

// requestChannelMarker starts the name, after /reply/, of every reply-to header that incomingRequests creates.
const requestChannelMarker = "q"

// incomingRequests holds the unanswered requests of one connection. The zero value is ready to use. It is safe for
// concurrent use.
type incomingRequests struct {
	mu            sync.Mutex
	channelPrefix string // requestChannelMarker and the random part; empty until the first request
	byNumber      map[uint64]incomingRequest
	lastNumber    uint64
}

type incomingRequest struct {
	subIndex     uint32
	replySubject string // where to send the reply; cleared when the subscription is closed
	deadline     time.Time
}

func (r incomingRequest) isExpired(now time.Time) bool {
	return r.replySubject == "" || now.After(r.deadline)
}

// add records a request that the subscription subIndex has received, and returns its reply-to header. It returns false
// if limit requests still await their replies.
func (rs *incomingRequests) add(subIndex uint32, replySubject string, deadline time.Time, limit int) (replyTo string, ok bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if len(rs.byNumber) >= limit {
		now := time.Now()
		maps.DeleteFunc(rs.byNumber, func(_ uint64, r incomingRequest) bool { return r.isExpired(now) })
		if len(rs.byNumber) >= limit {
			return "", false
		}
	}
	if rs.byNumber == nil {
		var random [8]byte
		_, _ = rand.Read(random[:]) // crypto/rand.Read never fails.
		rs.channelPrefix, rs.byNumber = requestChannelMarker+hex.EncodeToString(random[:])+"-", make(map[uint64]incomingRequest)
	}
	rs.lastNumber++
	rs.byNumber[rs.lastNumber] = incomingRequest{subIndex: subIndex, replySubject: replySubject, deadline: deadline}
	b := append(make([]byte, 0, 64), "/reply/"...)
	b = append(b, rs.channelPrefix...)
	b = strconv.AppendUint(b, rs.lastNumber, 10)
	b = append(b, '-')
	return string(strconv.AppendInt(b, deadline.UnixMilli(), 10)), true
}

// check returns the error that take would return, without removing the request.
func (rs *incomingRequests) check(route router.Route) error {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	_, _, err := rs.find(route)
	return err
}

// take removes the request that a SEND to route replies to, and returns the NATS subject for the reply. The subject is
// empty if the request is past its deadline or was abandoned. take returns an error for the client if the connection
// never received the request, or if the request already has a reply and is not past its deadline.
func (rs *incomingRequests) take(route router.Route) (replySubject string, err error) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	number, replySubject, err := rs.find(route)
	if err == nil {
		delete(rs.byNumber, number)
	}
	return replySubject, err
}

// find implements check and take. The caller holds rs.mu.
func (rs *incomingRequests) find(route router.Route) (number uint64, replySubject string, err error) {
	suffix, hasPrefix := strings.CutPrefix(route.Channel, rs.channelPrefix)
	numberText, deadlineText, _ := strings.Cut(suffix, "-")
	number, numberErr := strconv.ParseUint(numberText, 10, 64)
	deadline, deadlineErr := strconv.ParseInt(deadlineText, 10, 64)
	r, isPending := rs.byNumber[number]
	now := time.Now()
	switch {
	case !hasPrefix || numberErr != nil || deadlineErr != nil || number == 0 || number > rs.lastNumber:
		return 0, "", clienterr.Newf("this connection did not receive a request with reply-to %q",
			clienterr.Sanitize(route.Prefix()+route.Channel))
	case isPending && r.deadline.UnixMilli() == deadline:
		if r.isExpired(now) {
			return number, "", nil
		}
		return number, r.replySubject, nil
	case now.UnixMilli() > deadline:
		return number, "", nil
	}
	return 0, "", clienterr.Newf("the request with reply-to %q already has a reply",
		clienterr.Sanitize(route.Prefix()+route.Channel))
}

// abandon gives up the requests of the closed subscription subIndex. It returns the reply subjects of the requesters
// that are still waiting.
func (rs *incomingRequests) abandon(subIndex uint32) (replySubjects []string) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	now := time.Now()
	for number, r := range rs.byNumber {
		if r.subIndex != subIndex {
			continue
		}
		if !r.isExpired(now) {
			replySubjects = append(replySubjects, r.replySubject)
		}
		r.replySubject = "" // Keep the request in the map, because the client may still reply after its UNSUBSCRIBE.
		rs.byNumber[number] = r
	}
	return replySubjects
}
