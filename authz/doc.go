// Package authz decides whether a session may read from or write to a channel. It evaluates a Casbin policy that can be
// replaced at any time.
//
// An [Authorizer] holds the active policy. [Authorizer.Load] accepts the text of a new policy. A policy with any error
// is rejected as a whole, and the previous policy stays active. A [PolicyFile] loads a policy file and watches it for
// changes. A [Session] represents one login. SEND and SUBSCRIBE call [Session.Allowed], which caches its decisions
// until the policy changes.
//
// Models, policy lines and effects use Casbin's syntax, and Casbin makes every decision. This package adds:
//
//   - The matcher function chanMatch, which compares channels token by token. For a wildcard subscription, an allow
//     rule must cover every channel that the subscription matches, while a deny rule only needs to overlap with it.
//   - Role resolution. The subjects of a session are its identity, the roles from its login, and the roles that the
//     policy's g lines add. Deny rules also apply if they name such a role without its prefix.
//   - Placeholders for the identity and the claims of a login.
//   - Derived queues. A rule that denies a destination also denies the queues that receive its messages: its
//     dead-letter queue, and the consumer queues of a virtual topic.
//   - Shared dead-letter queues, which need a rule that names them; see [Config.SharedDeadLetterQueues].
//   - A rule index, so that Casbin only sees the rules that could match. Casbin's cost grows with the number of rules,
//     and a possible deny rule forces it to evaluate all of them.
//   - A decision cache per session. Casbin's cached enforcer is not used, because it retains the results of an old
//     policy.
//
// The package does not parse destinations. Callers pass the resource and channel of the same router.Route that
// determines the NATS subject.
//
// Start with session.go, which leads to policy.go for a decision and to channel.go for the comparison of channels.
// parse.go reads a policy, and name.go has the check of names that the users file and policy tests share with it.
//
// This package is not a supported API and may change in any release.
package authz
