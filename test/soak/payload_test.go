package soak_test

import (
	"bytes"
	"fmt"
	"strconv"
	"time"
)

const (
	// healthyReaderCount is the number of subscribers that read normally. A subscriber that has stopped reading must
	// not delay them.
	healthyReaderCount = 50
	// sendInterval is the time between two sends.
	sendInterval = 4 * time.Millisecond
)

// makeNumberedPayload returns a body of the given size that starts with the message number.
func makeNumberedPayload(size, number int) []byte { return fmt.Appendf(nil, "%-*d", size, number) }

// parsePayload returns the message number of a body created by makeNumberedPayload.
func parsePayload(body []byte) (int, error) { return strconv.Atoi(string(bytes.TrimSpace(body))) }
