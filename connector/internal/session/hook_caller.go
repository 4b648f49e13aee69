package session

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/exchange"
)

// hookCaller calls the hooks for one connection. Fill in all exported fields before the first call. Its methods are
// safe for concurrent use, and the hooks never run concurrently. A method must be called only if its hook is not nil.
//
// If a hook fails with a *clienterr.Error, the method returns that error unchanged. Any other error becomes an internal
// error, or clienterr.ErrStopping if IsStopping reports true.
type hookCaller[C any] struct {
	*Hooks[C]
	Conn       C
	Log        *slog.Logger
	Done       <-chan struct{} // closed when the connection stops reading; cancels the context of a hook
	IsStopping func() bool     // reports whether the server is closing its connections

	lockOnce sync.Once
	lock     chan struct{} // holds a value while a hook runs; created on first use
}

// Call waits until no other hook of the connection is running, and then runs call. It turns a panic into an error.
// It returns a *clienterr.Error unchanged, but keeps only the text of any other error. That prevents errors.Is from
// mistaking an error of the host application for one of the server's own errors.
func (c *hookCaller[C]) Call(hookName string, call func() error) (err error) {
	c.lockOnce.Do(func() { c.lock = make(chan struct{}, 1) })
	c.lock <- struct{}{}
	defer func() { <-c.lock }()
	defer func() {
		if p := recover(); p != nil {
			c.Log.Error("panic in a hook", "hook", hookName, "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			err = fmt.Errorf("panic in the hook %s", hookName)
		}
	}()
	var clientErr *clienterr.Error
	switch err = call(); {
	case err == nil:
		return nil
	case errors.As(err, &clientErr) && clientErr != nil:
		return clientErr
	case c.IsStopping():
		c.Log.Debug("hook failed during shutdown", "hook", hookName, "err", err)
		// The hook probably failed because the shutdown canceled its context. ErrStopping closes the connection without
		// an ERROR frame, so the client reconnects.
		return clienterr.ErrStopping
	}
	return errors.New("hook " + hookName + ": " + err.Error())
}

// Notify runs a hook that returns no result. It logs a panic under hookName.
func (c *hookCaller[C]) Notify(hookName string, call func()) {
	_ = c.Call(hookName, func() error { // The only possible error is a panic, which Call logs.
		call()
		return nil
	})
}

// CallLogin authenticates a CONNECT frame with the Login hook, and returns a valid user or an error. A hook that
// returns after the deadline of ctx has failed. upgradeRequest may be nil.
func (c *hookCaller[C]) CallLogin(ctx context.Context, f *frame.Frame, nc net.Conn, upgradeRequest *http.Request) (user *User, err error) {
	err = c.Call("Login", func() (err error) {
		user, err = c.Login(ctx, f, nc, upgradeRequest)
		if err == nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return errors.New("took longer than limits.connect_timeout")
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return user, checkUser(user)
}

// checkUser validates the user that the Login hook returned.
func checkUser(u *User) error {
	if u == nil {
		return errors.New("hook Login: returned neither a user nor an error")
	}
	if !u.Expires.IsZero() && !time.Now().Before(u.Expires) {
		// Reject expired credentials here. If that were left to the expiry timer, the client could send frames before
		// the timer fires.
		return clienterr.ErrTokenExpired
	}
	if u.Name == "" {
		return nil
	}
	if err := auth.CheckName(u.Name); err != nil {
		return fmt.Errorf("hook Login: name %q: %w", u.Name, err)
	}
	return nil
}

// CallFrame asks the Frame hook whether the server may handle f.
func (c *hookCaller[C]) CallFrame(f *frame.Frame) error {
	return c.Call("Frame", func() error { return c.Frame(c.connContext(), c.Conn, f) })
}

// CallAllow asks the Allow hook whether the client may perform the action. headers are those of the client's frame.
func (c *hookCaller[C]) CallAllow(action authz.Action, route router.Route, headers map[string]string) error {
	return c.Call("Allow", func() error { return c.Allow(c.connContext(), c.Conn, action, route, headers) })
}

// CallSend passes a SEND to the Send hook and applies the hook's changes to f. targets are the destinations that f
// names. The new body may have up to maxBodyBytes bytes. CallSend returns ErrHandled if the hook has consumed the
// message.
func (c *hookCaller[C]) CallSend(f *frame.Frame, targets []exchange.Target, maxBodyBytes int) error {
	m, frameHeaders := hookMessageOf(f)
	names := make([]string, len(targets))
	for i := range targets {
		names[i] = targets[i].Route.CanonicalDestination()
	}
	m.Destination = strings.Join(names, ",")
	destination, handled := m.Destination, false
	err := c.Call("Send", func() error {
		err := c.Send(c.connContext(), c.Conn, m)
		if handled = errors.Is(err, ErrHandled); handled {
			return nil
		}
		return err
	})
	if handled {
		return ErrHandled
	}
	if err != nil {
		return err
	}
	if m.Destination != destination {
		return errors.New("hook Send: must not change the destination")
	}
	if len(m.Body) > maxBodyBytes {
		return fmt.Errorf("hook Send: the new body is %d bytes long, but the limit is %d", len(m.Body), maxBodyBytes)
	}
	for name, value := range m.Headers {
		if isFrameHeader(name) || !frame.Representable(frame.V12, name, value) {
			return fmt.Errorf("hook Send: header %q is reserved or contains invalid characters", name)
		}
		frameHeaders = append(frameHeaders, frame.Header{Name: []byte(name), Value: []byte(value)})
	}
	f.Headers, f.Body = frameHeaders, m.Body
	return nil
}

// connContext is the context passed to hooks. It is canceled when the connection stops reading.
type connContext struct {
	context.Context
	done <-chan struct{}
}

// Done implements context.Context.
func (ctx connContext) Done() <-chan struct{} { return ctx.done }

// Err implements context.Context.
func (ctx connContext) Err() error {
	select {
	case <-ctx.done:
		return context.Canceled
	default:
		return nil
	}
}

func (c *hookCaller[C]) connContext() context.Context {
	return connContext{context.Background(), c.Done}
}
