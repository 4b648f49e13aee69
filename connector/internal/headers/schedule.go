package headers

import (
	"cmp"
	"crypto/rand"
	"slices"
	"strconv"
	"time"

	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
)

// The headers of ActiveMQ's repeating schedules.
const (
	periodHeader = "AMQ_SCHEDULED_PERIOD"
	repeatHeader = "AMQ_SCHEDULED_REPEAT"
	jobIDHeader  = "scheduledJobId"
)

// maxRepeats is the highest value of repeatHeader.
const maxRepeats = 100

// Schedule says when the copies of a repeated message are due.
type Schedule struct {
	// CopyCount is the number of deliveries, including the first. It is 0 if the SEND is an ordinary one.
	CopyCount          int
	firstDelay, period time.Duration
}

// HasSchedule reports whether the SEND f has a header that TakeSchedule parses.
func HasSchedule(f *frame.Frame) bool { return slices.ContainsFunc(f.Headers, isScheduleHeader) }

func isScheduleHeader(h frame.Header) bool {
	return string(h.Name) == periodHeader || string(h.Name) == repeatHeader
}

// TakeSchedule parses the schedule of a SEND to a queue. If there is one, it replaces its headers in f with a new
// scheduledJobId, so that a client that forwards a copy does not repeat it again. All errors are meant for the client.
func TakeSchedule(f *frame.Frame) (Schedule, error) {
	s, err := parseSchedule(f)
	if err == nil && s.CopyCount > 0 {
		f.Headers = slices.DeleteFunc(f.Headers, func(h frame.Header) bool {
			return isScheduleHeader(h) || string(h.Name) == jobIDHeader
		})
		f.Headers = append(f.Headers, frame.Header{Name: []byte(jobIDHeader), Value: []byte(rand.Text())})
	}
	return s, err
}

// parseSchedule follows ActiveMQ: without a delay, the first copy is due after one period, and without both headers,
// the repeat is ignored.
func parseSchedule(f *frame.Frame) (s Schedule, err error) {
	repeats := 0
	if v, _ := f.Lookup(repeatHeader); len(v) > 0 {
		if repeats, err = strconv.Atoi(numberText(v)); err != nil || repeats < 0 || repeats > maxRepeats {
			return s, clienterr.Newf("header %s must be a number from 0 to %d, not %q; "+
				"for a longer or endless schedule, let the consumer send the next message with a delay",
				repeatHeader, maxRepeats, clienterr.Sanitize(v))
		}
	}
	_, _, isScheduled := lookup(f, "x-delay")
	if v, _ := f.Lookup(periodHeader); len(v) > 0 {
		if s.period, isScheduled, err = Milliseconds(f, periodHeader, 0, maxDelay); err != nil {
			return s, err
		}
	}
	if !isScheduled || repeats == 0 && s.period == 0 {
		return s, nil
	}
	delay, err := parseDelay(f)
	if err != nil {
		return s, err
	}
	s.firstDelay = cmp.Or(delay, s.period)
	if repeats > 0 && s.period > (maxDelay-s.firstDelay)/time.Duration(repeats) {
		return s, clienterr.Newf("headers %s and %s must not schedule a delivery more than 10 years ahead",
			periodHeader, repeatHeader)
	}
	s.CopyCount = repeats + 1
	return s, nil
}

// CopyOptions returns the options for copy i, counted from 0, of a SEND with the given options. As on ActiveMQ, the
// lifetime of a copy starts when it is due.
func (s Schedule) CopyOptions(opts bridge.SendOptions, i int) bridge.SendOptions {
	opts.Delay = s.firstDelay + time.Duration(i)*s.period
	if opts.Expires > 0 {
		opts.Expires = max(opts.Expires, opts.Expires+opts.Delay.Milliseconds()) // The sum may overflow.
	}
	if opts.TTL > 0 {
		opts.TTL += opts.Delay
	}
	if opts.DedupID != "" && i > 0 {
		opts.DedupID += "\x00" + strconv.Itoa(i) // No client can choose this id, because a header cannot contain NUL.
	}
	return opts
}
