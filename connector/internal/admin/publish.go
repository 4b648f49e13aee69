package admin

import (
	"context"
	"net/http"

	"github.com/natstomp/natstomp/connector/adminapi"
)

// publishResult describes a message that was published.
type publishResult struct {
	Destination string `json:"destination"`
	BodyBytes   int    `json:"bytes"`
}

func handlePublish(s Server) http.Handler {
	return jsonHandler(func(ctx context.Context, r *http.Request) (publishResult, error) {
		// The JSON form is larger than the message, because it has the headers, and escapes or encodes the body.
		const maxOtherBytes = 1 << 20
		var m adminapi.Message
		if err := decodeRequest(r, 2*s.MaxBodyBytes()+maxOtherBytes, &m); err != nil {
			return publishResult{}, err
		}
		body := m.BinaryBody
		switch {
		case m.Destination == "":
			return publishResult{}, &StatusError{http.StatusBadRequest, "the field destination is required"}
		case m.Body != nil && body != nil:
			return publishResult{}, &StatusError{http.StatusBadRequest, "set either body or body_base64, not both"}
		case m.Body != nil:
			body = []byte(*m.Body)
		}
		return publishResult{m.Destination, len(body)}, s.Publish(ctx, m.Destination, m.Headers, body)
	})
}
