package session

import (
	"errors"
	"time"

	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// frameLimitsBeforeConnect returns the decoder's limits before CONNECT. The longest header of a CONNECT frame is the
// passcode or token, so limits.passcode serves as the limit for every header line.
func frameLimitsBeforeConnect(l *config.Limits, maxBodyBytes int) frame.Limits {
	return frame.Limits{
		Headers:    l.Headers,
		HeaderLine: int(l.Passcode),
		Body:       maxBodyBytes,
		Frame:      int(l.FrameBeforeConnect),
	}
}

// frameLimitsAfterConnect returns the decoder's limits for a client that has logged in.
func frameLimitsAfterConnect(l *config.Limits, maxBodyBytes int) frame.Limits {
	return frame.Limits{Headers: l.Headers, HeaderLine: int(l.HeaderLine), HeaderBytes: int(l.HeaderBytes), Body: maxBodyBytes}
}

// rewordLimitError corrects the setting that a frame.LimitError names. A header line of CONNECT is limited by
// limits.passcode, not limits.header_line. A body may be limited by NATS's max_payload, not limits.body. Other errors
// are returned unchanged.
func rewordLimitError(err error, l *config.Limits, isConnected bool) error {
	var limitErr *frame.LimitError
	if !errors.As(err, &limitErr) {
		return err
	}
	switch {
	case limitErr.Name == "header_line" && !isConnected:
		passcodeErr := *limitErr
		passcodeErr.Name = "passcode"
		return &passcodeErr
	case limitErr.Name == "body" && limitErr.Max < int(l.Body):
		return clienterr.Newf("body too large, the limit is %d bytes (max_payload of the NATS server minus space for headers)",
			limitErr.Max)
	}
	return err
}

// checkIDLengths validates the headers that hold ids, such as id, receipt and transaction. A value must not be longer
// than limit, which is limits.id; 0 means no limit. The server may echo the value, so the connection's STOMP version
// must also be able to encode it.
func checkIDLengths(f *frame.Frame, version frame.Version, limit int) error {
	for _, h := range f.Headers {
		switch string(h.Name) {
		case "id", "receipt", "transaction", "message-id", "subscription", "ack":
		default:
			continue
		}
		if limit > 0 && len(h.Value) > limit {
			return clienterr.Newf("header %s too long, limits.id is %d (got %d)", h.Name, limit, len(h.Value))
		}
		if !frame.Representable(version, h.Name, h.Value) {
			return clienterr.Newf("header %s contains characters that STOMP %s cannot represent", h.Name, version)
		}
	}
	return nil
}

// frameRate counts a client's frames in the current second, for limits.frames_per_second. It is not safe for concurrent
// use.
type frameRate struct {
	unixSecond int64
	frameCount int
}

// count counts one frame and returns an error if the current second has more than limit frames. A limit of 0 means
// no limit.
func (r *frameRate) count(limit int) error {
	if limit == 0 {
		return nil
	}
	if now := time.Now().Unix(); now != r.unixSecond {
		r.unixSecond, r.frameCount = now, 0
	}
	if r.frameCount++; r.frameCount > limit {
		return clienterr.Newf("too many frames, limits.frames_per_second is %d", limit)
	}
	return nil
}
