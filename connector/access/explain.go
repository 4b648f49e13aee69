package access

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/natstomp/natstomp/authz"
	"github.com/natstomp/natstomp/connector/auth"
	"github.com/natstomp/natstomp/connector/config"
	"github.com/natstomp/natstomp/connector/frame"
	"github.com/natstomp/natstomp/connector/internal/headers"
	"github.com/natstomp/natstomp/router"
	"github.com/natstomp/natstomp/router/compat"
	"github.com/natstomp/natstomp/router/exchange"
)

// Explainer predicts the decision on a client's frame. It changes nothing, and calls no hooks.
type Explainer struct {
	Parser     Parser
	Authorizer *authz.Authorizer // nil if every client may do everything

	AuthMode            string        // the setting auth.mode, or "hook"; if empty, every name can log in
	Users               *auth.Service // needed only if AuthMode includes auth.ModeUsers
	AcceptsCertificates bool          // clients can log in with a TLS certificate
	HasAllowHook        bool
	IsBrief             bool // explanations have no OtherRules
}

// Request describes a SEND or a SUBSCRIBE that has no optional headers.
type Request struct {
	Identity string         // empty for a client without a login
	Roles    []string       // roles in addition to those in the users file, without the prefix "role:"
	Claims   authz.ClaimMap // the claims of the client's JWT
	Action   authz.Action
	// Destination is the destination header. If it is empty, Resource and Channel can name the fields of a rule.
	Destination, Resource, Channel string
}

// ParseClaims parses items of the form NAME=VALUE. A name is repeated for each value of a list, and NAME= is an empty
// list.
func ParseClaims(items []string) (authz.ClaimMap, error) {
	claims := authz.ClaimMap{}
	for _, item := range items {
		name, value, hasValue := strings.Cut(item, "=")
		if name == "" || !hasValue {
			return nil, fmt.Errorf("invalid claim %q: must be NAME=VALUE", item)
		}
		values := []string{value}
		if value == "" || auth.IsScopeClaim(name) {
			values = strings.Fields(value)
		}
		claims[name] = append(claims[name], values...)
	}
	return claims, nil
}

// Explanation describes the decision on a Request. If the request has several destinations, the rules are those for the
// first destination that is denied, or else for the first one.
type Explanation struct {
	authz.Explanation
	// Notes describe the other destinations, and the facts about the client that cannot be known.
	Notes []string `json:"notes,omitempty"`
}

// errDenied ends an evaluation at a denied destination.
var errDenied = errors.New("denied")

// Explain returns the decision on r. If the server would refuse the destination for a reason other than a permission,
// Explain returns the error that the client would get.
func (e Explainer) Explain(r Request) (Explanation, error) {
	v := evaluation{parser: e.Parser, Request: r, isBrief: e.IsBrief}
	v.parser.StompResponders = true // Clients of the NATS gateway can respond regardless of that setting.
	loginErr := e.logIn(&v)
	var err error
	if e.Authorizer != nil {
		if v.permissions, err = e.Authorizer.NewSession(v.Identity, v.Roles, v.Claims); err != nil {
			return Explanation{Explanation: authz.Explanation{Reason: "login rejected: " + err.Error()}}, nil
		}
		if token := authz.IdentityToken(v.Identity); token != v.Identity {
			v.notef("for this client, {sub} stands for %s", token)
		}
		for _, name := range slices.Sorted(maps.Keys(v.Claims)) {
			for _, value := range v.Claims[name] {
				if token := authz.IdentityToken(value); token != value {
					v.notef("the value %s of the claim %s is written %s", value, name, token)
				}
			}
		}
	}
	switch {
	case r.Resource != "":
		v.result.Explanation = v.explain(r.Resource, r.Channel)
	case r.Action == authz.Write:
		err = v.send()
	default:
		err = v.subscribe()
	}
	isRequestType := v.Resource == router.Commands.String() || v.Resource == router.Queries.String()
	if isRequestType && r.Action == authz.Read && v.result.Allowed && loginErr == nil {
		protocols := "only through the NATS gateway, because rpc.stomp_responders is off"
		if e.Parser.StompResponders {
			protocols = "over STOMP or through the NATS gateway"
		}
		v.notef("the client can receive and answer these requests, %s", protocols)
	}
	switch {
	case loginErr != nil:
		if err == nil || errors.Is(err, errDenied) {
			v.notef("apart from the login, %s", v.result.Reason)
		}
		v.result.Explanation = authz.Explanation{Reason: "login rejected: " + loginErr.Error()}
	case err != nil && !errors.Is(err, errDenied):
		return Explanation{}, err
	case e.HasAllowHook && v.result.Allowed:
		v.notef("the Allow hook of the host application can still deny the request")
	}
	return v.result, nil
}

// logIn gives v the name and the roles that the client has after its login. It returns an error if it cannot log in.
func (e Explainer) logIn(v *evaluation) error {
	settings := config.Auth{Mode: e.AuthMode}
	hasUsers, hasJWT := settings.HasMethod(auth.ModeUsers), settings.HasMethod(auth.ModeJWT)
	hasLDAP := settings.HasMethod(auth.ModeLDAP)
	if hasUsers {
		if identity, exists := e.Users.LookUpUser(v.Identity); exists {
			v.Identity, v.Roles = identity.Name, slices.Concat(identity.Roles, v.Roles)
			return nil
		}
	}
	const unknownRoles = "the roles %s are unknown, so the result holds only if you have given all of them"
	switch {
	case e.AuthMode == "hook":
		v.notef(unknownRoles, "from the Login hook")
	case hasUsers && v.Identity == "":
		return errors.New("a client without a login needs a user in auth.default_user")
	case hasLDAP && v.Identity == "":
		return errors.New("a client needs a login")
	case hasLDAP && hasJWT:
		v.notef(unknownRoles, "from the directory or the client's JWT")
	case hasLDAP:
		v.notef(unknownRoles, "from the directory")
	case hasJWT && v.Identity == "":
		return errors.New("a client needs a JWT with its name")
	case hasJWT:
		v.notef(unknownRoles, "in the client's JWT")
	case hasUsers && !e.AcceptsCertificates:
		return fmt.Errorf("%q is not in the users file", v.Identity)
	case hasUsers:
		v.notef("%q is not in the users file, so the client can log in only with a certificate", v.Identity)
	}
	return nil
}

