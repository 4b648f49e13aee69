package broker

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/natstomp/natstomp/bridge/internal/natsfields"
)

// APIResponse holds the field that all responses of the JetStream API have. Response types for CallAPI embed it.
type APIResponse struct {
	// Error is the error that JetStream reported, or nil on success.
	Error *jetstream.APIError `json:"error"`
}

func (r *APIResponse) apiResponse() *APIResponse { return r }

// IsValidName reports whether a stream or a JetStream domain can have the given name, or the name is empty. Check a
// name from the body of a message before it becomes part of a subject or a path.
func IsValidName(name []byte) bool {
	return len(name) <= server.JSMaxNameLen && !slices.ContainsFunc(name, func(c byte) bool {
		return c <= ' ' || c == 0x7f || c == '.' || c == '*' || c == '>' || c == '/' || c == '\\'
	}) && utf8.Valid(name)
}

// APIPrefix returns the subject prefix of the JetStream API, including the trailing dot.
func (b *Broker) APIPrefix() string {
	o := b.JS.Options()
	if o.Domain != "" {
		return "$JS." + o.Domain + ".API."
	}
	return strings.TrimSuffix(cmp.Or(o.APIPrefix, jetstream.DefaultAPIPrefix), ".") + "."
}

// BeforeAPIRequests sets a function that is called with the subject of each request that CallAPI or JS sends to the
// embedded server. The request waits until the function has returned.
func (b *Broker) BeforeAPIRequests(f func(subject string)) { b.beforeAPIRequest.Store(&f) }

// AnnounceAPIRequest calls the function of BeforeAPIRequests. Call it before reading a stream without CallAPI or JS.
func (b *Broker) AnnounceAPIRequest(subject string, _ []byte) {
	if f := b.beforeAPIRequest.Load(); f != nil {
		(*f)(subject)
	}
}

// CallAPI sends a request to a JetStream API subject such as "STREAM.LIST". Use it for data that nats.go does not
// return, or not in a single call. The response is decoded into a struct that embeds APIResponse. An error from
// JetStream is returned as a *jetstream.APIError.
func (b *Broker) CallAPI(ctx context.Context, subject string, request map[string]any, response interface{ apiResponse() *APIResponse }) error {
	data, err := json.Marshal(request)
	if err != nil {
		return err
	}
	b.AnnounceAPIRequest(subject, data)
	m, err := b.ControlConn.RequestWithContext(ctx, b.APIPrefix()+subject, data)
	if err != nil {
		return err
	}
	common := response.apiResponse()
	common.Error = nil // The caller may reuse response after a failed attempt.
	if err := json.Unmarshal(m.Data, response); err != nil || common.Error == nil {
		return err
	}
	return common.Error
}

// ConsumerNames returns the sorted names of a stream's consumers. Unlike the listing in nats.go, it cannot miss a
// consumer because another one is deleted between two pages. If the stream does not exist, the error matches
// jetstream.ErrStreamNotFound.
func (b *Broker) ConsumerNames(ctx context.Context, stream string) ([]string, error) {
	names, err := b.listNames(ctx, "CONSUMER.NAMES."+stream, map[string]any{})
	if err != nil {
		return nil, fmt.Errorf("listing the consumers of stream %s: %w", stream, err)
	}
	return names, nil
}

// listNames returns the sorted names of streams or consumers, including all that exist during the whole call. The pages
// overlap, because a deletion shifts the later names to earlier pages. listNames sets the offset in request.
func (b *Broker) listNames(ctx context.Context, subject string, request map[string]any) (names []string, _ error) {
	const overlap = 64
	for offset := 0; ; {
		var page struct {
			APIResponse
			Total     int      `json:"total"`
			Streams   []string `json:"streams"`
			Consumers []string `json:"consumers"`
		}
		request["offset"] = offset
		if err := b.CallAPI(ctx, subject, request, &page); err != nil {
			return nil, err
		}
		pageNames := slices.Concat(page.Streams, page.Consumers)
		if offset > 0 && (len(pageNames) == 0 || pageNames[0] > slices.Max(names)) {
			offset, names = 0, nil // So many names were deleted that the pages no longer overlap.
			continue
		}
		if names = append(names, pageNames...); offset+len(pageNames) >= page.Total {
			slices.Sort(names)
			return slices.Compact(names), nil
		}
		offset += max(len(pageNames)-overlap, 1)
	}
}

