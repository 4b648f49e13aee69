package session

import (
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/bridge"
	"github.com/natstomp/natstomp/bridge/share"
	"github.com/natstomp/natstomp/connector/access"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/clienterr"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
)

// expiryCheckInterval is the longest time between two comparisons of the credentials' expiry with the wall clock.
const expiryCheckInterval = 30 * time.Second

// identity says who the client of a connection is and what it may do. The zero value is a client before its CONNECT.
type identity struct {
	permissions atomic.Pointer[authz.Session] // nil if the client may do everything
	actsFor     *auth.Identity                // see Conn.ActFor

	// The reader goroutine sets the fields in this group during CONNECT, with Conn.mu held, and they do not change
	// afterwards. Only code that can run during CONNECT on another goroutine needs the lock to read them.
	userName    string         // each user has a separate namespace for durable subscription names and x-dedup-id values
	shareOwner  string         // owns the queues and durable subscriptions that the client creates (package share)
	clientID    string         // the client-id header of CONNECT
	sessionID   string         // the session header of CONNECTED
	connectedAt time.Time      // zero until CONNECT has been accepted
	host        router.Host    // the virtual host
	router      *router.Router // parses the client's destinations into channels of its host

	// Guarded by Conn.mu.
	shownLogin   string            // the user name for the admin API, also after a failed login
	loginFailure string            // why the login was refused; only operators may see it
	credentials  auth.Identity     // replaced when the client refreshes its token or the users file is reloaded
	expiryTimer  *time.Timer       // nil if the credentials do not expire
	metadata     map[string]string // the metadata that the Login hook returned for the user
	userData     any               // the private data that the Login hook returned for the user
}

// setHookData keeps the metadata and the private data of the user that the Login hook returned. The caller holds
// Conn.mu.
func (i *identity) setHookData(u *User) { i.metadata, i.userData = maps.Clone(u.Metadata), u.Data }

// setNames derives the client's names from its verified credentials and from the headers of its CONNECT. The caller
// holds Conn.mu.
func (i *identity) setNames(clientID, login string) {
	i.userName, i.clientID = i.credentials.Name, clientID
	i.shareOwner = share.OwnerForLogin(i.userName, i.isAuthenticated())
	if i.isAuthenticated() {
		login = i.userName // Show the authenticated name, because the login header is not verified.
	}
	i.shownLogin = clienterr.Printable(login)
}

// logIn records that the CONNECT has been accepted. The caller holds Conn.mu.
func (i *identity) logIn() { i.sessionID, i.connectedAt = i.credentials.SessionName(), time.Now() }

// isLoggedIn reports whether CONNECT has been accepted.
func (i *identity) isLoggedIn() bool { return !i.connectedAt.IsZero() }

// isAuthenticated reports false if the client could have chosen any user name. The caller holds Conn.mu.
func (i *identity) isAuthenticated() bool { return i.credentials.Source != auth.SourceNone }

// user implements Conn.User. The caller holds Conn.mu.
func (i *identity) user() User {
	return User{
		Name: i.credentials.Name, Roles: slices.Clone(i.credentials.Roles),
		Expires: i.credentials.Expires, Metadata: i.metadata, Data: i.userData,
	}
}

// startExpiryTimer schedules check, if the credentials expire. The timer runs for at most expiryCheckInterval. One long
// timer could miss the expiry, because the wall clock can be changed and timers stop while the machine sleeps. The
// caller holds Conn.mu.
func (i *identity) startExpiryTimer(check func()) {
	if !i.credentials.Expires.IsZero() {
		i.expiryTimer = time.AfterFunc(min(time.Until(i.credentials.Expires), expiryCheckInterval), check)
	}
}

// stopExpiryTimer undoes startExpiryTimer. The caller holds Conn.mu.
func (i *identity) stopExpiryTimer() {
	if i.expiryTimer != nil {
		i.expiryTimer.Stop()
		i.expiryTimer = nil
	}
}

// hasPolicy reports whether a policy applies to the client. It is false before the login.
func (i *identity) hasPolicy() bool { return i.permissions.Load() != nil }

// isAllowed reports whether the policy allows the action.
func (i *identity) isAllowed(action authz.Action, route *router.Route) bool {
	return access.IsAllowed(i.permissions.Load(), action, route)
}

// hiddenDeadLetters returns the messages of route that the policy hides from the client.
func (i *identity) hiddenDeadLetters(route router.Route) router.HiddenDeadLetters {
	return access.HiddenDeadLetters(i.permissions.Load(), route)
}

// matchesUserChannel reports whether a subscription below /user matches channel. A subscription to the wildcard "a.>"
// also matches the parent channel "a", if the client is allowed to read "a".
func (i *identity) matchesUserChannel(route *router.Route, channel string) bool {
	return router.CoversWithParent(route.Channel, channel) &&
		(router.Covers(route.Channel, channel) || i.isAllowed(authz.Read, &router.Route{Pattern: router.User, Channel: channel}))
}

// sendOptions parses the options of the client's SEND f.
func (i *identity) sendOptions(f *frame.Frame) (bridge.SendOptions, error) {
	return headers.SendOptions(f, i.userName, i.shareOwner)
}

// subscriberOf describes the client's subscription to route, for limits.subscribers.
func (i *identity) subscriberOf(route *router.Route) subscriber {
	return subscriber{route: route, userName: i.userName, owner: i.shareOwner}
}
