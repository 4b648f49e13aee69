package field_test

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/natstomp/natstomp/connector/frame"
)

// recordedWrite is the data of one write by a client: one write to a TCP socket, or one WebSocket message.
type recordedWrite struct {
	transportKind string // "tcp", or the WebSocket message type "text" or "binary"
	data          []byte
}

// clientRecording is everything that a client wrote on one connection.
type clientRecording struct {
	name   string
	chunks []recordedWrite
}

func (s *clientRecording) allBytes() []byte {
	var all []byte
	for _, c := range s.chunks {
		all = append(all, c.data...)
	}
	return all
}

// loadRecordings reads the recordings of real clients, which package connector/frame also uses to test its decoder. The
// columns of the file are the capture's name, the time in seconds, the kind, the length, and the data as a Go string
// literal. Each CONNECT or STOMP frame starts a new recording.
func loadRecordings(t *testing.T) []*clientRecording {
	t.Helper()
	file, err := os.Open("../../connector/frame/testdata/c2s.tsv")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	var recordings []*clientRecording
	scanner := bufio.NewScanner(file)
	scanner.Buffer(nil, 1<<20)
	for scanner.Scan() {
		fields := strings.Split(scanner.Text(), "\t")
		if fields[0] == "capture" {
			continue
		}
		writtenData, err := strconv.Unquote(fields[4])
		if err != nil {
			t.Fatalf("%s: %v", fields[0], err)
		}
		startsConnection := strings.HasPrefix(writtenData, "CONNECT\n") || strings.HasPrefix(writtenData, "STOMP\n")
		if lastIndex := len(recordings) - 1; lastIndex < 0 || recordings[lastIndex].name != fields[0] || startsConnection {
			recordings = append(recordings, &clientRecording{name: fields[0]})
		}
		s := recordings[len(recordings)-1]
		s.chunks = append(s.chunks, recordedWrite{fields[2], []byte(writtenData)})
	}
	if err := scanner.Err(); err != nil {
		t.Fatal(err)
	}
	return recordings
}

// responseSummary describes a server frame other than MESSAGE. versionOrIDOrError is the version of a CONNECTED, the id
// of a RECEIPT, or the text of an ERROR.
type responseSummary struct{ command, versionOrIDOrError string }

// expectedOutcome describes how the server must react to a recording.
type expectedOutcome struct {
	responses []responseSummary
	// sentBodies holds the bodies that the client sent to the destination to which it subscribed. They are in the order
	// in which their SEND or COMMIT took effect.
	sentBodies      []string
	sendsDisconnect bool
	ackCount        int // number of ACK frames
	usesClientAcks  bool
}

// deriveExpectation decodes the client's frames and works out the expected responses. It relies on the product's
// decoder, which has its own tests.
func deriveExpectation(t *testing.T, data []byte) expectedOutcome {
	t.Helper()
	d := frame.NewDecoder(bytes.NewReader(data), frame.Limits{})
	var e expectedOutcome
	var f frame.Frame
	bodiesByTransaction := map[string][]string{}
	subscribedDestination := ""
	for {
		err := d.Decode(&f)
		var syntaxErr *frame.SyntaxError
		switch {
		case errors.As(err, &syntaxErr):
			e.responses = append(e.responses, responseSummary{"ERROR", syntaxErr.Text})
			return e
		case errors.Is(err, io.EOF):
			return e
		case err != nil:
			t.Fatal(err)
		}
		switch f.Command {
		case frame.Connect, frame.Stomp:
			v, _ := frame.Negotiate(f.Get("accept-version"))
			d.SetVersion(v)
			e.responses = append(e.responses, responseSummary{"CONNECTED", v.String()})
			continue
		case frame.Subscribe:
			subscribedDestination = f.Get("destination")
			e.usesClientAcks = f.Get("ack") != "" && f.Get("ack") != "auto"
		case frame.Send:
			if id, inTransaction := f.Lookup("transaction"); inTransaction {
				bodiesByTransaction[string(id)] = append(bodiesByTransaction[string(id)], string(f.Body))
			} else if subscribedDestination == "" || f.Get("destination") == subscribedDestination {
				e.sentBodies = append(e.sentBodies, string(f.Body))
			}
		case frame.Commit:
			e.sentBodies = append(e.sentBodies, bodiesByTransaction[f.Get("transaction")]...)
		case frame.Ack:
			e.ackCount++
		case frame.Disconnect:
			e.sendsDisconnect = true
		default:
		}
		if id, wantsReceipt := f.Lookup("receipt"); wantsReceipt {
			e.responses = append(e.responses, responseSummary{"RECEIPT", string(id)})
		}
	}
}