// MaxListedSubjects limits the result of ListSubjects. A subject can take over 3 KiB in JSON, and JetStream would list
// 100,000 at once. nats.go drops a response above 64 MiB, and an external server closes the connection instead.
const MaxListedSubjects = 10_000

// ListSubjects returns a stream's state, with the number of messages on each subject that matches filter. If there are
// more than MaxListedSubjects, it lists the last ones in alphabetical order. JetStream has no way to select others.
func (b *Broker) ListSubjects(ctx context.Context, stream, filter string) (*jetstream.StreamInfo, error) {
	var page struct {
		APIResponse
		jetstream.StreamInfo
		Total int `json:"total"`
	}
	request := map[string]any{"subjects_filter": filter, "offset": 1 << 30} // This only counts the subjects.
	if err := b.CallAPI(ctx, "STREAM.INFO."+stream, request, &page); err != nil {
		return nil, err
	}
	request["offset"] = max(page.Total-MaxListedSubjects, 0)
	page.StreamInfo = jetstream.StreamInfo{State: jetstream.StreamState{Subjects: map[string]uint64{}}}
	return &page.StreamInfo, b.CallAPI(ctx, "STREAM.INFO."+stream, request, &page)
}

// AllSubjects returns the number of messages on each subject of a stream, however many subjects there are.
func (b *Broker) AllSubjects(ctx context.Context, stream string) (map[string]uint64, error) {
	if b.CanReadStore() { // The API would sort all subjects again for each page.
		if store := natsfields.StreamStore(b.srv, stream); store != nil {
			return store.SubjectsTotals(">"), nil
		}
	}
	ctx, cancel := context.WithTimeout(ctx, 10*ListTimeout)
	defer cancel()
	s, err := b.JS.Stream(ctx, stream)
	if err != nil {
		return nil, err
	}
	info, err := s.Info(ctx, jetstream.WithSubjectFilter(">"))
	if err != nil {
		return nil, err
	}
	return info.State.Subjects, nil
}

// GetFromLeader reads one message from a stream's leader, even if the stream allows replicas to respond. request is the
// body of a STREAM.MSG.GET request. If no message matches, the error matches jetstream.ErrMsgNotFound. A native
// publisher can store malformed headers. Such a message is returned without any headers.
func (b *Broker) GetFromLeader(ctx context.Context, stream string, request map[string]any) (jetstream.RawStreamMsg, error) {
	var response struct {
		APIResponse
		Message struct {
			Subject  string    `json:"subject"`
			Sequence uint64    `json:"seq"`
			Header   []byte    `json:"hdrs"`
			Data     []byte    `json:"data"`
			Time     time.Time `json:"time"`
		} `json:"message"`
	}
	if err := b.CallAPI(ctx, "STREAM.MSG.GET."+stream, request, &response); err != nil {
		return jetstream.RawStreamMsg{}, err
	}
	stored := &response.Message
	m := jetstream.RawStreamMsg{Subject: stored.Subject, Sequence: stored.Sequence, Data: stored.Data, Time: stored.Time}
	if len(stored.Header) > 0 {
		m.Header, _ = nats.DecodeHeadersMsg(stored.Header)
	}
	return m, nil
}

// ForEachConsumer calls f for each consumer of a stream, including those of native clients.
func (b *Broker) ForEachConsumer(ctx context.Context, streamName string, f func(*jetstream.ConsumerInfo)) error {
	s, err := b.JS.Stream(ctx, streamName)
	if err != nil {
		return err
	}
	lister := s.ListConsumers(ctx)
	for info := range lister.Info() {
		f(info)
	}
	if err := lister.Err(); err != nil {
		return fmt.Errorf("listing the consumers of stream %s: %w", streamName, err)
	}
	return nil
}
