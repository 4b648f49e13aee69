package connector_test

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"
	"time"

	"github.com/natstomp/natstomp/connector"
)

// These declarations fail to compile if a name or signature that host applications depend on changes.
var (
	_ = connector.Config{Hooks: connector.Hooks{
		Login:        func(context.Context, *connector.Login) (*connector.User, error) { return nil, connector.Refuse("") },
		Allow:        func(context.Context, *connector.Session, connector.Access) error { return nil },
		Send:         func(context.Context, *connector.Session, *connector.Message) error { return connector.ErrHandled },
		Connected:    func(*connector.Session) {},
		Disconnected: func(*connector.Session, error) {},
		Subscribed:   func(*connector.Session, connector.ConnectionSubscription) {},
		Unsubscribed: func(*connector.Session, connector.ConnectionSubscription) {},
		Settled:      func(*connector.Session, connector.ConnectionSubscription, string, bool) {},
		Dropped:      func(*connector.Session, connector.ConnectionSubscription, int) {},
	}}
	_ interface {
		ID() string
		User() connector.User
		Remote() net.Addr
		Version() string
		Transport() string
	} = (*connector.Session)(nil)
	_ interface {
		PublishToUser(ctx context.Context, user, destination string, headers map[string]string, body []byte) (int, error)
		PublishToSession(ctx context.Context, id, destination string, headers map[string]string, body []byte) (int, error)
		Disconnect(ctx context.Context, id, text string) (bool, error)
		Presence(ctx context.Context) (map[string][]string, error)
		PublishJSON(ctx context.Context, destination string, headers map[string]string, v any) error
		History(ctx context.Context, destination string, o connector.HistoryOptions) ([]connector.Message, error)
		SockJS(prefix string) http.Handler
	} = (*connector.Server)(nil)
	_ = connector.Login{
		Name: "", Passcode: connector.Secret(""), Host: "", Headers: map[string]string{}, Remote: net.Addr(nil), TLS: (*tls.ConnectionState)(nil),
		Request: (*http.Request)(nil),
	}
	_ interface{ JSON(v any) error } = connector.Message{Session: (*connector.Session)(nil)}
	_                                = connector.User{Name: "", Roles: []string{}, Expires: time.Time{}, Metadata: map[string]string{}}
)