// ackFramePattern matches an ACK or NACK frame.
var ackFramePattern = regexp.MustCompile(`(?:^|\x00\n*)(N?ACK\n[^\x00]*\x00)`)

// recordedAckIDPattern matches a header that holds m-1 or a-1. These are the message id and the ack id that the server
// gave to the clients when their traffic was recorded.
var recordedAckIDPattern = regexp.MustCompile(`(\n(?:id|message-id|ack):)[am]-1\b`)

// recordingSegment is a part of a client's recorded traffic. Every segment except the first starts with an ACK or NACK
// frame. Before the test can send such a segment, it must receive the message to be acked or nacked.
type recordingSegment struct {
	ackedMessageNumber int // 1-based number of the message that the segment acks or nacks; 0 for the first segment
	chunks             []recordedWrite
}

// splitAtAcks splits the recording before each ACK and NACK frame.
func (s *clientRecording) splitAtAcks() []recordingSegment {
	data := s.allBytes()
	splitOffsets := []int{0}
	for _, m := range ackFramePattern.FindAllSubmatchIndex(data, -1) {
		splitOffsets = append(splitOffsets, m[2])
	}
	segments := make([]recordingSegment, len(splitOffsets))
	offset := 0
	for _, c := range s.chunks {
		for len(c.data) > 0 {
			n := len(splitOffsets) - 1
			for splitOffsets[n] > offset {
				n--
			}
			size := len(c.data)
			if n+1 < len(splitOffsets) {
				size = min(size, splitOffsets[n+1]-offset)
			}
			segments[n].ackedMessageNumber = n
			segments[n].chunks = append(segments[n].chunks, recordedWrite{c.transportKind, c.data[:size]})
			c.data = c.data[size:]
			offset += size
		}
	}
	return segments
}

// withMessageID returns a copy of the segment in which the leading ACK or NACK frame refers to id instead of the
// recorded message id.
func (s recordingSegment) withMessageID(id string) recordingSegment {
	if s.ackedMessageNumber == 0 {
		return s
	}
	// The ACK or NACK frame may span several chunks, so join the chunks before replacing the message id.
	var all []byte
	for _, c := range s.chunks {
		all = append(all, c.data...)
	}
	end := bytes.IndexByte(all, 0) + 1
	ackFrame := recordedAckIDPattern.ReplaceAll(all[:end], []byte("${1}"+id))
	out := recordingSegment{ackedMessageNumber: s.ackedMessageNumber, chunks: []recordedWrite{{s.chunks[0].transportKind, ackFrame}}}
	for _, c := range s.chunks {
		skipBytes := min(end, len(c.data))
		end -= skipBytes
		if dataAfterFrame := c.data[skipBytes:]; len(dataAfterFrame) > 0 {
			out.chunks = append(out.chunks, recordedWrite{c.transportKind, dataAfterFrame})
		}
	}
	return out
}

// mergeChunks joins consecutive chunks of the same kind.
func mergeChunks(chunks []recordedWrite) []recordedWrite {
	var out []recordedWrite
	for _, c := range chunks {
		if lastIndex := len(out) - 1; lastIndex >= 0 && out[lastIndex].transportKind == c.transportKind {
			out[lastIndex].data = append(out[lastIndex].data, c.data...)
		} else {
			out = append(out, recordedWrite{c.transportKind, bytes.Clone(c.data)})
		}
	}
	return out
}

// splitIntoBytes returns one chunk for each byte.
func splitIntoBytes(chunks []recordedWrite) []recordedWrite {
	var out []recordedWrite
	for _, c := range chunks {
		for _, b := range c.data {
			kind := c.transportKind
			if kind == "text" && b >= 0x80 {
				kind = "binary" // A single non-ASCII byte is not valid UTF-8, which WebSocket text messages require.
			}
			out = append(out, recordedWrite{kind, []byte{b}})
		}
	}
	return out
}

func unchangedChunks(chunks []recordedWrite) []recordedWrite { return chunks }