// evaluation is the state of one call of Explain.
type evaluation struct {
	Request
	parser      Parser
	permissions *authz.Session
	isBrief     bool
	result      Explanation
}

func (v *evaluation) notef(format string, args ...any) {
	v.result.Notes = append(v.result.Notes, fmt.Sprintf(format, args...))
}

// explain returns the policy's decision on one channel.
func (v *evaluation) explain(resource, channel string) authz.Explanation {
	explain := v.permissions.Explain
	if v.isBrief {
		explain = v.permissions.ExplainBriefly
	}
	decision := explain(v.Action, resource, channel)
	if decision.Allowed {
		return decision
	}
	if name := v.permissions.EncodedChannel(v.Action, resource, channel); name != "" {
		v.notef("the client may use the encoded name %s", name)
	}
	return decision
}

// send follows the steps of a SEND, including the exchanges that forward it.
func (v *evaluation) send() error {
	if v.Destination == TokenRefreshDestination {
		v.result.Allowed, v.result.Reason = true, "a client that logged in with a JWT needs no permission to refresh it"
		return nil
	}
	targets, err := v.parser.ParseTargets([]byte(v.Destination), v.Identity, func(route *router.Route, destination []byte) error {
		if err := v.authorize(route, string(destination)); err != nil {
			return err
		}
		return headers.CheckDestination(destination, route, headers.SendScope(route), ignoreWarning)
	})
	resolver := exchange.TargetResolver{
		Exchanges: v.parser.Exchanges,
		Authorize: func(t *exchange.Target) (err error) {
			if t.Route, err = ForUser(t.Route, v.Identity); err != nil {
				return err
			}
			return v.authorize(&t.Route, t.Destination)
		},
		DynamicTargets: func(_ *exchange.Exchange, t exchange.Target) ([]exchange.Target, error) {
			v.notef("the host application chooses where %s forwards to, and the client needs permission there too", t.Destination)
			return nil, nil
		},
		Distribute: func(t exchange.Target, candidates []exchange.Target) []exchange.Target {
			v.notef("%s forwards each message to only one of its destinations; this check covers all of them", t.Destination)
			return candidates
		},
	}
	for i := 0; err == nil && i < len(targets); i++ {
		err = resolver.Add(targets[i])
	}
	return err
}

// subscribe follows the steps of a SUBSCRIBE.
func (v *evaluation) subscribe() error {
	destinations, err := headers.SplitDestinations(frame.Subscribe, []byte(v.Destination), v.parser.MaxLength)
	if err != nil {
		return err
	}
	routes := make([]router.Route, len(destinations))
	for i, destination := range destinations {
		route := &routes[i]
		if *route, err = v.parser.Parse(destination, router.Subscribe, v.Identity); err != nil {
			return err
		}
		v.Resource = route.Pattern.String()
		if err := v.authorize(route, string(destination)); err != nil {
			return err
		}
		scope, _ := headers.SubscribeScope(&frame.Frame{}, v.parser.Router, route, false) // Only a header can be invalid.
		if err := cmp.Or(v.parser.CheckSubscribable(route), headers.CheckDestination(destination, route, scope, ignoreWarning)); err != nil {
			return err
		}
		if len(routes) > 1 && !CanJoinList(route, &routes[0], scope) {
			return headers.RefuseDestination(compat.OtherList, []byte(v.Destination))
		}
		if parent, ok := v.parser.Router.ParentRoute(*route); ok && !route.IsQueueWildcard() && !IsAllowed(v.permissions, authz.Read, &parent) {
			v.notef("the subscription gets no messages from %s, which the client may not read", parent.CanonicalDestination())
		}
		for _, topic := range HiddenDeadLetters(v.permissions, *route).Topics() {
			v.notef("the subscription gets no dead letters of %s, which the client may not read", topic)
		}
	}
	return nil
}

// authorize records the decision on one destination. It returns errDenied if the policy denies the action.
func (v *evaluation) authorize(route *router.Route, destination string) error {
	decision := authz.Explanation{Allowed: true}
	switch {
	case route.Pattern.IsPrivate():
		decision.Reason = "the destination is private to the connection and needs no permission"
	case v.permissions == nil:
		decision.Reason = "no policy is configured and auth.mode is none"
	case route.IsQueueWildcard():
		decision.Reason = "a wildcard on queues needs no permission, but skips each queue that the client may not read"
	default:
		decision = v.explain(route.Pattern.String(), route.Channel)
	}
	if v.parser.Router.HasAutoType([]byte(destination)) {
		v.notef("%s is a queue only while that queue exists, and otherwise a topic; this check is for %s", destination, route.CanonicalDestination())
	}
	if destination != v.Destination {
		decision.Reason = "for " + destination + ", " + decision.Reason
	}
	switch {
	case !decision.Allowed:
		v.result.Explanation = decision
		return errDenied
	case v.result.Allowed:
		v.notef("%s", decision.Reason)
	default:
		v.result.Explanation = decision
	}
	return nil
}

func ignoreWarning(*compat.Rule, []byte, []byte) {}
